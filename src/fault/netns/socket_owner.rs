//! How rules tell the sockets of a local process from those of other programs.

use std::collections::BTreeSet;
use std::net::SocketAddr;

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

/// How rules recognize the sockets of a scope's program. The default matches no socket.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProgramSockets {
    /// A socket belongs to the cgroup in which it was opened.
    pub cgroups: Vec<ControlGroup>,
    /// The priorities that identify the sockets which are older than the cgroups.
    pub tags: Vec<u32>,
}
