//! Catches signals, so that the process can clean up before it exits.

use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::signal::{SigSet, Signal, kill};
use nix::unistd::Pid;
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
use signal_hook::iterator::backend::SignalDelivery;
use signal_hook::iterator::exfiltrator::WithOrigin;
use signal_hook::low_level::emulate_default_handler;
use signal_hook::low_level::siginfo::{Cause, Origin};

use crate::linux::rights;

const TERMINATING_SIGNALS: [i32; 4] = [SIGTERM, SIGINT, SIGHUP, SIGQUIT];

/// Tells a process to check its faults. It is ignored by default, so it cannot harm a process that does not expect it.
pub(crate) const WAKE: Signal = Signal::SIGURG;

/// The exit code that a shell reports for a process that SIGINT has killed.
pub(crate) const CTRL_C_CODE: u8 = 130;

/// Whether the first SIGINT came from the terminal.
static IS_CTRL_C: OnceLock<bool> = OnceLock::new();

/// The terminating signals to catch. An ignored SIGHUP stays ignored, so that `nohup` works.
pub(crate) fn terminating_signals() -> impl Iterator<Item = i32> {
    TERMINATING_SIGNALS.into_iter().filter(|signal| *signal != SIGHUP || !rights::ignores(SIGHUP))
}

pub(crate) fn is_terminating(origin: &Origin) -> bool {
    TERMINATING_SIGNALS.contains(&origin.signal)
}

pub(crate) fn is_wake(origin: &Origin) -> bool {
    origin.signal == WAKE as i32
}

pub(crate) fn signal_own_process(signal: Signal) {
    let _ = kill(Pid::this(), signal);
}

/// Records a Ctrl-C that has reached only a child, unless this process has had a SIGINT of its own.
pub(crate) fn note_ctrl_c() {
    let _ = IS_CTRL_C.set(true);
}

/// Kills this process with SIGINT if the terminal has sent that signal, because a shell ends its loop or script only
/// for a program that died of it. A SIGINT from another process does not count: that caller expects an exit code.
pub(crate) fn repeat_ctrl_c() {
    // The kernel ignores the signal for PID 1, and the emulation would then abort.
    if IS_CTRL_C.get() == Some(&true) && std::process::id() != 1 {
        let _ = emulate_default_handler(SIGINT);
    }
}

/// A queue of signals. If there are several queues, each receives every signal.
pub(crate) struct Signals(SignalDelivery<UnixStream, WithOrigin>);

impl Signals {
    /// Installs handlers that queue signals instead of terminating the process.
    pub(crate) fn catch() -> Result<Self> {
        Self::catch_only(&terminating_signals().chain([SIGCHLD, SIGUSR1, SIGUSR2, WAKE as i32]).collect::<Vec<_>>())
    }

    /// Queues only [`WAKE`].
    pub(crate) fn catch_wake() -> Result<Self> {
        Self::catch_only(&[WAKE as i32])
    }

    fn catch_only(caught: &[i32]) -> Result<Self> {
        let signals = UnixStream::pair()
            .and_then(|(read, write)| SignalDelivery::with_pipe(read, write, WithOrigin::default(), caught))
            .context("cannot catch signals")?;
        // The signal mask inherited from the parent may block them.
        let unblocked: SigSet = caught.iter().filter_map(|signal| Signal::try_from(*signal).ok()).collect();
        unblocked.thread_unblock().context("cannot unblock signals")?;
        Ok(Self(signals))
    }

    /// Removes and returns the queued signals.
    pub(crate) fn drain(&mut self) -> Vec<Origin> {
        let pending: Vec<_> = self.0.pending().collect();
        if let Some(origin) = pending.iter().find(|origin| origin.signal == SIGINT) {
            let _ = IS_CTRL_C.set(origin.cause == Cause::Kernel);
        }
        pending
    }

    /// Drains the queue and returns whether it held a terminating signal.
    pub(crate) fn was_terminated(&mut self) -> bool {
        self.drain().iter().any(is_terminating)
    }

    /// Blocks forever, calling `on_signal` for each signal.
    pub(crate) fn each(mut self, mut on_signal: impl FnMut(&Origin)) {
        while self.sleep(None) {
            for origin in self.drain() {
                on_signal(&origin);
            }
        }
    }

    /// Sleeps until a signal may be queued. Returns false if the deadline has passed.
    pub(crate) fn sleep(&self, deadline: Option<Instant>) -> bool {
        let timeout = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
        if timeout == Some(Duration::ZERO) {
            return false;
        }
        // The expected error is EINTR, and callers check the queue in a loop.
        let _ = ppoll(&mut [PollFd::new(self.0.get_read().as_fd(), PollFlags::POLLIN)], timeout.map(Into::into), None);
        true
    }
}

impl Drop for Signals {
    /// A Ctrl-C may have ended the child before this process has read its own signal.
    fn drop(&mut self) {
        self.drain();
    }
}
