//! The user-space half of a `slow` fault: a TAP device, a queue, and the thread that forwards packets through them.
//!
//! `nft::compile::slow` has the rules, and [`DelayLine`] what both halves share.
//!
//! Options other than the delay and its jitter handle packets one by one, which lowers the throughput, and `--seed`
//! does not determine their choices. Replacing the fault releases the queue early, may lose its loopback packets and
//! cannot be rolled back.

mod dropped;
mod forward;
mod frame;
mod links;
mod queue;

use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use anyhow::{Context, Result, bail};

pub(crate) use self::dropped::Dropped;
use self::forward::{Forwarder, Status};
pub(super) use self::links::{late_devices, read as read_links};
use crate::error::LeaseLapsed;
use crate::fault::{DelayLine, Shape};
use crate::linux::net::tap::Tap;
use crate::linux::netlink::route::RouteSocket;
use crate::linux::netns::NetNs;
use crate::linux::thread::{lock, start};
use crate::linux::timer::{self, Stop, Timer};

/// A delay line that is ready for packets. Dropping it releases them and removes the device.
pub(crate) struct RunningLine {
    thread: Mutex<Option<(Stop, JoinHandle<()>)>>,
    status: Arc<Mutex<Status>>,
    /// Keeps the line number reserved after the thread has stopped, while the rules may still exist.
    _tap: Arc<Tap>,
}

impl RunningLine {
    /// Creates the TAP device and records it in `line`. No traffic is affected until the rules are committed.
    pub(crate) fn start(ns: &NetNs, line: &mut DelayLine, shape: Shape) -> Result<Self> {
        let tap = Arc::new(Tap::open(ns, DelayLine::DEVICE_PREFIX, !shape.is_per_packet())?);
        line.number = DelayLine::number_in(&tap.name).context("a namespace can have at most 255 slow faults")?;
        line.tap = Some(tap.index);
        let routes = RouteSocket::open(ns)?;
        for (link, diversion) in line.diversions(true, false) {
            // The last bit of a mark is the direction, which does not matter here.
            routes.redirect_to_ingress(tap.index, (!1, line.mark(diversion) | DelayLine::DUE), link.device.index)?;
        }
        let status = Arc::new(Mutex::new(Status::default()));
        let forwarder = Forwarder::new(Arc::clone(&tap), line.clone(), shape, Arc::clone(&status));
        let (timer, stop) = Timer::new()?;
        let thread = start(move || forwarder.run(&timer))?;
        Ok(Self { thread: Mutex::new(Some((stop, thread))), status, _tap: tap })
    }

    /// Sends the queued packets at once and stops diverting new ones. Call this before deleting the rules, which the
    /// released packets still need.
    pub(super) fn release(&self) {
        if let Some((stop, thread)) = lock(&self.thread).take() {
            drop(stop);
            if thread.join().is_err() {
                lock(&self.status).failure = Some("the forwarding thread panicked".into());
            }
        }
    }

    pub(super) fn dropped(&self) -> Dropped {
        lock(&self.status).dropped
    }

    /// Fails if the lease has ever expired, because traffic has then passed that the test assumes was slow.
    pub(super) fn check(&self) -> Result<()> {
        let mut status = lock(&self.status);
        status.check_lease(timer::now()?);
        match &status.failure {
            Some(failure) => bail!(LeaseLapsed(failure.clone())),
            None => Ok(()),
        }
    }
}

impl Drop for RunningLine {
    fn drop(&mut self) {
        self.release();
    }
}
