//! Recognizes the process that has replaced that of a `pid:` scope.
//!
//! Nothing links the two, and parallel tests run copies of one program. So a successor must have the same arguments,
//! directory, namespace and supervisor, and must have started after the scope's process was last seen running.

use std::fs;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};

use super::identity::unique_process_key;
use crate::id::{NetnsId, ProcessId};
use crate::linux::netns::NetNs;
use crate::linux::process::table::ProcessTable;
use crate::linux::process::{self, ancestors};
use crate::linux::thread::lock;

/// The unit of a process's start time (`USER_HZ`).
const TICK_MS: u64 = 10;

pub(in crate::inject) struct SuccessorWatch {
    pid: ProcessId,
    key: u64,
    last_seen: Mutex<Sighting>,
}

impl SuccessorWatch {
    /// `None` if the process is exiting, or cannot be inspected.
    pub(super) fn start(pid: ProcessId) -> Option<Self> {
        Some(Self { pid, key: unique_process_key(pid)?, last_seen: Mutex::new(Sighting::of(pid)?) })
    }

    /// The processes that run in place of the watched one. Empty until that has exited.
    pub(in crate::inject) fn find(&self) -> Vec<ProcessId> {
        let mut last_seen = lock(&self.last_seen);
        let sighting = Sighting::of(self.pid);
        if unique_process_key(self.pid) != Some(self.key) {
            return last_seen.successors();
        }
        if let Some(sighting) = sighting {
            *last_seen = sighting;
        }
        Vec::new()
    }
}

struct Sighting {
    since_boot: Duration,
    invocation: Invocation,
    /// The parent comes first.
    ancestors: Vec<ProcessId>,
}

impl Sighting {
    fn of(pid: ProcessId) -> Option<Self> {
        Some(Self {
            since_boot: clock_gettime(ClockId::CLOCK_BOOTTIME).ok()?.into(),
            ancestors: ancestors(pid).skip(1).collect(),
            invocation: Invocation::of(pid)?,
        })
    }

    fn successors(&self) -> Vec<ProcessId> {
        // A start script exits together with its program.
        let Some(&supervisor) = self.ancestors.iter().find(|pid| unique_process_key(**pid).is_some()) else {
            return Vec::new();
        };
        // A forked worker has its parent's arguments, but so has every subshell.
        let needs_socket = self.is_like(supervisor);

        let mut successors = Vec::new();
        for (&pid, stat) in ProcessTable::default().running() {
            let is_newer = Duration::from_millis((stat.started + 1) * TICK_MS) > self.since_boot;
            let is_copy = is_newer && self.is_like(pid) && ancestors(stat.parent).any(|one| one == supervisor);
            if is_copy && !(needs_socket && process::sockets(pid).is_empty()) {
                successors.push(pid);
            }
        }
        successors
    }

    fn is_like(&self, pid: ProcessId) -> bool {
        Invocation::of(pid).as_ref() == Some(&self.invocation)
    }
}

#[derive(PartialEq, Eq)]
struct Invocation {
    arguments: Vec<u8>,
    directory: PathBuf,
    namespace: NetnsId,
}

impl Invocation {
    fn of(pid: ProcessId) -> Option<Self> {
        Some(Self {
            arguments: process::read(pid, "cmdline").filter(|arguments| !arguments.is_empty())?,
            directory: fs::read_link(format!("/proc/{pid}/cwd")).ok()?,
            namespace: NetNs::id_at(&NetNs::path_of_pid(pid)).ok()?,
        })
    }
}
