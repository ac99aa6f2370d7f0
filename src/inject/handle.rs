//! Holds a steady or flapping fault on this host, and collects the evidence for its [`Outcome`].

use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Error, Result, bail};
use serde::{Deserialize, Serialize};

use super::commit::commit;
use super::commit::local_fault::{LocalFault, LocalPart};
use super::commit::takeover::has_successor;
use super::evidence::escape::{Departure, moved_hosts, restarted_processes};
use super::flap::{FlapEvent, FlapReport, FlapRunner, Flapping};
use super::outcome::{Cause, EarlyEnd, Outcome};
use super::plan::preflight::Approved;
use super::read::counters::{BothHits, Packets};
use crate::error::{ErrorReport, Usage, all_of};
use crate::fault::{FlapSchedule, Lifetime};
use crate::linux::thread::lock;

/// The kernel counts a lease in jiffies, so it may end slightly before or after the time that this process expects.
const LEASE_TOLERANCE: Duration = Duration::from_millis(50);

/// Dropping the handle leaves the fault to its lifetime.
pub(crate) struct Handle {
    fault: Mode,
    /// Whether a stopped container or pod counts as an early end, because it may run on another host by now.
    pub(crate) targets_can_move: bool,
    lease_end: Mutex<Option<Instant>>,
    /// The restarts seen so far, and the counts of the parts that the holder has replaced.
    recorded: Outcome,
    /// The outcome at the planned end of the lease or flap. What happens later does not count.
    at_planned_end: Option<Outcome>,
    removal: Option<HealedFault>,
}

enum Mode {
    Steady(LocalFault),
    Flapping(FlapRunner),
}

/// The result of healing a fault.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct HealedFault {
    pub(crate) outcome: Outcome,
    pub(crate) notes: Vec<String>,
    pub(crate) flap: Option<FlapReport>,
    /// Why the fault may still be active.
    pub(crate) errors: Vec<ErrorReport>,
}

impl HealedFault {
    /// Fails if the fault could not be healed.
    pub(crate) fn check(&self) -> Result<()> {
        all_of(self.errors.iter().cloned().map(Error::from).collect())
    }
}

impl Handle {
    /// A flap must be planned with its own [`Sockets`](super::Sockets) and with [`apply_flap`](super::apply_flap). It
    /// stays inactive until [`start_flapping`](Self::start_flapping).
    pub(crate) fn commit(approved: Approved, flap: Option<FlapSchedule>) -> Result<Self> {
        let Some(schedule) = flap else { return commit(approved).map(Self::steady) };
        Ok(Self::new(Mode::Flapping(FlapRunner::new(Flapping::commit(approved)?, schedule)), None))
    }

    pub(crate) fn steady(fault: LocalFault) -> Self {
        let lease_end = fault.lease_end();
        Self::new(Mode::Steady(fault), lease_end)
    }

    fn new(fault: Mode, lease_end: Option<Instant>) -> Self {
        let (lease_end, recorded) = (Mutex::new(lease_end), Outcome::default());
        Self { fault, targets_can_move: false, lease_end, recorded, at_planned_end: None, removal: None }
    }

    /// What was planned and committed.
    pub(crate) fn local(&self) -> &LocalFault {
        match &self.fault {
            Mode::Steady(fault) => fault,
            Mode::Flapping(runner) => runner.fault(),
        }
    }

    pub(crate) fn is_flapping(&self) -> bool {
        matches!(self.fault, Mode::Flapping(_))
    }

    /// Whether the fault ends with this process.
    pub(crate) fn is_held(&self) -> bool {
        let fault = self.local();
        let has_no_lease = fault.active_parts().any(|part| part.plan.fault.lifetime == Lifetime::Held);
        has_no_lease || fault.needs_holder() || self.is_flapping()
    }

    /// Starts the schedule of a flapping fault, and fails if its first transition does. Does nothing for other faults.
    pub(crate) fn start_flapping(&mut self, listener: impl Fn(FlapEvent) + Send + 'static) -> Result<()> {
        let Mode::Flapping(runner) = &mut self.fault else { return Ok(()) };
        runner.start(listener).and_then(|()| runner.check())
    }

    /// The sum over all namespaces. Fails if the fault is gone from any of them.
    pub(crate) fn hits(&self) -> Result<BothHits> {
        match &self.fault {
            Mode::Steady(fault) => fault.hits(),
            Mode::Flapping(runner) => runner.hits(),
        }
    }

    /// The outcome so far. It does not cover host names, which [`heal`](Self::heal) looks up again.
    pub(crate) fn outcome(&self) -> Result<Outcome> {
        let mut outcome = match (&self.at_planned_end, &self.fault) {
            (Some(outcome), _) => return Ok(outcome.clone()),
            (None, Mode::Steady(fault)) => fault.outcome(fault.packets()?)?,
            (None, Mode::Flapping(runner)) => runner.outcome()?,
        };
        outcome.early_ends.extend(self.early_expiry().into_iter().chain(self.restarts().0));
        outcome.add(self.recorded.clone());
        Ok(outcome)
    }

    /// The containers and pods that have restarted without the fault.
    pub(crate) fn restarted_containers(&self) -> Vec<EarlyEnd> {
        let targets = self.local().active_parts().map(|part| &part.plan.place);
        let departures = targets.filter(|target| target.origin.is_container()).filter_map(Departure::of);
        departures.filter_map(|one| if let Departure::Restarted(end) = one { Some(end) } else { None }).collect()
    }

    /// Sets the remaining lease.
    pub(crate) fn renew(&self, lease: Duration) -> Result<()> {
        self.fail_for(&self.restarted_containers())?;
        let Mode::Steady(fault) = &self.fault else {
            bail!(Usage("a flapping fault follows its schedule and cannot be renewed".into()));
        };
        let start = Instant::now();
        fault.renew(lease)?;
        *lock(&self.lease_end) = Some(start + lease);
        Ok(())
    }

    /// Turns early ends into an error.
    pub(crate) fn fail_for(&self, early_ends: &[EarlyEnd]) -> Result<()> {
        let reasons = early_ends.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ");
        let name = self.local().name().filter(|_| !early_ends.is_empty());
        name.map_or(Ok(()), |name| bail!("{name} ended early: {reasons}"))
    }

    /// Gives up the parts that a newer fault of the same holder has replaced. `final_count` returns their packets.
    pub(crate) fn drop_replaced_parts(&mut self, final_count: impl Fn(&LocalPart) -> Option<Packets>) {
        // A flap has its own sockets, so its holder cannot replace it.
        let Mode::Steady(fault) = &mut self.fault else { return };
        fault.parts.retain(|part| {
            let packets = final_count(part);
            self.recorded.add(Outcome { packets, dropped: packets.and(part.dropped()), ..Outcome::default() });
            packets.is_none()
        });
    }

    /// Whether another process is waiting to replace the fault.
    pub(crate) fn has_successor(&self) -> bool {
        self.local().active_parts().any(|part| has_successor(&part.plan).unwrap_or(false))
    }

    /// Remembers the restarts so far, because a target may have stopped again by the time the fault is healed.
    pub(crate) fn record_restarts(&mut self) {
        if !self.has_run_out() {
            self.recorded.early_ends.extend(self.restarts().0);
        }
    }

    /// Returns the restarts, and notes about containers that have only stopped.
    fn restarts(&self) -> (Vec<EarlyEnd>, Vec<String>) {
        let (mut restarts, mut notes) = (Vec::new(), Vec::new());
        for LocalPart { plan, .. } in self.local().active_parts() {
            match Departure::of(&plan.place) {
                Some(Departure::Restarted(end)) => restarts.push(end),
                Some(Departure::Stopped(text)) if self.targets_can_move => restarts.push(Cause::Restarted.with(text)),
                Some(Departure::Stopped(note)) => notes.push(note),
                None => {}
            }
            restarts.extend(restarted_processes(plan));
        }
        (restarts, notes)
    }

    fn moved_hosts(&self) -> impl Iterator<Item = EarlyEnd> {
        self.local().active_parts().flat_map(|part| moved_hosts(&part.plan))
    }

    /// When [`check_planned_end`](Self::check_planned_end) is due for a lease.
    pub(crate) fn lease_end(&self) -> Option<Instant> {
        lock(&self.lease_end).filter(|_| self.at_planned_end.is_none() && self.removal.is_none())
    }

    /// Whether the lease or flap has reached its planned end.
    pub(crate) fn has_run_out(&self) -> bool {
        let has_expired = lock(&self.lease_end).is_some_and(|end| end <= Instant::now());
        has_expired || matches!(&self.fault, Mode::Flapping(runner) if runner.has_finished())
    }

    fn early_expiry(&self) -> Option<EarlyEnd> {
        let (end, fault) = (self.lease_end()?, self.local());
        let has_expired = fault.lease_left().ok()??.is_zero();
        (has_expired && Instant::now() + LEASE_TOLERANCE < end).then(|| Cause::Expired.with("its lease was cut short"))
    }

    /// Takes the final evidence if the lease or flap has just ended, because any process may delete expired tables.
    /// Returns whether it has ended. Cheap enough to poll.
    pub(crate) fn check_planned_end(&mut self) -> bool {
        if self.at_planned_end.is_some() || self.removal.is_some() || !self.has_run_out() {
            return self.at_planned_end.is_some();
        }
        // Another process may have renewed the fault.
        if self.lease_end().is_some()
            && let Some(left) = self.local().lease_left().ok().flatten().filter(|left| *left > LEASE_TOLERANCE)
        {
            *lock(&self.lease_end) = Some(Instant::now() + left);
            return false;
        }
        let mut outcome = self.outcome().unwrap_or_default();
        outcome.early_ends.extend(self.moved_hosts());
        self.at_planned_end = Some(outcome);
        true
    }

    /// Reads the rules back and removes them. [`heal`](Self::heal) adds the evidence that takes longer to get.
    pub(crate) fn remove_rules(&mut self) {
        if self.removal.is_some() {
            return;
        }
        let expiry = self.early_expiry();
        let mut healed = match &mut self.fault {
            Mode::Steady(fault) => fault.heal().into(),
            Mode::Flapping(runner) => match runner.stop() {
                Ok((flap, ending)) => HealedFault { flap, ..ending.into() },
                Err(error) => HealedFault { errors: vec![ErrorReport::from(&error)], ..HealedFault::default() },
            },
        };
        healed.outcome.early_ends.extend(expiry);
        self.removal = Some(healed);
    }

    pub(crate) fn heal(&mut self) -> HealedFault {
        self.remove_rules();
        let mut healed = self.removal.clone().unwrap_or_default();
        healed.outcome.add(self.recorded.clone());
        if let Some(earlier) = self.at_planned_end.clone() {
            // The kernel may have counted a few more packets, and the tables may have been deleted since.
            let counts = [earlier.packets, healed.outcome.packets].into_iter().flatten();
            healed.outcome.packets = counts.max_by_key(|packets| packets.total());
            healed.outcome.early_ends = earlier.early_ends;
        } else {
            let (restarts, notes) = self.restarts();
            healed.outcome.early_ends.extend(restarts.into_iter().chain(self.moved_hosts()));
            healed.notes.extend(notes);
        }
        healed.notes.extend(self.local().slow_link_notes());
        healed.notes.extend(healed.flap.iter().flat_map(|report| report.notes.clone()));
        healed
    }

    /// Undoes a commit that could not be reported or completed. Returns `cause` with the result added.
    pub(crate) fn roll_back(self, cause: Error) -> Error {
        match self.fault {
            Mode::Steady(fault) => fault.roll_back(cause),
            Mode::Flapping(runner) => runner.roll_back(cause),
        }
    }
}

impl From<(Outcome, Vec<Error>)> for HealedFault {
    fn from((outcome, errors): (Outcome, Vec<Error>)) -> Self {
        Self { outcome, errors: errors.iter().map(ErrorReport::from).collect(), ..Self::default() }
    }
}
