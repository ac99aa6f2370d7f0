//! The faults of a run. This process holds them, so they end with it.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, bail};
use jiff::Timestamp;

use super::context::{RunContext, add_commit_results};
use crate::cleanup::cancel::CancelToken;
use crate::error::all_of;
use crate::fault::time::ms;
use crate::fault::{Note, NoteKind, Partition};
use crate::inject::{FaultEvidence, FaultHandle, FlapEvent, Injected, Packets, Transition, Verdict};
use crate::linux::process::signals::Signals;
use crate::linux::thread::lock;
use crate::ops::{FaultSet, Planned, Prepared};
use crate::record::{Event, Record};

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Shared between the steps and the thread that heals on a signal. The lock also guards the netlink sockets.
pub(crate) struct Faults<'a> {
    context: &'a RunContext,
    record: &'a Record,
    cancel: &'a CancelToken,
    wake_signals: Mutex<Signals>,
    state: Mutex<FaultList>,
}

#[derive(Default)]
struct FaultList {
    active: FaultSet<FaultKey>,
    healed: Vec<Healed>,
    /// By the step that has injected the fault.
    waivers: BTreeMap<String, Waiver>,
}

/// What a fault does not have to show. The later variant includes the earlier one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Waiver {
    /// The run itself has ended the fault ahead of its time, or a condition allows zero hits.
    Hits,
    /// The user has turned `require-hits` off.
    HitsAndEarlyEnd,
}

pub(crate) struct FaultHits {
    /// The step that has injected the fault.
    pub(crate) step: String,
    pub(crate) packets: Packets,
}

struct Healed {
    key: FaultKey,
    evidence: FaultEvidence,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FaultKey {
    /// The number of earlier commits. The first field, so that faults are healed in that order.
    number: usize,
    pub(crate) name: String,
    pub(crate) step: String,
}

impl<'a> Faults<'a> {
    pub(crate) fn new(context: &'a RunContext, record: &'a Record, cancel: &'a CancelToken) -> Result<Self> {
        Ok(Self { context, record, cancel, wake_signals: Mutex::new(Signals::catch_wake()?), state: Mutex::default() })
    }

    /// Commits and records a fault. Returns when the kernel confirmed it, or for remote nodes a time before that.
    pub(crate) fn commit(&self, step: &str, title: &str, mut prepared: Prepared) -> Result<Instant> {
        let planned = prepared.describe()?;
        let mut events = self.context.fault_events(&planned, step, title, self.record)?;
        let before = Instant::now();

        let mut state = lock(&self.state);
        if self.cancel.is_cancelled() {
            bail!("interrupted");
        }
        state.active.inspect(&prepared.replacement());
        let handle = if prepared.is_remote() {
            // A remote commit can wait for a host that is cut off, and must not delay the healing on a signal.
            drop(state);
            let handle = prepared.commit(|| self.cancel.is_cancelled())?;
            state = lock(&self.state);
            handle
        } else {
            prepared.commit(|| self.cancel.is_cancelled())?
        };

        let injected = handle.injected();
        let committed = commit_time(&injected, before);
        let partition_note = describe_partition(&planned, &injected);
        add_commit_results(&mut events, &injected);
        let key = FaultKey {
            number: state.active.iter().count() + state.healed.len(),
            name: injected.faults().first().map_or_default(|fault| fault.name.to_string()),
            step: step.to_owned(),
        };

        let records_commit_notes = self.context.records_replacements || state.active.is_empty();
        state.active.insert(key.clone(), handle);
        let replaced = self.heal_locked(&mut state, |older, handle| *older != key && handle.has_ended());
        for event in events {
            self.record.add(event);
        }

        let handle = state.active.get_mut(&key).context("internal error: the new fault is gone")?;
        let started = handle.start_flapping(self.flap_recorder(step, &key.name));
        let notes = if records_commit_notes { handle.notes() } else { planned.notes };
        drop(state);
        for Note { kind, text } in notes.into_iter().chain(partition_note.map(Note::advice)) {
            match kind {
                // The heal records it beside the fault's verdict.
                NoteKind::Gap | NoteKind::Difference => {}
                NoteKind::Tip => log::debug!("{text}"),
                NoteKind::Bystander | NoteKind::Caveat | NoteKind::Advice => self.record.note(text),
            }
        }
        replaced.and(started).map(|()| committed)
    }

    fn flap_recorder(&self, step: &str, name: &str) -> impl Fn(FlapEvent) + Send + 'static {
        let record = self.record.clone();
        let step = step.to_owned();
        let name = name.to_owned();
        move |event| {
            let name = name.clone();
            let event = match event {
                FlapEvent::Transition(Transition { edge, done, .. }) => {
                    Event::Edge { name, down: edge.down, planned_ms: ms(edge.at), done_ms: ms(done) }
                }
                FlapEvent::Finished { is_complete: true } => Event::Over { name },
                FlapEvent::Finished { is_complete: false } => return,
            };
            record.add_to(Some(&step), event);
        }
    }

    pub(crate) fn is_active(&self, name: &str) -> bool {
        lock(&self.state).active.iter().any(|(key, _)| key.name == name)
    }

    /// The steps whose faults are in effect now, each with its groups if it is a partition.
    pub(crate) fn in_effect(&self) -> Vec<(String, Option<Partition>)> {
        let mut steps = Vec::new();
        for (key, handle) in lock(&self.state).active.iter_mut() {
            if handle.is_active() {
                steps.push((key.step.clone(), handle.injected().partition));
            }
        }
        steps
    }

    /// The hits of the latest fault of this name.
    pub(crate) fn hits(&self, name: &str) -> Result<FaultHits> {
        let state = lock(&self.state);
        let (key, packets) = if let Some((key, handle)) = state.active.iter().find(|(key, _)| key.name == name) {
            (key, handle.evidence()?.hits())
        } else {
            let healed = state.healed.iter().rfind(|healed| healed.key.name == name);
            let healed = healed.with_context(|| format!("no fault named {name} has been injected"))?;
            (&healed.key, healed.evidence.hits())
        };
        let packets =
            packets.with_context(|| format!("cannot read the packet counters of {name}: the fault was removed"))?;
        Ok(FaultHits { step: key.step.clone(), packets })
    }

    /// The evidence of the healed faults, in order.
    pub(crate) fn healed_evidence(&self) -> Vec<FaultEvidence> {
        lock(&self.state).healed.iter().map(|healed| healed.evidence.clone()).collect()
    }

    /// Called after each step. By the end of the run, a node may have stopped again, and a client that has read a close
    /// may have exited.
    pub(crate) fn check_after_step(&self) {
        let mut state = lock(&self.state);
        state.active.record_early_ends();
        for Healed { key, evidence } in state.healed.iter_mut().filter(|healed| healed.evidence.awaits_reader()) {
            evidence.count_noticed_closes();
            if let Some(text) = evidence.describe_witnesses(&key.name) {
                self.record.note(format!("{text} after its heal"));
            }
        }
    }

    /// Heals the selected faults, and continues after an error.
    pub(crate) fn heal(&self, is_selected: impl Fn(&FaultKey) -> bool) -> Result<()> {
        self.heal_locked(&mut lock(&self.state), |key, _| is_selected(key))
    }

    fn heal_locked(&self, state: &mut FaultList, is_selected: impl Fn(&FaultKey, &FaultHandle) -> bool) -> Result<()> {
        let mut errors = Vec::new();
        state.active.heal_selected(is_selected, |key, healed| {
            let packets = healed.evidence.hits().map(Into::into);
            self.record.add(Event::Healed { name: key.name.clone(), packets });

            let mut notes = healed.final_notes(&key.name);
            if self.context.records_problems {
                notes.extend(healed.evidence.describe_witnesses(&key.name));
                notes.extend(healed.evidence.problems(&key.name));
            }
            for text in notes {
                self.record.note(text);
            }

            errors.extend(healed.errors.into_iter().map(Error::from));
            state.healed.push(Healed { key, evidence: healed.evidence });
        });
        all_of(errors)
    }

    /// Heals everything as soon as the run is cancelled or `finished`, whatever the current step is waiting for.
    /// Until then, it watches for restarts and ending leases within a step, and for replacements by other processes.
    pub(crate) fn heal_on_cancel(&self, finished: &CancelToken) -> Result<()> {
        while !self.cancel.is_cancelled() && finished.sleep(POLL_INTERVAL) {
            let is_woken = !lock(&self.wake_signals).drain().is_empty();
            let mut state = lock(&self.state);
            if is_woken {
                state.active.poll();
            } else {
                state.active.check_if_due();
            }
        }
        self.heal(|_| true)
    }

    /// Relaxes the verdict on the step's fault.
    pub(crate) fn waive(&self, step: &str, waiver: Waiver) {
        let mut state = lock(&self.state);
        let widest = state.waivers.entry(step.to_owned()).or_insert(waiver);
        *widest = waiver.max(*widest);
    }

    /// One line for each problem that fails the run. `advice` is for a fault without hits.
    pub(crate) fn failures(&self, advice: &str) -> Vec<String> {
        let mut lines = Vec::new();
        let state = lock(&self.state);
        for Healed { key, evidence } in &state.healed {
            let verdict = evidence.verdict();
            let is_untested = verdict == Verdict::Untested;
            let requires_hits = match state.waivers.get(&key.step) {
                None => true,
                Some(Waiver::Hits) => !is_untested,
                Some(Waiver::HitsAndEarlyEnd) => false,
            };
            if !verdict.fails(requires_hits) {
                continue;
            }

            let advice = if is_untested { format!("; {advice}") } else { String::new() };
            for problem in evidence.problems(&key.name) {
                lines.push(format!("step {}: {problem}{advice}", key.step));
            }
        }
        lines
    }
}

/// When the kernel confirmed the commit, but not earlier than `before`.
fn commit_time(injected: &Injected, before: Instant) -> Instant {
    let age = injected.committed.and_then(|at| Timestamp::now().duration_since(at).try_into().ok());
    age.and_then(|age| Instant::now().checked_sub(age)).map_or(before, |at| at.max(before))
}

fn describe_partition(planned: &Planned, injected: &Injected) -> Option<String> {
    let partition = planned.partition.as_ref()?;
    Some(format!("partition {}, {}; {}", partition.shown_groups(), injected.accuracy(), partition.describe_sides()))
}
