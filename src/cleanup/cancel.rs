//! Cancels a scenario when a signal arrives.

use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use anyhow::{Result, bail};

use crate::linux::thread::{lock, start};

/// Interval between checks for cancellation.
const POLL: Duration = Duration::from_millis(5);

/// Whether a scenario has been cancelled. A second cancellation also stops waiting for the cleanup.
#[derive(Clone)]
pub(crate) struct CancelToken {
    requests: Arc<Requests>,
    /// The number of requests that cancels this token.
    needed: u8,
}

#[derive(Default)]
struct Requests {
    count: Mutex<u8>,
    changed: Condvar,
}

pub(crate) struct CancelOnDrop<'a>(&'a CancelToken);

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

impl CancelToken {
    pub(crate) fn new() -> Self {
        Self { requests: Arc::default(), needed: 1 }
    }

    /// Returns a token that is cancelled by the second request.
    pub(crate) fn second(&self) -> Self {
        Self { requests: Arc::clone(&self.requests), needed: 2 }
    }

    /// Requests cancellation.
    pub(crate) fn cancel(&self) {
        let mut count = lock(&self.requests.count);
        *count = count.saturating_add(1);
        self.requests.changed.notify_all();
    }

    /// Cancels when the result is dropped, so that a scoped thread also ends after a panic.
    pub(crate) fn cancel_on_drop(&self) -> CancelOnDrop<'_> {
        CancelOnDrop(self)
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        *lock(&self.requests.count) >= self.needed
    }

    /// Sleeps. Returns false if the token was cancelled meanwhile.
    pub(crate) fn sleep(&self, time: Duration) -> bool {
        let count = lock(&self.requests.count);
        drop(self.requests.changed.wait_timeout_while(count, time, |count| *count < self.needed));
        !self.is_cancelled()
    }

    /// Runs uninterruptible work on its own thread. On cancellation, this returns an error and abandons the thread.
    pub(crate) fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
        let (send, done) = channel();
        start(move || send.send(work()))?;
        loop {
            match done.recv_timeout(POLL) {
                Ok(done) => return Ok(done),
                Err(RecvTimeoutError::Disconnected) => bail!("a thread panicked"),
                Err(RecvTimeoutError::Timeout) if self.is_cancelled() => bail!("interrupted"),
                Err(RecvTimeoutError::Timeout) => {}
            }
        }
    }
}
