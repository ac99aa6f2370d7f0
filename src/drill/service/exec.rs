//! Notices when `docker exec` or a container's health check uses etcd.
//!
//! Such a process joins the container's cgroup and network, so its traffic counts as the service's. It could stand in
//! for the failover or the recovery of a broken service. Neither the rules nor the counters can tell the two apart, so
//! the drill ends.

use std::collections::BTreeSet;

use anyhow::{Result, bail};

use super::log::message;
use crate::id::ProcessId;
use crate::inject::PeerConnection;
use crate::linux::process::table::ProcessTable;
use crate::linux::process::{self, Stat};

#[derive(Default)]
pub(super) struct ExecWatch {
    /// The commands that were running at the first check. One of them may be the service, as in a development container.
    earlier: Option<BTreeSet<ProcessId>>,
    /// The name of the program that has used etcd.
    found: Option<String>,
}

impl ExecWatch {
    /// `pids` and `connections` are those that count as the service's. After a finding, every call fails, because a
    /// round may start again after an error.
    pub(super) fn check(&mut self, pids: BTreeSet<ProcessId>, connections: &[PeerConnection]) -> Result<()> {
        if self.found.is_none() {
            self.found = self.find_user_of_etcd(pids, connections);
        }
        let Some(name) = &self.found else { return Ok(()) };
        bail!(
            "`docker exec` or a health check runs {name} in the container, and its use of etcd would count as the \
             service's; run it on the host, or disable the health check"
        )
    }

    fn find_user_of_etcd(&mut self, pids: BTreeSet<ProcessId>, connections: &[PeerConnection]) -> Option<String> {
        let mut commands: Vec<_> = pids.into_iter().filter(|pid| has_entered_container(*pid)).collect();
        let earlier = self.earlier.get_or_insert_with(|| commands.iter().copied().collect());
        commands.retain(|pid| !earlier.contains(pid));
        if commands.is_empty() {
            return None;
        }

        for pid in ProcessTable::default().with_descendants(&commands, |_| false) {
            let Some(Stat { name, .. }) = Stat::of(pid) else { continue };
            // The connection of an etcdctl is often too short for a sample.
            if name == "etcdctl" || has_connection(pid, connections) {
                return Some(message(&name));
            }
        }
        None
    }
}

/// Whether the process is in a deeper PID namespace than its parent, without being the first process there.
fn has_entered_container(pid: ProcessId) -> bool {
    let own_ids = ids_by_namespace(pid);
    if own_ids.len() < 2 || own_ids.last() == Some(&1) {
        return false;
    }
    let parent_ids = Stat::of(pid).map_or_default(|stat| ids_by_namespace(stat.parent));
    !parent_ids.is_empty() && parent_ids.len() < own_ids.len()
}

/// From playdead's PID namespace to that of the process. Empty if the process has exited.
fn ids_by_namespace(pid: ProcessId) -> Vec<i32> {
    process::status(pid).and_then(|status| status.nspid).unwrap_or_default()
}

fn has_connection(pid: ProcessId, connections: &[PeerConnection]) -> bool {
    let inodes = process::sockets(pid);
    connections.iter().any(|connection| inodes.contains(&connection.tcp.inode))
}
