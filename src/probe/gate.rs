//! The start signal for the threads of a watch.

use std::io::PipeReader;
use std::os::fd::{AsFd, BorrowedFd};

use anyhow::{Context, Result};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::socket::wait;

/// Blocks the threads of the open connections until [`super::Watch::finish`]. A byte in the pipe opens the gate, and
/// EOF without a byte means that the watch was dropped. The byte is never read, so all threads see it.
pub(super) struct Gate(PipeReader);

impl Gate {
    /// Creates a gate that stays closed until the pipe is readable.
    pub(super) fn new(pipe: PipeReader) -> Self {
        Self(pipe)
    }

    /// Whether the gate has opened or the watch was dropped.
    pub(super) fn is_open(&self) -> Result<bool> {
        Ok(!self.flags()?.is_empty())
    }

    /// Waits for the gate. Returns false if the watch was dropped.
    pub(super) fn wait(&self) -> Result<bool> {
        wait(&mut [PollFd::new(self.as_fd(), PollFlags::POLLIN)], None)?;
        Ok(self.flags()?.contains(PollFlags::POLLIN))
    }

    fn flags(&self) -> Result<PollFlags> {
        let mut fds = [PollFd::new(self.as_fd(), PollFlags::POLLIN)];
        poll(&mut fds, PollTimeout::ZERO).context("cannot wait for the event")?;
        Ok(fds[0].revents().unwrap_or(PollFlags::empty()))
    }
}

impl AsFd for Gate {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
