//! The backend for a steady or flapping fault that this process has committed.

use std::borrow::Cow;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Error, Result, bail};
use jiff::Timestamp;

use super::backend::Backend;
use super::commit_report::{CommitResult, Injected, InjectedPart};
use super::lease::Lease;
use super::state::HealedFault;
use crate::error::{ErrorReport, Usage};
use crate::fault::{FlapSchedule, Lifetime, Name, Note};
use crate::inject::commit::commit;
use crate::inject::commit::local_fault::{LocalFault, LocalPart, Removal};
use crate::inject::commit::takeover::has_successor;
use crate::inject::evidence::escape::{FaultView, LeakChecks, Stage, restarted_containers};
use crate::inject::evidence::shared::SharedReadings;
use crate::inject::evidence::verdict::{EarlyEnd, FaultEvidence};
use crate::inject::flap::{FlapEvent, FlapReport, FlapRunner, Flapping};
use crate::inject::preflight::Approved;
use crate::inject::read::counters::BothHits;
use crate::linux::thread::lock;

pub(crate) struct LocalBackend {
    mode: Mode,
    lease: Mutex<Option<Lease>>,
}

enum Mode {
    Steady(LocalFault),
    Flapping(FlapRunner),
}

impl LocalBackend {
    /// A flap must be planned with its own [`Sockets`](crate::inject::Sockets) and with
    /// [`apply_flap`](crate::inject::apply_flap). It stays inactive until [`Backend::start_flapping`].
    pub(crate) fn commit(approved: Approved, flap: Option<FlapSchedule>) -> Result<Self> {
        let Some(schedule) = flap else { return commit(approved).map(Self::steady) };
        let runner = FlapRunner::new(Flapping::commit(approved)?, schedule);
        Ok(Self { mode: Mode::Flapping(runner), lease: Mutex::new(None) })
    }

    pub(crate) fn steady(fault: LocalFault) -> Self {
        let lease = fault.lease_end().map(|end| Lease::new(Instant::now(), end));
        Self { mode: Mode::Steady(fault), lease: Mutex::new(lease) }
    }

    /// What was planned and committed.
    pub(crate) fn fault(&self) -> &LocalFault {
        match &self.mode {
            Mode::Steady(fault) => fault,
            Mode::Flapping(runner) => runner.fault(),
        }
    }

    pub(crate) fn is_flapping(&self) -> bool {
        matches!(self.mode, Mode::Flapping(_))
    }

    /// Whether the fault is steady, its rules are undamaged and its lease has time left.
    pub(super) fn is_certainly_active(&self) -> bool {
        let Mode::Steady(fault) = &self.mode else { return false };
        !self.has_ended() && fault.active_parts().all(LocalPart::is_certainly_active)
    }

    /// The sum over all namespaces. Fails if the fault is gone from any of them.
    pub(crate) fn hits(&self) -> Result<BothHits> {
        match &self.mode {
            Mode::Steady(fault) => fault.hits(),
            Mode::Flapping(runner) => runner.hits(),
        }
    }

    /// Sets the remaining lease.
    pub(crate) fn renew(&self, lease: Duration) -> Result<()> {
        self.fail_on(&self.restarts())?;
        let Mode::Steady(fault) = &self.mode else {
            bail!(Usage("a flapping fault follows its schedule and cannot be renewed".into()));
        };
        let start = Instant::now();
        fault.renew(lease)?;
        *lock(&self.lease) = Some(Lease::new(start, start + lease));
        Ok(())
    }

    /// The containers and pods that have restarted without the fault.
    pub(crate) fn restarts(&self) -> Vec<EarlyEnd> {
        restarted_containers(&self.view())
    }

    /// Turns `early_ends` into an error that names the fault. Succeeds if there are none.
    pub(crate) fn fail_on(&self, early_ends: &[EarlyEnd]) -> Result<()> {
        if let Some(name) = self.fault().name()
            && !early_ends.is_empty()
        {
            let reasons: Vec<_> = early_ends.iter().map(ToString::to_string).collect();
            bail!("{name} ended early: {}", reasons.join("; "));
        }
        Ok(())
    }

    /// Reads the lease from the kernel, and reports if it has ended too soon.
    fn check_lease(&self) -> Option<EarlyEnd> {
        let mut lease = lock(&self.lease);
        let lease = lease.as_mut()?;
        let left = self.fault().lease_left().ok().flatten();
        lease.update(Instant::now(), left);
        if lease.was_cut_short { Some(EarlyEnd::cut_short()) } else { None }
    }

    /// After the end of a lease, the kernel shows neither that it was cut short nor what leaked before. Both checks keep
    /// their findings for the next reading.
    fn check_before_lease_ends(&self) {
        self.check_lease();
        self.fault().find_leak(&SharedReadings::default());
    }

    fn has_finished_flapping(&self) -> bool {
        matches!(&self.mode, Mode::Flapping(runner) if runner.has_finished())
    }
}

impl Backend for LocalBackend {
    fn injected(&self) -> Injected<'_> {
        let fault = self.fault();
        Injected {
            parts: fault.parts.iter().map(describe_part).collect(),
            partition: None,
            spread_ms: Some(fault.spread.as_secs_f64() * 1e3),
            committed: fault.last_commit.and_then(|at| Timestamp::now().checked_sub(at.elapsed()).ok()),
            hosts: Vec::new(),
        }
    }

    fn notes(&self) -> Vec<Note> {
        self.fault().notes()
    }

    fn read(&self) -> Result<FaultEvidence> {
        let mut evidence = match &self.mode {
            Mode::Steady(fault) => fault.evidence(fault.packets()?)?,
            Mode::Flapping(runner) => runner.evidence()?,
        };
        evidence.early_ends.extend(self.check_lease());
        Ok(evidence)
    }

    fn read_in_pass(&self, shared: &SharedReadings) -> Result<FaultEvidence> {
        let Mode::Steady(fault) = &self.mode else { return self.read() };
        let mut evidence = fault.evidence_in_pass(shared)?;
        evidence.early_ends.extend(self.check_lease());
        Ok(evidence)
    }

    fn remove(&mut self) -> HealedFault {
        let cut_short = self.check_lease();
        let mut healed = match &mut self.mode {
            Mode::Steady(fault) => describe_removal(fault.heal(), None),
            Mode::Flapping(runner) => match runner.stop() {
                Ok(ending) => describe_removal(ending.removal, ending.report),
                Err(error) => HealedFault::failed(&error),
            },
        };
        healed.evidence.early_ends.extend(cut_short);

        healed.notes.extend(self.fault().slow_link_notes());
        if let Some(report) = &healed.flap {
            healed.notes.extend_from_slice(&report.notes);
        }
        healed
    }

    fn roll_back(self: Box<Self>, cause: Error) -> Error {
        match self.mode {
            Mode::Steady(fault) => fault.roll_back(cause),
            Mode::Flapping(runner) => runner.roll_back(cause),
        }
    }

    fn has_ended(&self) -> bool {
        self.has_finished_flapping() || self.fault().active_parts().next().is_none()
    }

    fn view(&self) -> FaultView<'_> {
        self.fault().view()
    }

    fn start_flapping(&mut self, listener: Box<dyn Fn(FlapEvent) + Send>) -> Result<()> {
        let Mode::Flapping(runner) = &mut self.mode else { return Ok(()) };
        runner.start(listener)?;
        runner.check()
    }

    fn yield_to(&mut self, newer: &Injected) -> FaultEvidence {
        let mut evidence = FaultEvidence::default();
        // A flap has its own sockets, so its holder cannot replace it.
        let Mode::Steady(fault) = &mut self.mode else { return evidence };
        fault.parts.retain(|part| {
            let plan = &part.plan;
            let Some(packets) = newer.final_count_of(&plan.fault.name, || plan.place.ns.global_id().ok()) else {
                return true;
            };
            let packets = Some(packets + part.forged_closes());
            evidence.add(FaultEvidence { packets, dropped: part.dropped(), ..FaultEvidence::default() });
            // The other stages have run before the commit, but lookups need final counters.
            evidence.early_ends.extend(FaultView::of_plans([plan]).detect(&[Stage::Lookups]).early_ends);
            false
        });
        evidence
    }

    fn has_run_out(&self) -> bool {
        if self.next_check().is_some_and(|due| due <= Instant::now()) {
            self.check_before_lease_ends();
        }
        let has_expired = lock(&self.lease).is_some_and(|lease| lease.end <= Instant::now());
        has_expired || self.has_finished_flapping()
    }

    fn next_check(&self) -> Option<Instant> {
        lock(&self.lease).map(Lease::next_check)
    }

    fn needs_watch(&self) -> bool {
        let mut parts = self.fault().active_parts();
        parts
            .any(|part| part.plan.place.origin.can_restart() || part.leaks.is_started() || part.witnesses.has_clients())
    }

    fn watch(&self, shared: &SharedReadings) -> Vec<EarlyEnd> {
        for part in self.fault().active_parts() {
            part.witnesses.watch();
        }
        self.fault().detect_with_leaks(Stage::Watch, shared)
    }

    fn has_successor(&self) -> bool {
        self.fault().active_parts().any(|part| has_successor(&part.plan).unwrap_or(false))
    }

    fn is_held_locally(&self) -> bool {
        let fault = self.fault();
        let has_no_lease = fault.active_parts().any(|part| part.plan.fault.lifetime == Lifetime::Held);
        has_no_lease || fault.needs_holder() || self.is_flapping()
    }

    // These two avoid the system calls of `injected`, because a session calls them for every commit.

    fn has_name(&self, name: &Name) -> bool {
        self.fault().active_parts().any(|part| part.plan.fault.name == *name)
    }

    fn replaced_names(&self) -> Vec<Name> {
        self.fault().parts.iter().flat_map(|part| &part.replaced).map(|old| old.name.clone()).collect()
    }
}

fn describe_part(part: &LocalPart) -> InjectedPart<'_> {
    InjectedPart {
        place: part.plan.place.label.clone(),
        namespace: part.plan.place.ns.global_id().ok(),
        fault: Cow::Borrowed(&part.plan.fault),
        has_rules: part.plan.has_rules(),
        commit: Some(CommitResult { took: part.took, closed: part.closed.clone(), replaced: part.replaced_counts() }),
    }
}

fn describe_removal(removal: Removal, flap: Option<FlapReport>) -> HealedFault {
    let errors = removal.errors.iter().map(ErrorReport::from).collect();
    HealedFault { evidence: removal.evidence, notes: Vec::new(), flap, errors }
}
