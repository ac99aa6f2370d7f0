//! Checks the links between pages, the two indexes, and the pages that help texts, scripts and comments name.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use regex::Regex;

use super::page::{code_spans, files, pages, path, prose, rows};

/// The anchor that GitHub generates for a heading.
fn anchor(heading: &str) -> String {
    let title = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    title.chars().filter(|character| character.is_alphanumeric() || "-_".contains(*character)).collect()
}

fn resolves(page: &Path, link: &str) -> bool {
    let (path, fragment) = link.split_once('#').unwrap_or((link, ""));
    let target = if path.is_empty() { page.to_owned() } else { page.with_file_name(path) };
    let is_linked_heading = |line: &str| line.starts_with('#') && anchor(line) == fragment;
    target.exists() && (fragment.is_empty() || prose(&target).lines().any(is_linked_heading))
}

/// Inline links and images, reference definitions, and HTML attributes.
fn relative_links(page: &Path) -> Vec<String> {
    let link = Regex::new(r#"(?m)(?:\]\(|^\[[^\]]+\]: +|(?:src|href)=")([^)"\s]+)"#).unwrap();
    let mut links: Vec<_> = link.captures_iter(&prose(page)).map(|found| found[1].to_owned()).collect();
    links.retain(|link| !link.contains("://"));
    links
}

#[test]
fn links_lead_to_existing_files_and_headings() {
    let mut broken = Vec::new();
    for page in pages("") {
        let links = relative_links(&page).into_iter().filter(|link| !resolves(&page, link));
        broken.extend(links.map(|link| format!("{}: {link}", page.display())));
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn readme_links_to_every_page() {
    let index = path("README.md");
    let linked: Vec<_> = relative_links(&index).iter().map(|link| index.with_file_name(link)).collect();
    for page in pages("docs") {
        assert!(linked.contains(&page), "{}", page.display());
    }
}

#[test]
fn index_of_scripts_lists_every_command() {
    let index = path("scripts/README.md");
    let mut listed = BTreeSet::new();
    for row in rows(&index) {
        listed.extend(code_spans(&row.cells[0]).filter(|name| !name.ends_with('/')).map(path));
    }

    let entries = fs::read_dir(path("scripts")).unwrap().map(|entry| entry.unwrap().path());
    let commands: BTreeSet<_> = entries.filter(|entry| entry.is_file() && *entry != index).collect();
    assert_eq!(listed, commands);
}

#[test]
fn source_names_only_existing_pages() {
    let reference = Regex::new(r"(?:^|[^/])(docs/[A-Za-z/-]+\.[a-z]+(?:#[a-z-]+)?)").unwrap();
    let mut sources = vec![path("Vagrantfile")];
    for directory in [".github", "benches", "clients", "docs", "examples", "scripts", "src"] {
        sources.extend(files(&path(directory)));
    }
    // The scripts' tests make up pages.
    sources.retain(|source| !source.parent().unwrap().ends_with("tests"));

    let mut broken = Vec::new();
    for source in sources {
        let text = fs::read_to_string(&source).unwrap_or_default();
        for line in text.lines().filter(|line| line.contains("docs/")) {
            for found in reference.captures_iter(line) {
                if !resolves(&path("README.md"), &found[1]) {
                    broken.push(format!("{}: {}", source.display(), &found[1]));
                }
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}
