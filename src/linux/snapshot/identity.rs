//! Identifies a program. Packets carry no process ID, so rules can recognize its sockets only by their cgroup or user.

use anyhow::Result;

use super::Snapshot;
use crate::id::ProcessId;
use crate::linux::netlink::sockets::Protocol;
use crate::linux::process;
use crate::linux::process::cgroup::{self, Group};
use crate::linux::process::users::Users;

/// What distinguishes the sockets of a program from those of all others.
#[derive(Debug, Clone, Default)]
pub(crate) struct Identity {
    /// All processes of the program: those that were asked about, their descendants, and those that only its cgroup
    /// or user reveals.
    pub(crate) pids: Vec<ProcessId>,
    /// Its cgroup, if that contains no other program.
    pub(crate) own_cgroup: Option<Group>,
    /// `None` if rules cannot match its users.
    pub(crate) users: Option<Users>,
    /// The systemd service that it shares with other processes.
    pub(crate) shared_service: Option<Service>,
}

/// A systemd service.
#[derive(Debug, Clone)]
pub(crate) struct Service {
    pub(crate) name: String,
    /// Whether `unit:NAME` selects it, which is not so for a user's or a container's service.
    pub(crate) is_system_unit: bool,
}

impl Identity {
    pub(super) fn read(snapshot: &Snapshot, pids: &[ProcessId]) -> Result<Self> {
        let has_sockets = |pid| has_ip_sockets(snapshot, pid);
        let users = Users::of(snapshot.ns()?, snapshot.processes(), pids, has_sockets);
        let group = cgroup::of_processes(pids, has_sockets);
        if let Some(own) = group.as_ref().filter(|group| group.is_own) {
            return Ok(Self { pids: own.members.clone(), own_cgroup: group, users, shared_service: None });
        }

        let shared_service = group.and_then(|shared| service_of(snapshot, &shared, pids));
        let mut pids = cgroup::with_descendants_inside(snapshot.processes(), pids);
        for of_same_user in users.iter().flat_map(|users| &users.exclusive_to).flatten() {
            if !pids.contains(of_same_user) {
                pids.push(*of_same_user);
            }
        }
        Ok(Self { pids, own_cgroup: None, users, shared_service })
    }
}

/// The name of a shared cgroup if it is a service. The other processes of a launcher such as dockerd serve other
/// purposes, so its service does not count.
fn service_of(snapshot: &Snapshot, shared: &Group, pids: &[ProcessId]) -> Option<Service> {
    let name = shared.path.rsplit('/').next()?;
    if !name.ends_with(".service") {
        return None;
    }
    let is_launcher =
        |pid: &ProcessId| process::has_unix_listener(*pid) && !pids.contains(pid) && !has_ip_sockets(snapshot, *pid);
    if shared.members.iter().any(is_launcher) {
        return None;
    }
    Some(Service { name: name.to_owned(), is_system_unit: cgroup::is_of_unit(*pids.first()?, name) })
}

/// Unix sockets do not count, because every service has one to the journal. True if the sockets cannot be listed, so that
/// the process is not taken for a part of another program.
fn has_ip_sockets(snapshot: &Snapshot, pid: ProcessId) -> bool {
    let own = snapshot.processes().sockets(pid);
    for protocol in Protocol::ALL {
        let Ok(listeners) = snapshot.listeners(protocol) else { return true };
        if listeners.iter().any(|listener| own.contains(&listener.inode)) {
            return true;
        }
    }
    let Ok(mut connections) = snapshot.connections() else { return true };
    connections.any(|connection| own.contains(&connection.inode))
}
