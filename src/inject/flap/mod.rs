//! A flapping fault.
//!
//! Its tables exist the whole time and are owned by this process. A transition only fills or empties the lease set,
//! which is the smallest possible transaction. If this process is stopped while the fault is active, the lease expires
//! one second after the planned transition. Without owner tables, the lease is short and is renewed while it is active.

mod runner;

use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

pub(crate) use self::runner::{FlapEvent, FlapRunner};
use super::commit;
use super::commit::connections::Closed;
use super::commit::local_fault::{LocalFault, LocalPart};
use super::evidence::shared::SharedReadings;
use super::evidence::surroundings::Surroundings;
use super::fault_plan::FaultPlan;
use super::preflight::Approved;
use super::read::counters::{BothHits, Packets};
use crate::error::Usage;
use crate::fault::{Edge, Feature, FlapSchedule, Kind, LatencyStats, Lifetime, Note, in_place};
use crate::linux::netlink::nft::Nft;
use crate::linux::thread::start_in;
use crate::linux::timer::{self, Timer};
use crate::nft::encode::{Builder, Finalized};
use crate::nft::{GATE_SET, HOLD_LEASE, Recorded, is_scope_set, renewed};

const LEASE_MARGIN: Duration = Duration::from_secs(1);
/// Delays the first transition, so that it does not start late.
const START_DELAY: Duration = Duration::from_millis(10);
/// A leak check could delay the end of a shorter active phase.
const MIN_CHECKED_PHASE: Duration = Duration::from_millis(150);
/// The minimum time between the start of a leak check and the end of its phase.
const LEAK_CHECK_MARGIN: Duration = Duration::from_millis(40);

/// A lease that outlasts every active phase.
pub(crate) fn lease(schedule: &FlapSchedule) -> Lifetime {
    Lifetime::Lease(schedule.longest_down() + LEASE_MARGIN)
}

/// Validates a schedule and limits it to the fault's lease, which it replaces by the [`lease`] that flapping needs.
pub(crate) fn apply(mut schedule: FlapSchedule, lifetime: &mut Lifetime) -> Result<FlapSchedule> {
    if let Lifetime::Lease(total) = *lifetime {
        schedule.total = Some(total);
    }
    schedule.check().map_err(Usage)?;
    *lifetime = lease(&schedule);
    Ok(schedule)
}

/// A fault whose tables are committed but inactive until [`run`](Self::run).
pub(crate) struct Flapping {
    pub(crate) fault: LocalFault,
    /// One for each active part of the fault and each of their companions.
    batches: Vec<Batches>,
}

struct Batches {
    activate: Finalized,
    deactivate: Finalized,
}

impl Batches {
    /// Activation resets the sets with a timeout, since they count from the start of the failure. Evidence stays.
    fn new(LocalPart { plan, keepalive, .. }: &LocalPart) -> Self {
        let gate = match (plan.fault.lifetime, keepalive) {
            (Lifetime::Lease(lease), None) => renewed(lease),
            _ => renewed(HOLD_LEASE),
        };
        let [mut activate, mut deactivate] = [(); 2].map(|()| Builder::new(plan.facts.loopback));
        for table in &plan.rules.tables {
            for set in
                table.sets.iter().filter(|set| set.timeout && !is_scope_set(set) && Recorded::of_set(set).is_none())
            {
                activate.renew(table.family, &table.name, if set.name == GATE_SET { &gate } else { set });
            }
            deactivate.empty(table.family, &table.name, GATE_SET);
        }
        Self { activate: activate.finalize(), deactivate: deactivate.finalize() }
    }
}

impl Flapping {
    pub(crate) fn commit(approved: Approved) -> Result<Self> {
        let fault = commit::commit_rules(approved, hold_inactive)?.leave_inactive();
        let batches = fault.active_parts().flat_map(LocalPart::with_companions).map(Batches::new).collect();
        Ok(Self { fault, batches })
    }

    /// The counters by namespace. Safe to call during [`run`](Self::run), because it opens its own sockets.
    pub(crate) fn hits(&self) -> Result<Vec<(String, BothHits)>> {
        let mut all = Vec::new();
        for part in self.fault.active_parts() {
            let target = &part.plan.place;
            all.extend(part.hits_by(&Nft::open(&target.ns)?)?.map(|hits| (target.label.clone(), hits)));
        }
        Ok(all)
    }

    /// Commits each transition on time, until the schedule ends or the timer is stopped.
    ///
    /// `first_activation` gets a message after the first transition, and disconnects once that transition has closed
    /// the open connections.
    pub(crate) fn run(
        &self,
        schedule: &FlapSchedule,
        timer: &Timer,
        first_activation: mpsc::Sender<()>,
        on_transition: impl Fn(Transition),
    ) -> Result<FlapReport> {
        let start = timer::now()? + START_DELAY;
        let elapsed = || timer::now().map(|now| now.saturating_sub(start));
        let mut report = FlapReport { start, ..FlapReport::default() };
        let (send, closings) = mpsc::channel();
        let mut edges = schedule.edges().peekable();
        let mut first_activation = Some(first_activation);
        thread::scope(|scope| -> Result<()> {
            while let Some(edge) = edges.next() {
                if !timer.wait_until(start + edge.at)? {
                    // The tables stay until the threads that close connections have finished.
                    return self.set_active(false);
                }
                let woke = elapsed()?;
                // The first cycle is never skipped, because callers wait for it.
                if edge.down && !report.transitions.is_empty() && edges.next_if(|end| end.at <= woke).is_some() {
                    report.missed += 1;
                    continue;
                }
                self.set_active(edge.down)?;
                let transition = Transition { edge, woke, done: elapsed()? };
                report.transitions.push(transition);
                on_transition(transition);
                let waiter = first_activation.take().filter(|waiter| waiter.send(()).is_ok());
                for part in self.fault.active_parts() {
                    if edge.down && matches!(part.plan.fault.kind, Kind::DeadProcess(_) | Kind::Rebooted) {
                        // Closing waits for replies. The thread is not joined, so that its stack is freed at once.
                        let send = send.clone();
                        let waiter = waiter.clone();
                        let started = start_in(scope, move || {
                            let _ = send.send(part.close_connections(&[]));
                            drop(waiter);
                        });
                        if let Err(error) = started {
                            report.notes.push(Note::gap(format!("cannot close open connections: {error:#}")));
                        }
                    }
                }
                drop(waiter);
                if edge.down
                    && let Some(end) = edges.peek()
                {
                    self.check_phase_for_leaks(timer, start + end.at)?;
                }
            }
            report.is_complete = true;
            Ok(())
        })?;
        drop(send);
        for closed in closings {
            match closed {
                Ok(closed) => report.closed.add(&closed),
                Err(error) => report.notes.push(Note::gap(format!("{error:#}"))),
            }
        }
        report.hits = self.hits()?;
        report.notes.extend(report.closed.gaps());
        if report.missed > 0 {
            report.notes.push(Note::gap(format!("flapping fell behind schedule; cycles skipped: {}", report.missed)));
        }
        Ok(report)
    }

    /// Checks the active phase that has just begun, and returns in time for its `end`.
    fn check_phase_for_leaks(&self, timer: &Timer, end: Duration) -> Result<()> {
        let start = timer::now()?;
        if start + MIN_CHECKED_PHASE > end {
            return Ok(());
        }
        let baselines: Vec<_> = self
            .fault
            .active_parts()
            .map(|part| part.leaks.baseline(&part.plan, &Surroundings::of(&part.plan)))
            .collect();

        // The second reading does more than the first.
        let margin = LEAK_CHECK_MARGIN + 4 * timer::now()?.saturating_sub(start);
        let is_stopped = !timer.wait_until(end.saturating_sub(margin))?;
        if !is_stopped && timer::now()? + margin / 2 > end {
            return Ok(());
        }
        for (part, baseline) in self.fault.active_parts().zip(&baselines) {
            if let Some(baseline) = baseline {
                part.leaks.check_since(baseline, &part.plan, &SharedReadings::default(), || part.is_certainly_active());
            }
        }
        Ok(())
    }

    fn set_active(&self, active: bool) -> Result<()> {
        let parts = self.fault.active_parts().flat_map(LocalPart::with_companions);
        for (part, batches) in parts.zip(&self.batches) {
            let batch = if active { &batches.activate } else { &batches.deactivate };
            let commit = || part.nft.commit(batch).with_context(|| in_place(&part.plan.place.label));
            match &part.keepalive {
                Some(keepalive) => {
                    keepalive.switch(active, commit)?;
                    keepalive.check()?;
                }
                None => commit()?,
            }
        }
        Ok(())
    }
}

/// Ties the plan's tables to this process, and empties their gates.
fn hold_inactive(FaultPlan { rules, facts, companions, .. }: &mut FaultPlan) {
    for (companion, _) in companions {
        hold_inactive(companion);
    }
    for table in &mut rules.tables {
        table.owner = facts.support.has(Feature::Owner);
        table.holder = facts.holder.filter(|_| !table.owner);
        for gate in table.sets.iter_mut().filter(|set| set.name == GATE_SET) {
            gate.elements = Vec::new().into();
        }
    }
}

/// A committed transition. Its times count from the start of the flap.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Transition {
    pub(crate) edge: Edge,
    /// When the timer fired.
    pub(crate) woke: Duration,
    /// When the last commit returned.
    pub(crate) done: Duration,
}

impl Transition {
    fn late(&self) -> Duration {
        self.done.saturating_sub(self.edge.at)
    }
}

/// The result of a flap.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct FlapReport {
    /// `CLOCK_MONOTONIC` at time zero.
    pub(crate) start: Duration,
    pub(crate) transitions: Vec<Transition>,
    /// Whether the schedule ran to its end.
    pub(crate) is_complete: bool,
    /// Active phases that were already over when playdead woke.
    pub(crate) missed: u64,
    pub(crate) closed: Closed,
    pub(crate) hits: Vec<(String, BothHits)>,
    pub(crate) notes: Vec<Note>,
}

impl FlapReport {
    pub(crate) fn packets(&self) -> Option<Packets> {
        Packets::sum(self.hits.iter().map(|(_, hits)| Some(hits.without_checks())))
    }

    pub(crate) fn late(&self) -> LatencyStats {
        LatencyStats::of(self.transitions.iter().map(Transition::late))
    }

    /// The part of the lateness that the timer caused.
    pub(crate) fn timer(&self) -> LatencyStats {
        LatencyStats::of(self.transitions.iter().map(|transition| transition.woke.saturating_sub(transition.edge.at)))
    }

    /// The median lateness of the last tenth of the transitions, minus that of the first tenth.
    pub(crate) fn drift_ms(&self) -> f64 {
        let all = &self.transitions;
        let tenth = self.transitions.len().div_ceil(10);
        let median =
            |some: &[Transition]| LatencyStats::of(some.iter().map(Transition::late)).median.as_secs_f64() * 1e3;
        median(&all[all.len() - tenth..]) - median(&all[..tenth])
    }
}
