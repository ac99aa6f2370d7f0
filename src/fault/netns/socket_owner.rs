//! How rules tell the sockets of a local process from those of other programs.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use crate::fault::{Fault, NetnsFacts};

/// Identifies the sockets that a process opens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SocketOwner {
    /// A cgroup that contains no other program.
    Cgroup(ControlGroup),
    /// User IDs that no other program in the namespace has.
    Users(Vec<u32>),
    /// User IDs that other programs have too. Only their TCP connections to these endpoints count as the process's.
    SharedUsers(Vec<u32>, BTreeSet<SocketAddr>),
}

/// A cgroup (version 2) as rules name it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControlGroup {
    /// The inode of its directory.
    pub id: u64,
    /// Its depth below the root.
    pub level: u32,
    /// Its directory below `/sys/fs/cgroup`.
    pub path: String,
}

/// The IDs of the cgroups by which a fault's rules recognize the peers' processes. systemd gives a unit a new cgroup
/// when it restarts, and the rules then miss its outgoing connections.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MatchedCgroups(pub Vec<u64>);

impl MatchedCgroups {
    /// The size of a [`Field`](crate::fault::Field).
    const MAX_BYTES: usize = 126;

    /// `hush` has none, because it expects its process to stop.
    pub fn of(fault: &Fault, facts: &NetnsFacts) -> Self {
        let process = match &facts.processes {
            Some(SocketOwner::Cgroup(cgroup)) if fault.kind.properties().disrupts_traffic => Some(cgroup),
            _ => None,
        };
        Self(fault.members.iter().map(|member| &member.group).chain(process).map(|cgroup| cgroup.id).collect())
    }

    /// `None` if there are no IDs, or too many to store.
    pub fn to_field(&self) -> Option<String> {
        let text = self.0.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
        (1..=Self::MAX_BYTES).contains(&text.len()).then_some(text)
    }

    /// The inverse of [`to_field`](Self::to_field).
    pub fn from_field(text: &str) -> Self {
        Self(text.split(' ').filter_map(|id| id.parse().ok()).collect())
    }
}

/// How rules recognize the sockets of a scope's program. The default matches no socket.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProgramSockets {
    /// A socket belongs to the cgroup in which it was opened.
    pub cgroups: Vec<ControlGroup>,
    /// The priorities that identify the sockets which are older than the cgroups.
    pub tags: Vec<u32>,
}
