//! Catches signals, so that the process can clean up before it exits.

use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::signal::{SigSet, Signal};
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
use signal_hook::iterator::Handle;
use signal_hook::iterator::backend::SignalDelivery;
use signal_hook::iterator::exfiltrator::WithOrigin;
use signal_hook::low_level::siginfo::Origin;

use crate::cli::out;
use crate::linux::machine;

const TERMINATING_SIGNALS: [i32; 4] = [SIGTERM, SIGINT, SIGHUP, SIGQUIT];

/// The terminating signals to catch. An ignored SIGHUP stays ignored, so that `nohup` works.
pub(in crate::cli) fn terminating_signals() -> impl Iterator<Item = i32> {
    TERMINATING_SIGNALS.into_iter().filter(|signal| *signal != SIGHUP || !machine::ignores(SIGHUP))
}

pub(super) fn is_terminating(origin: &Origin) -> bool {
    TERMINATING_SIGNALS.contains(&origin.signal)
}

/// A queue of signals. If there are several queues, each receives every signal.
pub(in crate::cli) struct Signals(SignalDelivery<UnixStream, WithOrigin>);

impl Signals {
    /// Installs handlers that queue signals instead of terminating the process.
    pub(in crate::cli) fn catch() -> Result<Self> {
        let caught: Vec<_> = terminating_signals().chain([SIGCHLD, SIGUSR1, SIGUSR2]).collect();
        let signals = UnixStream::pair()
            .and_then(|(read, write)| SignalDelivery::with_pipe(read, write, WithOrigin::default(), &caught))
            .context("cannot catch signals")?;
        // The signal mask inherited from the parent may block them.
        let unblocked: SigSet = caught.into_iter().filter_map(|signal| Signal::try_from(signal).ok()).collect();
        unblocked.thread_unblock().context("cannot unblock signals")?;
        Ok(Self(signals))
    }

    /// Removes and returns the queued signals.
    pub(super) fn drain(&mut self) -> Vec<Origin> {
        self.0.pending().collect()
    }

    /// Drains the queue and returns whether it held a terminating signal.
    pub(in crate::cli) fn was_terminated(&mut self) -> bool {
        self.drain().iter().any(is_terminating)
    }

    /// Returns a handle that interrupts [`wait`](Self::wait) when closed.
    pub(in crate::cli) fn closer(&self) -> Handle {
        self.0.handle()
    }

    /// Blocks forever, calling `on_terminate` for each terminating signal.
    pub(in crate::cli) fn each(mut self, mut on_terminate: impl FnMut()) {
        while self.next_terminating(None).is_some() {
            on_terminate();
        }
    }

    /// Waits for a terminating signal or the deadline. Prints the sender's PID so that the user knows why the fault
    /// ended.
    pub(in crate::cli) fn wait(&mut self, deadline: Option<Instant>) {
        if let Some(process) = self.next_terminating(deadline).and_then(|origin| origin.process) {
            out::note(&format!("healing after a signal from process {} (e.g. `playdead heal`)", process.pid));
        }
    }

    fn next_terminating(&mut self, deadline: Option<Instant>) -> Option<Origin> {
        loop {
            let signal = self.drain().into_iter().find(is_terminating);
            if signal.is_some() || !self.sleep(deadline) {
                return signal;
            }
        }
    }

    /// Sleeps until a signal may be queued. Returns false if the deadline has passed or the queue is closed.
    pub(super) fn sleep(&self, deadline: Option<Instant>) -> bool {
        let timeout = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
        if timeout == Some(Duration::ZERO) || self.0.handle().is_closed() {
            return false;
        }
        // The expected error is EINTR, and callers check the queue in a loop.
        let _ = ppoll(&mut [PollFd::new(self.0.get_read().as_fd(), PollFlags::POLLIN)], timeout.map(Into::into), None);
        true
    }
}
