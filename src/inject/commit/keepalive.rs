//! Renews the lease that stands in for an owner table on kernels before Linux 5.12.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::error::LeaseLapsed;
use crate::fault::Name;
use crate::inject::fault_plan::FaultPlan;
use crate::inject::read::survey::elements;
use crate::inject::read::tables::Tables;
use crate::inject::transaction::retry_on_race;
use crate::linux::netlink::nft::Nft;
use crate::linux::thread::{lock, start};
use crate::nft::encode::Builder;
use crate::nft::{Family, GATE_SET, HOLD_LEASE, renewed};

const RENEW_INTERVAL: Duration = Duration::from_millis(500);
/// The kernel starts a lease before its commit returns, and counts in jiffies. So a lease can expire this much earlier.
const EXPIRY_MARGIN: Duration = Duration::from_millis(200);

/// Keeps one namespace's part of a held fault active until this is dropped.
pub(in crate::inject) struct Keepalive {
    lease: Arc<Mutex<Lease>>,
    _stop: mpsc::Sender<()>,
}

struct Lease {
    /// The holder's socket must close as soon as the fault is dropped, so the renewals have their own.
    nft: Nft,
    name: Name,
    since: String,
    /// The last renewal. `None` while a flapping fault is inactive.
    renewed: Option<Instant>,
    has_lapsed: bool,
    was_cut_short: bool,
}

impl Lease {
    fn update(&mut self, renewed: Option<Instant>) {
        self.has_lapsed |= self.is_overdue();
        self.renewed = renewed;
    }

    fn is_overdue(&self) -> bool {
        self.renewed.is_some_and(|renewed| renewed.elapsed() > HOLD_LEASE)
    }

    /// Records if a gate has expired or been emptied. Call this before any change of the gates, which would hide it.
    ///
    /// Returns the families of the tables to renew: none if the fault is inactive or gone, which its holder reports.
    fn inspect(&mut self) -> Result<Vec<Family>> {
        let Some(renewed) = self.renewed else { return Ok(Vec::new()) };
        let found = Tables::named(&self.nft, &self.name)?.outline();
        // Another fault may take over the name at any time.
        let own = found.into_iter().find(|fault| fault.since() == Some(&self.since));
        let families = own.map_or_default(|fault| fault.families);
        for family in &families {
            let is_empty = elements(&self.nft, *family, &self.name.table(), GATE_SET)?.is_empty();
            let may_have_expired = renewed.elapsed() + EXPIRY_MARGIN > HOLD_LEASE;
            self.has_lapsed |= is_empty && may_have_expired;
            self.was_cut_short |= is_empty && !may_have_expired;
        }
        Ok(families)
    }

    /// Succeeds if the fault is gone, because a rollback may still restore it.
    fn renew(&mut self) -> Result<()> {
        let now = Instant::now();
        retry_on_race(RENEW_INTERVAL, || {
            let mut batch = Builder::new(0);
            batch.only_in(self.nft.generation()?);
            let families = self.inspect()?;
            for family in &families {
                batch.renew(*family, &self.name.table(), &renewed(HOLD_LEASE));
            }
            if families.is_empty() { Ok(()) } else { self.nft.commit(&batch.finalize()) }
        })?;
        self.update(Some(now));
        Ok(())
    }
}

impl Keepalive {
    /// `active_since` is the time of the commit, or `None` if the fault was committed inactive.
    pub(in crate::inject) fn start(plan: &FaultPlan, active_since: Option<Instant>) -> Result<Self> {
        let lease = Arc::new(Mutex::new(Lease {
            nft: Nft::open(&plan.place.ns)?,
            name: plan.fault.name.clone(),
            since: plan.fault.since.clone(),
            renewed: active_since,
            has_lapsed: false,
            was_cut_short: false,
        }));
        let (stop, stopped) = mpsc::channel();
        let keepalive = Self { lease: Arc::clone(&lease), _stop: stop };
        start(move || {
            while stopped.recv_timeout(RENEW_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let mut lease = lock(&lease);
                if lease.renewed.is_some() {
                    // Failures are retried at the next interval, and reported if the lease lapses.
                    let _ = lease.renew();
                }
            }
        })?;
        Ok(keepalive)
    }

    /// Runs `commit`, which activates or deactivates the fault, while no renewal is in progress.
    pub(in crate::inject) fn switch(&self, active: bool, commit: impl FnOnce() -> Result<()>) -> Result<()> {
        let mut lease = lock(&self.lease);
        let now = Instant::now();
        lease.inspect()?;
        commit()?;
        let active_since = active.then_some(now);
        lease.update(active_since);
        Ok(())
    }

    /// Whether another process has ever ended the lease while the fault should have been active.
    pub(in crate::inject) fn was_cut_short(&self) -> Result<bool> {
        let mut lease = lock(&self.lease);
        lease.inspect().map(|_| lease.was_cut_short)
    }

    /// Fails if the lease has ever expired, because traffic has then passed that the test assumes was blocked.
    pub(in crate::inject) fn check(&self) -> Result<()> {
        let lease = lock(&self.lease);
        let seconds = HOLD_LEASE.as_secs();
        ensure!(
            !lease.has_lapsed && !lease.is_overdue(),
            LeaseLapsed(format!(
                "its lease expired because this process stalled for {seconds} s; on this kernel, prefer --for"
            ))
        );
        Ok(())
    }
}
