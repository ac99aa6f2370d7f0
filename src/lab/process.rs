//! Processes inside a network namespace, found by looking at every process of the machine.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::linux::child::poll_until;
use crate::linux::netns::NetNs;
use crate::linux::process::{self, Stat};

/// How long a killed process may take to end: one that waits for a disk ends once that has answered.
pub(super) const DYING: Duration = Duration::from_secs(30);

/// A process whose network namespace is a certain one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Process {
    /// Its id.
    pub(super) pid: u32,
    ns: (u64, u64),
}

impl Process {
    /// The process of that id, as long as it is in the namespace.
    ///
    /// # Errors
    /// When the namespace cannot be looked at.
    pub(super) fn new(pid: u32, ns: &NetNs) -> Result<Self> {
        Ok(Self { pid, ns: ns.id()? })
    }

    /// The processes in the namespace that `/proc` shows, without the calling one.
    ///
    /// # Errors
    /// When the namespace cannot be looked at.
    pub(super) fn all_in(ns: &NetNs) -> Result<Vec<Self>> {
        let ns = ns.id()?;
        let all = process::all().map(|pid| Self { pid, ns });
        Ok(all.filter(|process| process.pid != std::process::id() && process.is_alive()).collect())
    }

    /// Whether it still runs (or is stopped) in that namespace. A zombie has left its namespaces already, and
    /// another process that was given the same id since is in another one.
    pub(super) fn is_alive(&self) -> bool {
        self.namespace() == Some(self.ns)
    }

    /// Its network namespace; none once it has left all of its namespaces.
    fn namespace(&self) -> Option<(u64, u64)> {
        NetNs::id_at(&NetNs::path_of_pid(self.pid)).ok()
    }

    /// Whether all that it had is closed: the kernel closes a process's sockets after it has left its namespaces, with the
    /// last of its threads, and before it is a zombie of one.
    fn has_ended(&self) -> bool {
        match self.namespace() {
            // One that runs in another namespace was given the same id since.
            Some(ns) => ns != self.ns,
            None => Stat::of(self.pid).is_none_or(|stat| matches!(stat.state, 'Z' | 'X') && stat.threads <= 1),
        }
    }

    /// Whether it is stopped by a signal.
    pub(super) fn is_stopped(&self) -> bool {
        Stat::of(self.pid).is_some_and(|stat| stat.state == 'T')
    }

    /// The words of its command line; none once it has ended.
    pub(super) fn command_line(&self) -> Vec<String> {
        let text = process::read(self.pid, "cmdline").unwrap_or_default();
        let words = text.strip_suffix(b"\0").unwrap_or(&text).split(|byte| *byte == 0);
        words.map(|word| String::from_utf8_lossy(word).into_owned()).collect()
    }

    /// Sends a signal; it has ended: nothing happens.
    ///
    /// # Errors
    /// When the rights are missing.
    pub(super) fn signal(&self, signal: Signal) -> Result<()> {
        if !self.is_alive() {
            return Ok(());
        }
        match kill(Pid::from_raw(self.pid.cast_signed()), signal) {
            Ok(()) | Err(Errno::ESRCH) => Ok(()),
            Err(errno) => Err(errno).with_context(|| format!("cannot send {signal} to process {}", self.pid)),
        }
    }

    /// Waits until it has ended.
    ///
    /// # Errors
    /// When it has not after `patience`.
    pub(super) fn wait_for_end(&self, patience: Duration) -> Result<()> {
        let ended = wait_until(patience, || self.has_ended());
        ensure!(ended, "process {} did not exit within {} s", self.pid, patience.as_secs());
        Ok(())
    }

    /// Waits until it is stopped, or no longer is.
    ///
    /// # Errors
    /// When it is not after `patience`, or has ended.
    pub(super) fn wait_for_stop(&self, stopped: bool, patience: Duration) -> Result<()> {
        let so = wait_until(patience, || self.is_stopped() == stopped || !self.is_alive());
        ensure!(so && self.is_alive(), "process {} did not {}", self.pid, if stopped { "stop" } else { "resume" });
        Ok(())
    }
}

/// Looks every few milliseconds; false when it never was so.
pub(super) fn wait_until(patience: Duration, so: impl FnMut() -> bool) -> bool {
    poll_until(Instant::now() + patience, so)
}

/// Kills everything in the namespace, also what is forked meanwhile, and waits until all of it has ended: a process whose
/// first thread has left its namespaces may still be making a file with another.
///
/// # Errors
/// When something cannot be killed, or has not ended after [`DYING`].
pub(super) fn kill_all(ns: &NetNs) -> Result<()> {
    let mut last = Ok(());
    let mut killed: Vec<Process> = Vec::new();
    let empty = wait_until(DYING, || match Process::all_in(ns) {
        Ok(all) => {
            last = all.iter().try_for_each(|process| process.signal(Signal::SIGKILL));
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
