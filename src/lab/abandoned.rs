//! Removes the private cluster of a drill that was killed together with its guards.
//!
//! A drill locks a file in its lab's directory before it creates the lab. The kernel releases the lock when the drill
//! dies, whatever its PID namespace. A lab without that file is never removed, because nothing shows whether it is in use.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use anyhow::{Context, Result};
use nix::fcntl::{Flock, FlockArg};

use super::down::down;
use super::layout::{PRIVATE_PREFIX, Role};
use super::nodes::{Node, labs, log_directory, nodes};
use super::process::Process;
use crate::id::ProcessId;

/// etcd holds a lock on this file of its node while it runs.
const ETCD_DATABASE: &str = "data/member/snap/db";

/// Returns the work directories that a drill has given to a process.
type FindWork = fn(drill: ProcessId, process: ProcessId) -> Vec<PathBuf>;

/// Protects a private cluster from [`remove_abandoned`].
pub(crate) struct OwnerLock {
    _file: Flock<File>,
}

impl OwnerLock {
    /// Call this before creating the lab.
    pub(crate) fn acquire(lab: &str) -> Result<Self> {
        let file = create_lock(lab).with_context(|| format!("cannot lock {}", lock_path(lab).display()))?;
        Ok(Self { _file: file })
    }
}

fn create_lock(lab: &str) -> Result<Flock<File>> {
    fs::create_dir_all(lock_directory(lab))?;
    let file = File::options().write(true).create_new(true).mode(0o600).open(lock_path(lab))?;
    let mut file = Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|(_, errno)| errno)?;
    writeln!(file, "{}", ProcessId::own())?;
    Ok(file)
}

/// The file is in the agent's directory, because `lab down` expects only directories beside that.
fn lock_path(lab: &str) -> PathBuf {
    lock_directory(lab).join("lock")
}

fn lock_directory(lab: &str) -> PathBuf {
    log_directory(lab).join(Role::Agent.to_string())
}

/// Returns one note for each abandoned lab, also if its removal has failed.
pub(crate) fn remove_abandoned(find_work: FindWork) -> Vec<String> {
    let mut messages = Vec::new();
    for lab in labs().iter().filter(|lab| lab.starts_with(PRIVATE_PREFIX)) {
        let Ok(file) = File::options().write(true).open(lock_path(lab)) else { continue };
        let Ok(_lock) = Flock::lock(file, FlockArg::LockExclusiveNonblock) else { continue };

        // The previous lock owner may just have removed the lab.
        let nodes = nodes(lab);
        if nodes.is_empty() || nodes.iter().any(has_invisible_etcd) {
            continue;
        }
        messages.push(match remove(lab, &nodes, find_work) {
            Ok(()) => {
                format!("removed the private cluster {lab} and its processes, which a killed drill had left behind")
            }
            Err(error) => format!("a killed drill has left the private cluster {lab} behind: {error:#}"),
        });
    }
    messages
}

/// An etcd in another PID or mount namespace may be out of reach. Its lab must stay for a drill that can kill it.
fn has_invisible_etcd(node: &Node) -> bool {
    let Ok(database) = File::open(node.directory().join(ETCD_DATABASE)) else { return false };
    processes(node).is_empty() && Flock::lock(database, FlockArg::LockSharedNonblock).is_err()
}

fn processes(node: &Node) -> Vec<Process> {
    node.namespace().and_then(|ns| Process::all_in(&ns)).unwrap_or_default()
}

/// Leaves the service's empty cgroup to the sweep that precedes every new scope.
fn remove(lab: &str, nodes: &[Node], find_work: FindWork) -> Result<()> {
    let directories = work_directories(lab, nodes, find_work);
    down(lab, true)?;
    for work in directories.iter().filter(|work| work.exists()) {
        fs::remove_dir_all(work).with_context(|| format!("cannot remove {}", work.display()))?;
    }
    Ok(())
}

/// Those of the service, and of the server of `drill --server`.
fn work_directories(lab: &str, nodes: &[Node], find_work: FindWork) -> BTreeSet<PathBuf> {
    let owner = fs::read_to_string(lock_path(lab)).unwrap_or_default();
    let Ok(drill) = owner.trim().parse().map(ProcessId) else { return BTreeSet::new() };
    let hosts = nodes.iter().filter(|node| !node.role.is_etcd());
    hosts.flat_map(processes).flat_map(|process| find_work(drill, process.pid)).collect()
}
