//! Reads the subset of Markdown that the manual uses.

use std::fs;
use std::path::{Path, PathBuf};

/// A path in the repository.
pub(super) fn path(relative: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(relative)
}

pub(super) fn read(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}

/// The files below a directory, except for hidden directories and build results.
pub(super) fn files(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let name = entry.file_name().to_string_lossy().into_owned();
        if !entry.file_type().unwrap().is_dir() {
            found.push(entry.path());
        } else if !name.starts_with('.') && !["target", "node_modules"].contains(&name.as_str()) {
            found.extend(files(&entry.path()));
        }
    }
    found
}

/// The Markdown files below a directory of the repository.
pub(super) fn pages(directory: &str) -> Vec<PathBuf> {
    let mut pages = files(&path(directory));
    pages.retain(|file| file.extension().is_some_and(|extension| extension == "md"));
    assert!(!pages.is_empty(), "{directory} has no pages");
    pages
}

/// The text outside code blocks.
pub(super) fn prose(page: &Path) -> String {
    read(page).split("```").step_by(2).collect()
}

/// The parts of a text that are in backticks.
pub(super) fn code_spans(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

pub(super) struct Row {
    /// The nearest heading above the table.
    pub(super) heading: String,
    /// The titles of the table's columns.
    pub(super) columns: Vec<String>,
    pub(super) cells: Vec<String>,
}

/// The rows of all tables on a page.
pub(super) fn rows(page: &Path) -> Vec<Row> {
    let mut rows = Vec::new();
    let mut heading = String::new();
    for block in prose(page).split("\n\n").map(str::trim) {
        if block.starts_with('#') {
            heading = block.trim_start_matches(['#', ' ']).into();
        } else if block.starts_with('|') {
            let lines: Vec<_> = block.lines().collect();
            for line in &lines[2..] {
                rows.push(Row { heading: heading.clone(), columns: cells(lines[0]), cells: cells(line) });
            }
        }
    }
    rows
}

fn cells(line: &str) -> Vec<String> {
    line.trim_matches('|').split('|').map(|cell| cell.trim().to_owned()).collect()
}
