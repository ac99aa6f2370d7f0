//! The thread that moves packets from the TAP device through the queue and back to their devices.

use std::io;
use std::os::fd::AsFd;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result};
use fastrand::Rng;

use super::dropped::Dropped;
use super::frame::{ETHERNET_HEADER, Frame, IPV4, IPV6};
use super::queue::Queue;
use crate::fault::{DelayLine, Shape};
use crate::linux::net::tap::{MAX_FRAME, OFFLOAD_HEADER, Tap};
use crate::linux::thread::{lock, try_realtime_priority};
use crate::linux::timer::{self, Timer};

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
/// Limits the packets that are received or sent in a row, so that neither side starves.
const BATCH: usize = 32;
/// When healing, how long a device may take to accept the whole queue. It must be shorter than the lease.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_micros(200);
/// When healing, how long to keep the order of packets that still arrive.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(100);
/// Lets other CPUs finish diverting the packets that they matched before the lease ended.
const SETTLE_TIME: Duration = Duration::from_millis(2);

/// What the thread reports to the holder of the fault.
#[derive(Default)]
pub(super) struct Status {
    pub(super) dropped: Dropped,
    /// Why the line has not been active the whole time.
    pub(super) failure: Option<String>,
    /// The last heartbeat, while the thread runs.
    renewed: Option<Duration>,
}

impl Status {
    pub(super) fn check_lease(&mut self, now: Duration) {
        if self.renewed.is_some_and(|renewed| now > renewed + DelayLine::LEASE) {
            let seconds = DelayLine::LEASE.as_secs();
            self.failure = Some(format!("traffic bypassed the slow link because this process stalled for {seconds} s"));
        }
    }
}

pub(super) struct Forwarder {
    tap: Arc<Tap>,
    line: DelayLine,
    queue: Queue,
    buffer: Vec<u8>,
    /// Until this time, sending waits for a full device instead of dropping the packet.
    retry_until: Duration,
    status: Arc<Mutex<Status>>,
}

impl Forwarder {
    pub(super) fn new(tap: Arc<Tap>, line: DelayLine, shape: Shape, status: Arc<Mutex<Status>>) -> Self {
        Self {
            tap,
            line,
            queue: Queue::new(shape, Rng::new()),
            buffer: vec![0; MAX_FRAME],
            retry_until: Duration::ZERO,
            status,
        }
    }

    /// Forwards packets until the timer is stopped, then releases the queue.
    pub(super) fn run(mut self, timer: &Timer) {
        try_realtime_priority();
        let result = self.forward(timer).and(self.release());
        self.queue.dropped.overflow += self.tap.take_overflows();
        let mut status = lock(&self.status);
        status.check_lease(timer::now().unwrap_or_default());
        status.dropped = self.queue.dropped;
        status.renewed = None;
        if let Err(error) = result {
            status.failure = Some(format!("{error:#}"));
        }
    }

    fn forward(&mut self, timer: &Timer) -> Result<()> {
        let mut next_heartbeat = Duration::ZERO;
        loop {
            let now = timer::now()?;
            if now >= next_heartbeat {
                self.heartbeat(now);
                next_heartbeat = now + HEARTBEAT_INTERVAL;
            }
            self.send_due(now, BATCH);
            self.receive()?;
            lock(&self.status).dropped = self.queue.dropped;
            let wake = self.queue.next_due().map_or(next_heartbeat, |due| due.min(next_heartbeat));
            if !timer.wait_until_readable(wake, Some(self.tap.as_fd()))? {
                return Ok(());
            }
        }
    }

    /// Empties the queue before it ends the lease, so that new packets do not overtake queued ones.
    fn release(&mut self) -> Result<()> {
        self.retry_until = timer::now()? + RELEASE_TIMEOUT;
        self.send_due(Duration::MAX, usize::MAX);
        let caught_up = self.pass_through(timer::now()? + CATCH_UP_TIMEOUT);
        self.send_control_frames(DelayLine::STOP);
        self.pass_through(Duration::MAX)?;
        std::thread::sleep(SETTLE_TIME);
        self.pass_through(Duration::MAX).and(caught_up)
    }

    /// Forwards packets without delay until none is waiting or the deadline has passed.
    fn pass_through(&mut self, deadline: Duration) -> Result<()> {
        while timer::now()? < deadline && self.receive()? > 0 {
            self.send_due(Duration::MAX, usize::MAX);
        }
        Ok(())
    }

    /// Queues a batch of captured frames, and returns how many there were.
    fn receive(&mut self) -> Result<usize> {
        for count in 0..BATCH {
            let captured = self.tap.receive(&mut self.buffer);
            let Some(captured) = captured.with_context(|| format!("cannot read from {}", self.tap.name))? else {
                return Ok(count);
            };
            // Other programs may send on any device.
            let Some(diversion) = self.line.diversion(captured.mark) else { continue };
            // The age is measured with the wall clock, which can jump.
            let arrived = timer::now()?.saturating_sub(captured.age.min(DelayLine::LEASE));
            let link = self.line.links[usize::from(diversion.link)].kind;
            match Frame::new(&self.buffer[..captured.len], diversion, link) {
                Some(frame) => self.queue.push(frame, arrived),
                None => self.queue.dropped.unsent += 1,
            }
        }
        Ok(BATCH)
    }

    fn send_due(&mut self, now: Duration, limit: usize) {
        for _ in 0..limit {
            let Some(frame) = self.queue.pop(now) else { return };
            if self.send(&frame).is_err() {
                self.queue.dropped.unsent += 1;
            }
        }
    }

    fn send(&self, Frame { diversion, ether_type, bytes, .. }: &Frame) -> Result<()> {
        // A tc filter on the TAP device redirects incoming packets to the ingress of their own device.
        let link = &self.line.links[usize::from(diversion.link)];
        let device = if diversion.is_incoming { self.tap.index } else { link.device.index };
        let is_full = |error: &io::Error| matches!(error.raw_os_error(), Some(libc::EAGAIN | libc::ENOBUFS));
        loop {
            match self.tap.send(bytes, device, *ether_type, self.line.mark(*diversion) | DelayLine::DUE) {
                Err(error) if is_full(&error) && timer::now()? < self.retry_until => std::thread::sleep(RETRY_DELAY),
                sent => return Ok(sent?),
            }
        }
    }

    fn heartbeat(&mut self, now: Duration) {
        self.send_control_frames(DelayLine::HEARTBEAT);
        self.queue.dropped.overflow += self.tap.take_overflows();
        let mut status = lock(&self.status);
        status.check_lease(now);
        status.renewed = Some(now);
    }

    /// The lease has one element per IP version.
    fn send_control_frames(&self, mark: u32) {
        for ether_type in [IPV4, IPV6] {
            // The TAP device drops the frame after the rules have seen it, which the kernel reports as an error.
            let _ = self.tap.send(&[0; OFFLOAD_HEADER + ETHERNET_HEADER], self.tap.index, ether_type, mark);
        }
    }
}
