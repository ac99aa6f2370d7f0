//! Searches the likely places for a new symbolic link, which fanotify does not report on a mount.
//!
//! The search cannot tell which program has created the link, so it stays near the top of those directories.

use std::collections::VecDeque;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// For each directory that is searched.
const MAX_ENTRIES: usize = 5_000;

/// The links below `root` that have been created since `start`, down to `depth` levels and nearest first.
pub(super) fn new_links(root: &Path, depth: usize, start: SystemTime) -> Vec<PathBuf> {
    let mut links = Vec::new();
    let mut directories = VecDeque::from([(root.to_owned(), 1)]);
    let mut entries_left = MAX_ENTRIES;
    while let Some((directory, level)) = directories.pop_front() {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten().take(entries_left) {
            entries_left -= 1;
            let Ok(kind) = entry.file_type() else { continue };
            if kind.is_dir() && level < depth {
                directories.push_back((entry.path(), level + 1));
            } else if kind.is_symlink() && entry.metadata().and_then(|link| link.modified()).is_ok_and(|at| at >= start)
            {
                links.push(entry.path());
            }
        }
    }
    links
}
