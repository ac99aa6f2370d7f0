//! The kernel's identifiers. Each has its own type, so that a map from one to another shows its meaning.

use std::process::Child;

use derive_more::{Display, FromStr};
use serde::{Deserialize, Serialize};

/// The ID of a process, a process group or a session.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display, FromStr,
)]
pub struct ProcessId(pub u32);

impl ProcessId {
    /// Stands for no process, or for one that is outside this PID namespace.
    pub const NONE: Self = Self(0);
    /// The first process of this PID namespace.
    pub const INIT: Self = Self(1);

    /// This process.
    pub fn own() -> Self {
        Self(std::process::id())
    }

    /// A process that this one has started.
    pub fn of_child(child: &Child) -> Self {
        Self(child.id())
    }
}

impl From<ProcessId> for nix::unistd::Pid {
    fn from(pid: ProcessId) -> Self {
        Self::from_raw(pid.0.cast_signed())
    }
}

impl From<nix::unistd::Pid> for ProcessId {
    fn from(pid: nix::unistd::Pid) -> Self {
        Self(pid.as_raw().cast_unsigned())
    }
}

/// The inode of a socket, as in `/proc/PID/fd`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Inode(pub u32);

impl Inode {
    /// What the kernel lists for a socket that waits for `accept`, or that its process has closed.
    pub const NONE: Self = Self(0);
}

/// Identifies a network namespace of this host without keeping it alive, as an open handle would.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NetnsId {
    /// The device of the namespace's file.
    pub device: u64,
    /// The inode of that file.
    pub inode: u64,
}

/// Identifies a UDP socket. The mark distinguishes the socket from a later socket that reuses the port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct MarkedPort {
    /// Its local port.
    pub port: u16,
    /// Its `SO_MARK`.
    pub mark: u32,
}
