//! Renews the lease that stands in for an owner table on kernels before Linux 5.12.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::error::LeaseLapsed;
use crate::fault::Name;
use crate::inject::plan::FaultPlan;
use crate::inject::read::tables::Tables;
use crate::inject::transaction::retry_on_race;
use crate::linux::netlink::nft::Nft;
use crate::linux::thread::{lock, start};
use crate::nft::encode::Builder;
use crate::nft::{HOLD_LEASE, renewed};

const RENEW_INTERVAL: Duration = Duration::from_millis(500);

/// Keeps one namespace's part of a held fault active until this is dropped.
pub(in crate::inject) struct Keepalive {
    lease: Arc<Mutex<Lease>>,
    _stop: mpsc::Sender<()>,
}

#[derive(Default)]
struct Lease {
    /// The last renewal. `None` while a flapping fault is inactive.
    renewed: Option<Instant>,
    has_lapsed: bool,
}

impl Lease {
    fn update(&mut self, renewed: Option<Instant>) {
        self.has_lapsed |= self.is_overdue();
        self.renewed = renewed;
    }

    fn is_overdue(&self) -> bool {
        self.renewed.is_some_and(|renewed| renewed.elapsed() > HOLD_LEASE)
    }
}

impl Keepalive {
    /// `active_since` is the time of the commit, or `None` if the fault was committed inactive.
    pub(in crate::inject) fn start(plan: &FaultPlan, active_since: Option<Instant>) -> Result<Self> {
        // The holder's socket must close as soon as the fault is dropped, so the thread has its own.
        let nft = Nft::open(&plan.place.ns)?;
        let (name, since) = (plan.fault.name.clone(), plan.fault.since.clone());
        let lease = Arc::new(Mutex::new(Lease { renewed: active_since, has_lapsed: false }));
        let (stop, stopped) = mpsc::channel();
        let keepalive = Self { lease: Arc::clone(&lease), _stop: stop };
        start(move || {
            while stopped.recv_timeout(RENEW_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let (mut lease, now) = (lock(&lease), Instant::now());
                // Failures are retried at the next interval, and reported if the lease lapses.
                if lease.renewed.is_some() && renew(&nft, &name, &since).is_ok() {
                    lease.update(Some(now));
                }
            }
        })?;
        Ok(keepalive)
    }

    /// Runs `commit`, which activates or deactivates the fault, while no renewal is in progress.
    pub(in crate::inject) fn switch(&self, active: bool, commit: impl FnOnce() -> Result<()>) -> Result<()> {
        let (mut lease, now) = (lock(&self.lease), Instant::now());
        commit()?;
        lease.update(active.then_some(now));
        Ok(())
    }

    /// Fails if the lease has ever expired, because traffic has then passed that the test assumes was blocked.
    pub(in crate::inject) fn check(&self) -> Result<()> {
        let (lease, seconds) = (lock(&self.lease), HOLD_LEASE.as_secs());
        ensure!(
            !lease.has_lapsed && !lease.is_overdue(),
            LeaseLapsed(format!(
                "its lease expired because this process stalled for {seconds} s; on this kernel, prefer --for"
            ))
        );
        Ok(())
    }
}

/// Does nothing if the fault is gone, which its holder reports. A rollback may still restore it.
fn renew(nft: &Nft, name: &Name, since: &str) -> Result<()> {
    retry_on_race(RENEW_INTERVAL, || {
        let mut batch = Builder::new(0);
        // Another fault may take over the name at any time.
        batch.only_in(nft.generation()?);
        let found = Tables::named(nft, name)?.outline().into_iter().find(|fault| fault.since() == Some(since));
        let Some(fault) = found else { return Ok(()) };
        fault.families.iter().for_each(|family| batch.renew(*family, &name.table(), &renewed(HOLD_LEASE)));
        nft.commit(&batch.finalize())
    })
}
