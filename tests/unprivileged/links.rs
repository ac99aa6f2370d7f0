//! Checks the links between Markdown pages, and the pages that help texts and comments name.

use std::fs;
use std::path::{Path, PathBuf};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

fn files(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let (name, path) = (entry.file_name(), entry.path());
        if entry.file_type().unwrap().is_dir() && name != "target" && !name.to_string_lossy().starts_with('.') {
            found.extend(files(&path, extension));
        } else if path.extension().is_some_and(|own| own == extension) {
            found.push(path);
        }
    }
    found
}

fn text_outside_code_blocks(page: &Path) -> String {
    fs::read_to_string(page).unwrap().split("\n```").step_by(2).collect()
}

/// The anchor that GitHub generates for a heading.
fn anchor(heading: &str) -> String {
    let title = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    title.chars().filter(|character| character.is_alphanumeric() || "-_".contains(*character)).collect()
}

fn resolves(page: &Path, link: &str) -> bool {
    let (path, fragment) = link.split_once('#').unwrap_or((link, ""));
    let target = if path.is_empty() { page.to_owned() } else { page.with_file_name(path) };
    let is_linked_heading = |line: &str| line.starts_with('#') && anchor(line) == fragment;
    target.exists() && (fragment.is_empty() || text_outside_code_blocks(&target).lines().any(is_linked_heading))
}

fn relative_links(page: &Path) -> Vec<String> {
    let text = text_outside_code_blocks(page);
    let links = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    links.filter(|link| !link.contains("://")).map(str::to_owned).collect()
}

#[test]
fn links_lead_to_existing_files_and_headings() {
    let mut broken = Vec::new();
    for page in files(Path::new(ROOT), "md") {
        let links = relative_links(&page).into_iter().filter(|link| !resolves(&page, link));
        broken.extend(links.map(|link| format!("{}: {link}", page.display())));
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn readme_links_to_every_page() {
    let root = Path::new(ROOT);
    let linked: Vec<_> = relative_links(&root.join("README.md")).iter().map(|link| root.join(link)).collect();
    let pages = files(&root.join("docs"), "md");
    assert!(!pages.is_empty());
    for page in pages {
        assert!(linked.contains(&page), "{}", page.display());
    }
}

#[test]
fn source_names_only_existing_pages() {
    let root = Path::new(ROOT);
    for source in files(&root.join("src"), "rs") {
        for rest in fs::read_to_string(&source).unwrap().split("docs/").skip(1) {
            let page =
                rest.split(|c: char| !c.is_alphanumeric() && !"-.".contains(c)).next().unwrap().trim_end_matches('.');
            assert!(root.join("docs").join(page).is_file(), "{}: docs/{page:.40}", source.display());
        }
    }
}
