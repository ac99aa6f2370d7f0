//! Removes a complete or partly created lab.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, ensure};

use super::layout::{Role, netns_name};
use super::nodes::{self, Node};
use super::process;
use super::{check_name, log_directory};
use crate::linux::netns::{NAMES, NetNs};

/// The result of [`down`].
#[derive(Debug)]
pub struct Removed {
    /// The names of the nodes that were removed; none when there was no such lab.
    pub nodes: Vec<String>,
    /// Where the logs of its etcd processes still are.
    pub logs: Option<PathBuf>,
}

/// Removes a lab: kills the processes in its namespaces, and deletes the namespaces, their `/etc/netns` entries and
/// etcd's data. Keeps the logs unless `purge` is set. Succeeds if the lab does not exist.
///
/// # Errors
/// Removes as much as possible, and reports the rest in one error.
pub fn down(lab: &str, purge: bool) -> Result<Removed> {
    check_name(lab)?;
    let nodes = nodes::nodes(lab);
    let mut errors = Vec::new();
    for node in &nodes {
        errors.extend(remove_node(node).err().map(|error| format!("{}: {error:#}", node.name)));
    }
    errors.extend(remove_unmarked(lab).err().map(|error| format!("{error:#}")));
    let logs = remove_files(lab, purge).unwrap_or_else(|error| {
        errors.push(format!("{error:#}"));
        None
    });
    ensure!(errors.is_empty(), anyhow!("cannot fully remove lab {lab:?}: {}", errors.join("; ")));
    Ok(Removed { nodes: nodes.into_iter().map(|node| node.name).collect(), logs })
}

/// Removes the marker last, and only after everything else, so that a failed `down` can be repeated.
fn remove_node(node: &Node) -> Result<()> {
    // A namespace that cannot be opened was never mounted, and has no processes.
    let killed = node.namespace().map_or(Ok(()), |ns| process::kill_all(&ns));
    let deleted = NetNs::delete(&node.netns);
    killed?;
    deleted?;
    let etc = nodes::etc(&node.lab, node.role);
    gone(fs::remove_dir_all(&etc)).with_context(|| format!("cannot remove {}", etc.display()))
}

/// Removes the leftovers of an `up` that was killed before it wrote a marker.
fn remove_unmarked(lab: &str) -> Result<()> {
    let named = |role: Role| Path::new(NAMES).join(netns_name(lab, role)).exists();
    for role in Role::every().filter(|role| nodes::is_nobodys(lab, *role) && !named(*role)) {
        let etc = nodes::etc(lab, role);
        gone(fs::remove_dir_all(&etc)).with_context(|| format!("cannot remove {}", etc.display()))?;
    }
    Ok(())
}

/// Returns the log directory, if any logs remain.
fn remove_files(lab: &str, purge: bool) -> Result<Option<PathBuf>> {
    let tls = nodes::tls_directory(lab);
    gone(fs::remove_dir_all(&tls)).with_context(|| format!("cannot remove {}", tls.display()))?;

    let directory = log_directory(lab);
    let removed = if purge { gone(fs::remove_dir_all(&directory)) } else { keep_logs(&directory) };
    removed.with_context(|| format!("cannot clean up {}", directory.display()))?;
    if directory.is_dir() { Ok(Some(directory)) } else { Ok(None) }
}

fn keep_logs(directory: &Path) -> io::Result<()> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let node = entry?.path();
        gone(fs::remove_dir_all(node.join("data")))?;
        gone(fs::remove_file(node.join("command")))?;
        gone(fs::remove_file(node.join("lock")))?;
        // A stored lab may have `flags` instead of `command`.
        gone(fs::remove_file(node.join("flags")))?;
        // Succeeds only if the directory has no log.
        let _ = fs::remove_dir(&node);
    }
    let _ = fs::remove_dir(directory);
    Ok(())
}

fn gone(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        other => other,
    }
}
