//! The one handle for a committed fault, used by the command line, sessions, scenarios and the library.
//!
//! The handle decides when to read evidence and to run detectors. `state` decides what counts, and a [`Backend`] only
//! reads and removes. Rules are removed before any slow check, so that a fault ends on time.

pub(super) mod backend;
pub(super) mod commit_report;
mod lease;
pub(super) mod local;
pub(super) mod state;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::{Error, Result};

use self::backend::Backend;
use self::commit_report::Injected;
use self::local::LocalBackend;
use self::state::{Event, HealedFault, State};
use super::evidence::escape::{Findings, Nodes, PartitionNamespace, Stage};
use super::evidence::shared::SharedReadings;
use super::evidence::verdict::{Cause, EarlyEnd, FaultEvidence};
use super::flap::FlapEvent;
use crate::fault::{Note, Partition};

/// The backend runs [`Stage::Rules`] itself, because a flap removes its rules on its own thread.
const FINAL_STAGES: &[Stage] = &[Stage::Targets, Stage::Nodes, Stage::Lookups];

/// How often [`Stage::Watch`] runs. A test can restart a container and then remove it, or close a connection that has
/// leaked, which leaves no evidence for the final check.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);

/// Dropping the handle leaves the fault to its lifetime.
pub(crate) struct FaultHandle<B: Backend + ?Sized = dyn Backend> {
    backend: Box<B>,
    context: FaultContext,
    state: State,
    /// `None` if there is nothing to watch, or something was found.
    next_watch: Option<Instant>,
    /// The gaps among the notes of the injection.
    gaps: OnceLock<BTreeSet<String>>,
}

/// What was known about a fault when it was planned.
#[derive(Default)]
pub(crate) struct FaultContext {
    pub(crate) nodes: Option<Arc<dyn Nodes>>,
    pub(crate) partition: Option<Partition>,
    /// Nodes that the partition would include if they were running.
    pub(crate) left_out: Vec<String>,
    /// The namespaces of a partition without `nodes`.
    pub(crate) members: Vec<PartitionNamespace>,
    pub(crate) notes: Vec<Note>,
}

impl<B: Backend + ?Sized> FaultHandle<B> {
    pub(crate) fn new(backend: Box<B>, context: FaultContext) -> Self {
        let next_watch = if backend.needs_watch() { Some(Instant::now() + WATCH_INTERVAL) } else { None };
        Self { backend, context, state: State::default(), next_watch, gaps: OnceLock::new() }
    }

    pub(crate) fn backend(&self) -> &B {
        &self.backend
    }

    pub(crate) fn injected(&self) -> Injected<'_> {
        let injected = self.backend.injected();
        Injected { partition: self.context.partition.clone().or(injected.partition), ..injected }
    }

    pub(crate) fn notes(&self) -> Vec<Note> {
        let notes = [self.context.notes.clone(), self.backend.notes()].concat();
        self.gaps.get_or_init(|| Note::gaps(&notes));
        notes
    }

    fn gaps(&self) -> BTreeSet<String> {
        self.gaps.get().cloned().unwrap_or_else(|| Note::gaps(&self.notes()))
    }

    /// Starts the schedule of a flapping fault. Does nothing for other faults.
    pub(crate) fn start_flapping(&mut self, listener: impl Fn(FlapEvent) + Send + 'static) -> Result<()> {
        self.backend.start_flapping(Box::new(listener))
    }

    fn has_rules(&self) -> bool {
        self.state.removal().is_none()
    }

    /// Whether nothing is left to hold, because flapping is over or the fault was healed or replaced.
    pub(crate) fn has_ended(&self) -> bool {
        !self.has_rules() || self.backend.has_ended()
    }

    /// Whether the fault has neither ended nor reached the end of its lease.
    pub(crate) fn is_active(&mut self) -> bool {
        self.check_planned_end();
        self.state.is_active() && !self.backend.has_ended()
    }

    /// The evidence so far. Only [`heal`](Self::heal) is sure to notice peers that have moved.
    pub(crate) fn evidence(&self) -> Result<FaultEvidence> {
        match &self.state {
            State::Active { recorded } | State::RanOut { recorded, last_reading: None } => {
                let mut evidence = self.backend.read()?;
                evidence.add(recorded.clone());
                evidence.gaps.extend(self.gaps());
                if self.state.is_active() {
                    evidence.early_ends.extend(self.detect(&[Stage::Targets]).early_ends);
                }
                Ok(evidence)
            }
            State::RanOut { last_reading: Some(evidence), .. } => {
                let mut evidence = evidence.clone();
                evidence.gaps.extend(self.gaps());
                Ok(evidence)
            }
            State::Removed(healed) | State::Healed(healed) => Ok(healed.evidence.clone()),
        }
    }

    /// When [`check_if_due`](Self::check_if_due) must be called next.
    pub(crate) fn next_check(&self) -> Option<Instant> {
        if !self.state.is_active() {
            return None;
        }
        [self.backend.next_check(), self.next_watch].into_iter().flatten().min()
    }

    /// Takes the evidence that would be gone by the time the fault is healed. Cheap enough to poll.
    pub(crate) fn check_if_due(&mut self) {
        self.check_planned_end();
        if self.is_watch_due(Instant::now()) {
            self.watch(&SharedReadings::default());
        }
    }

    pub(crate) fn is_watch_due(&self, time: Instant) -> bool {
        self.state.is_active() && self.next_watch.is_some_and(|due| due <= time)
    }

    /// Watches the fault if that is due, or will be soon. The faults of a holder so come to be watched in the same passes.
    pub(crate) fn watch_if_due_soon(&mut self, shared: &SharedReadings) {
        self.check_planned_end();
        if self.is_watch_due(Instant::now() + WATCH_INTERVAL / 2) {
            self.watch(shared);
        }
    }

    fn watch(&mut self, shared: &SharedReadings) {
        let early_ends: BTreeSet<_> = self.backend.watch(shared).into_iter().collect();
        self.next_watch = if early_ends.is_empty() { Some(Instant::now() + WATCH_INTERVAL) } else { None };
        self.state.apply(Event::Recorded(FaultEvidence { early_ends, ..FaultEvidence::default() }));
    }

    /// Takes the final evidence if the lease or flap has just ended. Cheap enough to poll.
    pub(crate) fn check_planned_end(&mut self) {
        if !self.state.is_active() || !self.backend.has_run_out() {
            return;
        }
        let reading = if self.backend.is_remote() { None } else { Some(or_unverified(self.backend.read())) };
        self.record_escapes(FINAL_STAGES);
        self.state.apply(Event::RanOut { reading });
    }

    /// Call this on a wake signal. Removes the rules if another process is waiting to replace the fault.
    pub(crate) fn poll(&mut self) {
        self.check_planned_end();
        if self.state.is_active() && self.backend.has_successor() {
            self.end_early(Cause::Replaced.with("another process replaced it"));
        }
    }

    /// Records the early ends, contacts and witnesses so far, whose evidence may be gone by the time the fault is healed.
    pub(crate) fn record_early_ends(&mut self, shared: &SharedReadings) {
        self.check_planned_end();
        if self.state.is_active() {
            let reading = or_unverified(self.backend.read_in_pass(shared));
            // The counters are read again at the end.
            self.state.apply(Event::Recorded(FaultEvidence { packets: None, dropped: None, ..reading }));
            self.record_escapes(&[Stage::Targets, Stage::Nodes]);
        }
    }

    /// Like [`record_early_ends`](Self::record_early_ends), but does not query the backend.
    pub(crate) fn record_node_changes(&mut self) {
        self.check_planned_end();
        if self.state.is_active() {
            self.record_escapes(&[Stage::Nodes]);
        }
    }

    /// Gives up the namespaces in which `newer`, a fault of the same holder, has replaced this one. That is no early end.
    pub(crate) fn yield_to(&mut self, newer: &Injected) {
        if self.has_rules() {
            let replaced = self.backend.yield_to(newer);
            self.state.apply(Event::Recorded(replaced));
        }
    }

    /// Removes the rules before the planned end, unless they are gone already.
    pub(crate) fn end_early(&mut self, reason: EarlyEnd) {
        self.remove(Some(reason));
    }

    /// Removes the rules without the slow checks of [`heal`](Self::heal). Returns the result so far.
    pub(crate) fn remove_rules(&mut self) -> &HealedFault {
        self.remove(None);
        self.removal()
    }

    /// Heals the fault in every namespace that can be reached. Later calls return the same result.
    pub(crate) fn heal(&mut self) -> HealedFault {
        self.remove(None);
        if matches!(self.state, State::Removed(_)) {
            let findings = self.detect(FINAL_STAGES);
            self.state.apply(Event::Checked(findings));
        }
        self.removal().clone()
    }

    /// Undoes a commit that could not be reported or completed. Returns `cause` with the result added.
    pub(crate) fn roll_back(self, cause: Error) -> Error {
        self.backend.roll_back(cause)
    }

    fn remove(&mut self, reason: Option<EarlyEnd>) {
        if self.has_rules() {
            let mut removal = self.backend.remove();
            removal.evidence.gaps.extend(self.gaps());
            removal.evidence.gaps.extend(Note::gaps(&removal.notes));
            self.state.apply(Event::Removed { removal, reason });
        }
    }

    /// The result so far. Call this only after [`remove`](Self::remove).
    fn removal(&self) -> &HealedFault {
        self.state.removal().expect("every state that has rules accepts their removal")
    }

    fn record_escapes(&mut self, stages: &[Stage]) {
        let early_ends = self.detect(stages).early_ends.into_iter().collect();
        self.state.apply(Event::Recorded(FaultEvidence { early_ends, ..FaultEvidence::default() }));
    }

    fn detect(&self, stages: &[Stage]) -> Findings {
        let mut view = self.backend.view();
        view.nodes = self.context.nodes.as_deref();
        view.left_out = &self.context.left_out;
        view.members = &self.context.members;
        view.detect(stages)
    }
}

/// A failure to read is evidence too: the fault is not known to have lasted.
fn or_unverified(reading: Result<FaultEvidence>) -> FaultEvidence {
    reading.unwrap_or_else(|error| FaultEvidence::unverified(&error))
}

impl FaultHandle<LocalBackend> {
    /// Whether the fault is steady, its rules are undamaged and its lease has time left.
    pub(crate) fn is_certainly_active(&self) -> bool {
        self.has_rules() && self.backend.is_certainly_active()
    }
}

#[cfg(test)]
pub(crate) mod fake;
#[cfg(test)]
mod tests;
