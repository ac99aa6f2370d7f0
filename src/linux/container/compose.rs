//! Finds the containers of a Compose project by their labels.
//!
//! `COMPOSE_PROJECT_NAME` is read from the environment, but not from the project's `.env`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};

use super::inspect::{Details, Listing};
use super::no_engine;
use crate::error::Usage;
use crate::shell;

/// The files that Compose reads without `-f`.
const DEFAULT_FILES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"];
const PROJECT_VARIABLE: &str = "COMPOSE_PROJECT_NAME";

/// The running and stopped containers of one project. `path` is the canonical path of its directory or of one of its
/// Compose files.
pub(crate) fn of_project(path: &Path) -> Result<Vec<Details>> {
    let Listing { mut containers, engines, reasons } =
        Listing::read(&["-a", "--filter", "label=com.docker.compose.service"], None)?;
    let name = std::env::var(PROJECT_VARIABLE).ok().filter(|name| !name.is_empty());
    containers.retain(|one| !is_one_off(one) && name.as_ref().is_none_or(|name| project(one) == name));
    let mut found = if path.is_dir() { in_directory(containers, path) } else { from_file(containers, path) };
    if found.is_empty() {
        let (place, command) = if path.is_dir() {
            (format!("in {}", path.display()), "`docker compose up` in that directory".to_owned())
        } else {
            (format!("from {}", path.display()), format!("`docker compose -f {} up`", shell::quote(path)))
        };
        let name = name.map_or_default(|name| format!(" with {PROJECT_VARIABLE}={name}"));
        let wanted = format!("a Docker Compose project {place}{name}");
        let reasons = reasons.join("; ");
        no_engine(&wanted, !engines.is_empty(), &reasons)?;
        let reasons = if reasons.is_empty() { reasons } else { format!(" ({reasons})") };
        bail!("no running services found for {wanted}; run {command}{reasons}");
    }
    // Stopped containers may be left from earlier projects with other names.
    prefer_projects(&mut found, Details::is_running);
    let projects: BTreeSet<_> = found.iter().map(project).collect();
    if projects.len() > 1 {
        bail!(Usage(format!(
            "{} matches several Compose projects ({}); choose one with --compose FILE or {PROJECT_VARIABLE}",
            path.display(),
            Vec::from_iter(projects).join(", ")
        )));
    }
    Ok(found)
}

/// Like Compose, this prefers a project with a default file name.
fn in_directory(mut containers: Vec<Details>, directory: &Path) -> Vec<Details> {
    containers.retain(|one| working_directory(one).as_deref() == Some(directory));
    let defaults: Vec<_> = DEFAULT_FILES.iter().filter_map(|name| directory.join(name).canonicalize().ok()).collect();
    prefer_projects(&mut containers, |one| files(one).iter().any(|file| defaults.contains(file)));
    containers
}

/// A container keeps its labels if an added override file does not change its service. So the file also selects the
/// containers of the same project that have the same first file.
fn from_file(mut containers: Vec<Details>, file: &Path) -> Vec<Details> {
    let origin = |one: &Details| (project(one).to_owned(), files(one).into_iter().next());
    let uses_file = |one: &&Details| match one.compose_label("project.config_files") {
        Some(_) => files(one).iter().any(|own| own == file),
        None => working_directory(one).as_deref() == file.parent(),
    };
    let origins: BTreeSet<_> = containers.iter().filter(uses_file).map(origin).collect();
    containers.retain(|one| uses_file(&one) || matches!(origin(one), own @ (_, Some(_)) if origins.contains(&own)));
    containers
}

/// Keeps only the projects that have a preferred container, if there are any.
fn prefer_projects(containers: &mut Vec<Details>, is_preferred: impl Fn(&Details) -> bool) {
    let preferred: BTreeSet<_> =
        containers.iter().filter(|one| is_preferred(one)).map(|one| project(one).to_owned()).collect();
    containers.retain(|one| preferred.is_empty() || preferred.contains(project(one)));
}

fn project(container: &Details) -> &str {
    container.compose_label("project").unwrap_or_default()
}

/// Whether `docker compose run` created it.
fn is_one_off(container: &Details) -> bool {
    container.compose_label("oneoff").is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

/// The label may contain symbolic links.
fn working_directory(container: &Details) -> Option<PathBuf> {
    Path::new(container.compose_label("project.working_dir")?).canonicalize().ok()
}

/// Compose 1 and podman-compose record a relative path as it was given, which may be from outside the project.
fn files(container: &Details) -> Vec<PathBuf> {
    let directory = working_directory(container).unwrap_or_default();
    let resolve = |file: &str| {
        let by_name = || Path::new(file).file_name().filter(|_| Path::new(file).is_relative());
        directory.join(file).canonicalize().ok().or_else(|| directory.join(by_name()?).canonicalize().ok())
    };
    container
        .compose_label("project.config_files")
        .into_iter()
        .flat_map(|list| list.split(','))
        .filter_map(resolve)
        .collect()
}
