//! The containers of a Docker Compose project as nodes, including the stopped ones.

use std::collections::HashSet;
use std::path::Path;

use anyhow::{Error, Result, bail};

use crate::cluster::check::Check;
use crate::cluster::node::{Location, Node, check_name};
use crate::inject::Selector;
use crate::linux::container::{self, Service};

/// Whether the path is a project's directory or its Compose file.
pub(crate) fn is_compose(path: &Path) -> bool {
    path.is_dir() || path.extension().is_some_and(|extension| extension == "yaml" || extension == "yml")
}

/// A node is named after its service, with a number if the service is scaled.
pub(super) fn nodes(directory: &Path) -> Result<Vec<Node>> {
    let containers = container::of_compose(directory)?;
    let mut nodes: Vec<Node> = Vec::new();
    for container in &containers {
        let service = &container.service;
        let is_scaled = containers.iter().filter(|other| other.service == *service).count() > 1;
        let name = if is_scaled { format!("{service}-{}", container.number) } else { service.clone() };
        check_name(&name).map_err(Error::msg)?;
        if nodes.iter().any(|node| node.name == name) {
            bail!("{}: service {name} exists in several Compose projects; use a nodes file", directory.display());
        }
        let location = Location::Local(Selector::Container(container.container.clone()));
        let check = detect_check(container).filter(|_| !is_finished_job(container, &containers));
        nodes.push(Node { group: is_scaled.then(|| service.clone()), ..Node::new(name, Some(location), check) });
    }
    Ok(nodes)
}

fn detect_check(container: &Service) -> Option<Check> {
    let command = [std::slice::from_ref(&container.program), &container.arguments].concat();
    let ports: Vec<_> = container.ports.iter().filter_map(|port| port.strip_suffix("/tcp")?.parse().ok()).collect();
    super::detect::detect_check("", &command, &ports)
}

fn runs_etcd(container: &Service) -> bool {
    Path::new(&container.program).ends_with("etcd")
}

/// A set-up job often uses the server's image, and so exposes the server's ports. A stopped server can also exit with 0,
/// so a job must run a client, or something other than what all remaining servers run.
fn is_finished_job(container: &Service, all: &[Service]) -> bool {
    if !container.has_succeeded || runs_etcd(container) {
        return false;
    }
    let mut command = std::iter::once(&container.program).chain(&container.arguments);
    let servers = all.iter().filter(|other| !other.has_succeeded && detect_check(other) == detect_check(container));
    let launchers: HashSet<_> = servers.map(launcher).collect();
    command.any(|word| word.contains("etcdctl") || word.contains("zkCli"))
        || (launchers.len() == 1 && !launchers.contains(&launcher(container)))
}

/// The program and, since that may be a shell or an entry point, its first argument unless that is a flag.
fn launcher(container: &Service) -> (&str, Option<&String>) {
    (&container.program, container.arguments.first().filter(|word| !word.starts_with('-')))
}
