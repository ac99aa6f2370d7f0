//! Takes the evidence of a restart, a leak or the end of a lease, which may be gone by the time the caller heals the
//! fault.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Instant;

use anyhow::Result;

use crate::inject::{FaultHandle, LocalBackend};
use crate::linux::thread::{lock, start};

/// A thread that ends when nothing is left to watch, or when this is dropped.
pub(super) struct Watcher {
    /// Locked only so that [`InjectedFault`](super::InjectedFault) is unwind safe.
    running: Mutex<Option<(Sender<()>, JoinHandle<()>)>>,
}

impl Watcher {
    /// `None` if there is nothing to watch.
    pub(super) fn start(fault: &Arc<Mutex<FaultHandle<LocalBackend>>>) -> Result<Option<Self>> {
        if lock(fault).next_check().is_none() {
            return Ok(None);
        }
        let fault = Arc::clone(fault);
        let (renewals, renewed) = channel();
        let thread = start(move || {
            let next_check = || lock(&fault).next_check();
            while let Some(due) = next_check()
                && renewed.recv_timeout(due.saturating_duration_since(Instant::now()))
                    != Err(RecvTimeoutError::Disconnected)
            {
                lock(&fault).check_if_due();
            }
        })?;
        Ok(Some(Self { running: Mutex::new(Some((renewals, thread))) }))
    }

    /// Call this after a renewal, which may have shortened the lease.
    pub(super) fn reschedule(&self) {
        if let Some((renewals, _)) = &*lock(&self.running) {
            let _ = renewals.send(());
        }
    }
}

impl Drop for Watcher {
    /// Waits for the thread, so that the fault's sockets are closed afterwards.
    fn drop(&mut self) {
        if let Some((renewals, thread)) = lock(&self.running).take() {
            drop(renewals);
            let _ = thread.join();
        }
    }
}
