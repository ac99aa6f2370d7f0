//! Holds a steady or flapping fault on this host, and collects the evidence for its [`FaultEvidence`].

pub(super) mod commit_report;

use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Error, Result, bail};
use serde::{Deserialize, Serialize};

use super::commit::commit;
use super::commit::local_fault::{LocalFault, LocalPart};
use super::commit::takeover::has_successor;
use super::evidence::escape::{Departure, Member, lost_addresses, moved_hosts, restarted_processes};
use super::evidence::verdict::{Cause, EarlyEnd, FaultEvidence};
use super::flap::{FlapEvent, FlapReport, FlapRunner, Flapping};
use super::plan::preflight::Approved;
use super::read::counters::{BothHits, Packets};
use crate::error::{ErrorReport, Usage, all_of};
use crate::fault::{FlapSchedule, Lifetime};
use crate::linux::thread::{at_once, lock};

/// The kernel counts a lease in jiffies, so it may end slightly before or after the time that this process expects.
const LEASE_TOLERANCE: Duration = Duration::from_millis(50);

/// Dropping the handle leaves the fault to its lifetime.
pub(crate) struct Handle {
    fault: Mode,
    /// Whether a stopped container or pod counts as an early end, because it may run on another host by now.
    pub(crate) targets_can_move: bool,
    /// The namespaces whose addresses are checked at the end.
    pub(crate) members: Vec<Member>,
    lease: Mutex<Option<Lease>>,
    /// What is known about the parts that the holder has replaced.
    recorded: FaultEvidence,
    /// The outcome at the planned end of the lease or flap. What happens later does not count.
    at_planned_end: Option<FaultEvidence>,
    removal: Option<HealedFault>,
}

#[derive(Clone, Copy)]
struct Lease {
    end: Instant,
    /// Whether the kernel was asked shortly before the end. Afterwards, a lease that was cut short looks like any other.
    is_confirmed: bool,
    was_cut_short: bool,
}

impl Lease {
    fn until(end: Instant) -> Self {
        Self { end, is_confirmed: false, was_cut_short: false }
    }

    fn next_check(self) -> Instant {
        self.end.checked_sub(3 * LEASE_TOLERANCE).filter(|_| !self.is_confirmed).unwrap_or(self.end)
    }

    /// Compares the plan with the time that is `left` in the kernel.
    fn update(&mut self, left: Option<Duration>) {
        let now = Instant::now();
        self.is_confirmed |= self.next_check() <= now;
        match left {
            Some(Duration::ZERO) => self.was_cut_short |= now + LEASE_TOLERANCE < self.end,
            // Another process has renewed the fault.
            Some(left) if now + left > self.end + LEASE_TOLERANCE => *self = Self::until(now + left),
            Some(left) if self.end <= now => self.end = now + left,
            Some(_) | None => {}
        }
    }
}

enum Mode {
    Steady(LocalFault),
    Flapping(FlapRunner),
}

/// The result of healing a fault.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct HealedFault {
    pub(crate) evidence: FaultEvidence,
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
        let (lease, recorded) = (Mutex::new(lease_end.map(Lease::until)), FaultEvidence::default());
        Self {
            fault,
            targets_can_move: false,
            members: Vec::new(),
            lease,
            recorded,
            at_planned_end: None,
            removal: None,
        }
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

    /// Whether the fault is steady, its rules are undamaged and its lease has time left.
    pub(crate) fn is_certainly_active(&self) -> bool {
        let Mode::Steady(fault) = &self.fault else { return false };
        let has_rules = self.removal.is_none() && fault.active_parts().next().is_some();
        let has_time_left = || matches!(fault.lease_left(), Ok(Some(left)) if !left.is_zero());
        has_rules && fault.is_undamaged() && (lock(&self.lease).is_none() || has_time_left())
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

    /// The outcome so far. It does not cover the addresses of peers, which [`heal`](Self::heal) looks up again.
    pub(crate) fn evidence(&self) -> Result<FaultEvidence> {
        let mut evidence = match (
            self.at_planned_end.as_ref().or(self.removal.as_ref().map(|healed| &healed.evidence)),
            &self.fault,
        ) {
            (Some(evidence), _) => return Ok(evidence.clone()),
            (None, Mode::Steady(fault)) => fault.evidence(fault.packets()?)?,
            (None, Mode::Flapping(runner)) => runner.evidence()?,
        };
        evidence.early_ends.extend(self.check_lease().into_iter().chain(self.restarts().0));
        evidence.add(self.recorded.clone());
        Ok(evidence)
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
        *lock(&self.lease) = Some(Lease::until(start + lease));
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
            let Some(packets) = final_count(part) else { return true };
            let early_ends = moved_hosts(&part.plan).into_iter().collect();
            self.recorded.add(FaultEvidence {
                packets: Some(packets),
                early_ends,
                dropped: part.dropped(),
                contacted: None,
            });
            false
        });
    }

    /// Whether another process is waiting to replace the fault.
    pub(crate) fn has_successor(&self) -> bool {
        self.local().active_parts().any(|part| has_successor(&part.plan).unwrap_or(false))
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
            restarts.extend(lost_addresses(plan).into_iter().chain(restarted_processes(plan)));
        }
        (restarts, notes)
    }

    /// The lookups run concurrently, because each may have to time out.
    fn moved_peers(&self) -> impl Iterator<Item = EarlyEnd> {
        let plans = self.local().active_parts().map(|part| &part.plan).filter(|plan| !plan.host_names.is_empty());
        let hosts = at_once(plans.map(|plan| || Ok(moved_hosts(plan))).collect()).into_iter().flatten().flatten();
        hosts.chain(self.members.iter().filter_map(Member::find_move))
    }

    /// When [`check_planned_end`](Self::check_planned_end) is next due for a lease.
    pub(crate) fn next_check(&self) -> Option<Instant> {
        lock(&self.lease).filter(|_| self.at_planned_end.is_none() && self.removal.is_none()).map(Lease::next_check)
    }

    /// Whether the lease or flap has reached its planned end.
    pub(crate) fn has_run_out(&self) -> bool {
        let has_expired = lock(&self.lease).is_some_and(|lease| lease.end <= Instant::now());
        has_expired || matches!(&self.fault, Mode::Flapping(runner) if runner.has_finished())
    }

    /// Reads the lease from the kernel, and reports if it has ended too soon.
    fn check_lease(&self) -> Option<EarlyEnd> {
        let mut lease = lock(&self.lease);
        let lease = lease.as_mut()?;
        lease.update(self.local().lease_left().ok().flatten());
        lease.was_cut_short.then(EarlyEnd::cut_short)
    }

    /// Takes the final evidence if the lease or flap has just ended, because any process may delete expired tables.
    /// Returns whether it has ended. Cheap enough to poll.
    pub(crate) fn check_planned_end(&mut self) -> bool {
        if self.next_check().is_some_and(|due| due <= Instant::now()) {
            self.check_lease();
        }
        if self.at_planned_end.is_none() && self.removal.is_none() && self.has_run_out() {
            let mut evidence = self.evidence().unwrap_or_else(|error| FaultEvidence::unverified(&error));
            evidence.early_ends.extend(self.moved_peers());
            self.at_planned_end = Some(evidence);
        }
        self.at_planned_end.is_some()
    }

    /// Reads the rules back and removes them. [`heal`](Self::heal) adds the evidence that takes longer to get.
    pub(crate) fn remove_rules(&mut self) -> &HealedFault {
        let healed = self.removal.take().unwrap_or_else(|| {
            let expiry = self.check_lease();
            let mut healed = match &mut self.fault {
                Mode::Steady(fault) => fault.heal().into(),
                Mode::Flapping(runner) => match runner.stop() {
                    Ok((flap, ending)) => HealedFault { flap, ..ending.into() },
                    Err(error) => (FaultEvidence::default(), vec![error]).into(),
                },
            };
            healed.evidence.early_ends.extend(expiry);
            healed
        });
        self.removal.insert(healed)
    }

    pub(crate) fn heal(&mut self) -> HealedFault {
        let mut healed = self.remove_rules().clone();
        healed.evidence.add(self.recorded.clone());
        if let Some(earlier) = self.at_planned_end.clone() {
            // The kernel may have counted a few more packets, and the tables may have been deleted since.
            let counts = [earlier.packets, healed.evidence.packets].into_iter().flatten();
            healed.evidence.packets = counts.max_by_key(|packets| packets.total());
            (healed.evidence.early_ends, healed.evidence.contacted) = (earlier.early_ends, earlier.contacted);
        } else {
            let (restarts, notes) = self.restarts();
            healed.evidence.early_ends.extend(restarts.into_iter().chain(self.moved_peers()));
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

impl From<(FaultEvidence, Vec<Error>)> for HealedFault {
    fn from((evidence, errors): (FaultEvidence, Vec<Error>)) -> Self {
        Self { evidence, errors: errors.iter().map(ErrorReport::from).collect(), ..Self::default() }
    }
}
