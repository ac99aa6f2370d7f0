//! Finds the processes in a network namespace by scanning `/proc`.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};

use crate::id::{NetnsId, ProcessId};
use crate::linux::netns::NetNs;
use crate::linux::process::child::poll_until;
use crate::linux::process::table::ProcessTable;
use crate::linux::process::{self, Stat};

/// How long a killed process may take to exit. It first has to finish any disk I/O that it is waiting for.
pub(super) const DYING: Duration = Duration::from_secs(30);

/// A process in a particular network namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Process {
    /// Its id.
    pub(super) pid: ProcessId,
    ns: NetnsId,
}

impl Process {
    /// Refers to the process with this PID for as long as it is in the namespace.
    ///
    /// # Errors
    /// Fails if the namespace cannot be identified.
    pub(super) fn new(pid: ProcessId, ns: &NetNs) -> Result<Self> {
        Ok(Self { pid, ns: ns.id()? })
    }

    /// The processes in the namespace that `/proc` shows, without the calling one.
    ///
    /// # Errors
    /// Fails if the namespace cannot be identified.
    pub(super) fn all_in(ns: &NetNs) -> Result<Vec<Self>> {
        let id = ns.id()?;
        let pids = ProcessTable::default().in_netns(id);
        Ok(pids.into_iter().filter(|pid| *pid != ProcessId::own()).map(|pid| Self { pid, ns: id }).collect())
    }

    /// Whether the process is still running or stopped in the namespace. A zombie has already left its namespaces, and
    /// a process that reuses the PID is in another one.
    pub(super) fn is_alive(&self) -> bool {
        self.namespace() == Some(self.ns)
    }

    /// Its network namespace; none once it has left all of its namespaces.
    fn namespace(&self) -> Option<NetnsId> {
        NetNs::id_at(&NetNs::path_of_pid(self.pid)).ok()
    }

    /// Whether the process has closed all of its files. The kernel closes its sockets when the last thread exits: after
    /// the process has left its namespaces, and before it becomes a zombie with a single thread.
    fn has_ended(&self) -> bool {
        match self.namespace() {
            // A process in another namespace has reused the PID.
            Some(ns) => ns != self.ns,
            None => Stat::of(self.pid).is_none_or(|stat| stat.has_exited()),
        }
    }

    /// Whether it is stopped by a signal.
    pub(super) fn is_stopped(&self) -> bool {
        Stat::of(self.pid).is_some_and(|stat| stat.state == 'T')
    }

    /// Returns its arguments. Empty once it has exited.
    pub(super) fn command_line(&self) -> Vec<String> {
        process::strings(self.pid, "cmdline")
    }

    /// Sends a signal. Does nothing if the process has exited.
    ///
    /// # Errors
    /// Fails without permission to signal the process.
    pub(super) fn signal(&self, signal: Signal) -> Result<()> {
        if !self.is_alive() {
            return Ok(());
        }
        match kill(self.pid.into(), signal) {
            Ok(()) | Err(Errno::ESRCH) => Ok(()),
            Err(errno) => Err(errno).with_context(|| format!("cannot send {signal} to process {}", self.pid)),
        }
    }

    /// Waits until it has ended.
    ///
    /// # Errors
    /// Fails if it is still running after `timeout`.
    pub(super) fn wait_for_end(&self, timeout: Duration) -> Result<()> {
        let ended = wait_until(timeout, || self.has_ended());
        ensure!(ended, "process {} did not exit within {} s", self.pid, timeout.as_secs());
        Ok(())
    }

    /// Waits until the process is stopped or resumed, as `stopped` specifies.
    ///
    /// # Errors
    /// Fails after `timeout`, or if the process has exited.
    pub(super) fn wait_for_stop(&self, stopped: bool, timeout: Duration) -> Result<()> {
        let reached = wait_until(timeout, || self.is_stopped() == stopped || !self.is_alive());
        ensure!(reached && self.is_alive(), "process {} did not {}", self.pid, if stopped { "stop" } else { "resume" });
        Ok(())
    }
}

/// Polls the condition every few milliseconds. Returns false on timeout.
pub(super) fn wait_until(timeout: Duration, condition: impl FnMut() -> bool) -> bool {
    poll_until(Instant::now() + timeout, condition)
}

/// Kills all processes in the namespace, including those forked meanwhile, and waits until they have fully exited.
/// After the main thread has left its namespaces, another thread may still be creating a file.
///
/// # Errors
/// When something cannot be killed, or has not ended after [`DYING`].
pub(super) fn kill_all(ns: &NetNs) -> Result<()> {
    let mut last = Ok(());
    let mut killed: Vec<Process> = Vec::new();
    let empty = wait_until(DYING, || match Process::all_in(ns) {
        Ok(all) => {
            last = send_sigkill(&all);
            killed.retain(|process| !all.contains(process) && !process.has_ended());
            killed.extend(all);
            killed.is_empty()
        }
        Err(error) => {
            last = Err(error);
            false
        }
    });
    last?;
    ensure!(empty, "a process is still running {} s after SIGKILL", DYING.as_secs());
    Ok(())
}

/// Stops at the first error.
fn send_sigkill(processes: &[Process]) -> Result<()> {
    for process in processes {
        process.signal(Signal::SIGKILL)?;
    }
    Ok(())
}
