//! Enforces the time limit of a command that runs in the background.

use std::process::Child;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Instant;

use anyhow::Result;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use crate::linux::process::child::is_alive;
use crate::linux::thread::start;

/// Stop it before reaping the child, whose ID may be reused afterwards.
pub(super) struct Watchdog {
    stop: Sender<()>,
    thread: JoinHandle<Option<Instant>>,
}

impl Watchdog {
    /// Kills the child's process group if the child is still running at `deadline`.
    pub(super) fn start(child: &Child, deadline: Instant) -> Result<Self> {
        let pid = Pid::from_raw(child.id().cast_signed());
        let (stop, stopped) = channel();
        let thread = start(move || {
            let waited = stopped.recv_timeout(deadline.saturating_duration_since(Instant::now()));
            if waited != Err(RecvTimeoutError::Timeout) || !is_alive(pid) {
                return None;
            }
            let _ = killpg(pid, Signal::SIGKILL);
            Some(Instant::now())
        })?;
        Ok(Self { stop, thread })
    }

    /// Returns when the child was killed, if it was.
    pub(super) fn stop(self) -> Option<Instant> {
        drop(self.stop);
        self.thread.join().ok().flatten()
    }
}
