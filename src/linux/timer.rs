//! Waits for absolute times of `CLOCK_MONOTONIC`.

use std::io::{PipeReader, PipeWriter, pipe};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use anyhow::{Context, Result};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::time::TimeSpec;
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use nix::time::{ClockId as Clock, clock_gettime};

/// The time of `CLOCK_MONOTONIC`.
///
/// # Errors
/// When the kernel has no such clock.
pub fn now() -> Result<Duration> {
    Ok(clock_gettime(Clock::CLOCK_MONOTONIC).context("cannot read the monotonic clock")?.into())
}

/// Waits for absolute times, so that delays do not accumulate. Unlike a sleep, a timerfd has no timer slack.
#[derive(Debug)]
pub struct Timer {
    timer: TimerFd,
    stopped: PipeReader,
}

/// Stops a [`Timer`] when dropped.
#[derive(Debug)]
pub struct Stop(#[expect(dead_code, reason = "the reader sees it closed")] PipeWriter);

impl Timer {
    /// Creates a timer and the handle that stops it.
    ///
    /// # Errors
    /// Fails at the limit of open files.
    pub fn new() -> Result<(Self, Stop)> {
        let timer = TimerFd::new(ClockId::CLOCK_MONOTONIC, TimerFlags::TFD_CLOEXEC).context("cannot create a timer")?;
        let (stopped, stop) = pipe().context("cannot create a pipe")?;
        Ok((Self { timer, stopped }, Stop(stop)))
    }

    /// Waits until `at`, or returns at once if that has passed. Returns false if the timer was stopped.
    ///
    /// # Errors
    /// When the kernel refuses the timer.
    pub fn wait_until(&self, at: Duration) -> Result<bool> {
        self.wait_until_readable(at, None)
    }

    /// Like [`wait_until`](Self::wait_until), but also returns as soon as `input` is readable.
    ///
    /// # Errors
    /// Fails if the kernel refuses the timer.
    pub fn wait_until_readable(&self, at: Duration, input: Option<BorrowedFd>) -> Result<bool> {
        // Zero would disarm it.
        let at = Expiration::OneShot(TimeSpec::from_duration(at.max(Duration::from_nanos(1))));
        self.timer.set(at, TimerSetTimeFlags::TFD_TIMER_ABSTIME).context("cannot set a timer")?;
        let wants = |fd| PollFd::new(fd, PollFlags::POLLIN);
        let mut fds: Vec<_> = [self.stopped.as_fd(), self.timer.as_fd()].into_iter().chain(input).map(wants).collect();
        loop {
            match poll(&mut fds, PollTimeout::NONE) {
                Err(Errno::EINTR) => {}
                polled => {
                    polled.context("cannot wait for a timer")?;
                    return Ok(fds[0].any() != Some(true));
                }
            }
        }
    }
}

/// Waits until a wall-clock time, even if the clock is set meanwhile. Returns at once if the time has passed.
///
/// # Errors
/// When the kernel refuses the timer.
pub fn wait_for_wall_clock(since_1970: Duration) -> Result<()> {
    let timer = TimerFd::new(ClockId::CLOCK_REALTIME, TimerFlags::TFD_CLOEXEC).context("cannot create a timer")?;
    let at = Expiration::OneShot(TimeSpec::from_duration(since_1970));
    timer.set(at, TimerSetTimeFlags::TFD_TIMER_ABSTIME).context("cannot set a timer")?;
    timer.wait().context("cannot wait for a timer")
}

/// Whether the wall clock is synchronized (NTP, PTP), as the kernel knows it (`adjtimex(2)`).
pub fn is_synchronized() -> bool {
    // SAFETY: an all-zero `timex` is valid and only queries the clock, and the kernel writes only within it.
    #[expect(unsafe_code, reason = "the call has no safe wrapper")]
    let state = unsafe { libc::adjtimex(&mut std::mem::zeroed()) };
    state != libc::TIME_ERROR
}
