//! The faults of a run. This process holds them, so they end with it.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail};

use super::cancel::CancelToken;
use super::prepare::add_commit_results;
use crate::cluster::Cluster;
use crate::error::all_of;
use crate::inject::{Packets, Transition};
use crate::ops::{FaultHandle, FlapEvent, HealedFault, Prepared};
use crate::record::{Event, Record};

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Shared between the steps and the thread that heals on a signal. The lock also guards the netlink sockets.
pub(super) struct Faults<'a> {
    cluster: &'a Cluster,
    record: &'a Record,
    cancel: &'a CancelToken,
    /// False if the steps judge the [`outcome`](Self::outcome) themselves.
    reports_hits: bool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    active: Vec<Active>,
    healed: Vec<Healed>,
    /// Reasons why a fault may have tested nothing. They fail the run under `require-hits`.
    hit_failures: Vec<String>,
    /// Remote faults that could not be renewed. They always fail the run.
    lost: Vec<String>,
}

struct Healed {
    name: String,
    step: String,
    packets: Option<Packets>,
    early_ends: Vec<String>,
}

pub(super) struct Active {
    pub(super) name: String,
    pub(super) step: String,
    handle: FaultHandle,
}

impl<'a> Faults<'a> {
    pub(super) fn new(cluster: &'a Cluster, record: &'a Record, cancel: &'a CancelToken, reports_hits: bool) -> Self {
        Self { cluster, record, cancel, reports_hits, state: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Commits a fault. Its `events` are recorded after the end of the faults that it replaces.
    pub(super) fn commit(&self, step: &str, prepared: Prepared, mut events: Vec<Event>) -> Result<()> {
        let name = prepared.parts().first().map(|part| part.fault.name.to_string()).unwrap_or_default();
        let partition = prepared.partition.clone();
        // A remote commit can wait for a host that is cut off, and must not delay the healing on a signal.
        let state = (!prepared.is_remote()).then(|| self.lock());
        if self.cancel.is_cancelled() {
            bail!("interrupted");
        }
        let mut handle = prepared.commit(|| self.cancel.is_cancelled())?;
        let mut state = state.unwrap_or_else(|| self.lock());

        state.active.iter_mut().for_each(|older| older.handle.drop_replaced_parts(&handle));
        let replaced = self.heal_locked(&mut state, |older| older.handle.faults().is_empty());
        add_commit_results(&mut events, &handle);
        for event in events {
            self.record.add(event);
        }
        let started = handle.start_flapping(self.flap_recorder(step, &name));
        let accuracy =
            partition.map(|partition| format!("partition {}, {}", partition.shown_groups(), handle.accuracy()));
        let notes = handle.notes();
        state.active.push(Active { name, step: step.to_owned(), handle });
        drop(state);
        notes.into_iter().chain(accuracy).for_each(|text| self.record.add(Event::Note { text }));
        replaced.and(started)
    }

    fn flap_recorder(&self, step: &str, name: &str) -> impl Fn(FlapEvent) + Send + 'static {
        let (record, step, name) = (self.record.clone(), step.to_owned(), name.to_owned());
        move |event| {
            let (name, ms) = (name.clone(), |time: Duration| time.as_secs_f64() * 1e3);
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

    pub(super) fn is_active(&self, name: &str) -> bool {
        self.lock().active.iter().any(|fault| fault.name == name)
    }

    /// The packets that the latest fault of this name has matched.
    pub(super) fn packets(&self, name: &str) -> Result<Packets> {
        let state = self.lock();
        let packets = match state.active.iter().find(|fault| fault.name == name) {
            Some(fault) => fault.handle.packets()?,
            None => {
                state
                    .healed
                    .iter()
                    .rfind(|healed| healed.name == name)
                    .with_context(|| format!("no fault named {name} has been injected"))?
                    .packets
            }
        };
        packets.with_context(|| format!("cannot read the packet counters of {name}: the fault was removed"))
    }

    /// The packets that the first fault of a step has matched, and the ways in which any of its faults ended early.
    pub(super) fn outcome(&self, step: &str) -> (Option<Packets>, Vec<String>) {
        let state = self.lock();
        let healed = || state.healed.iter().filter(|healed| healed.step == step);
        (healed().next().and_then(|first| first.packets), healed().flat_map(|one| one.early_ends.clone()).collect())
    }

    /// Called after each step, because a node may have stopped again by the time the fault is healed.
    pub(super) fn check_restarts(&self) {
        self.lock().active.iter_mut().for_each(|fault| fault.handle.check_restarts(self.cluster));
    }

    /// Heals the selected faults, and continues after an error.
    pub(super) fn heal(&self, is_selected: impl Fn(&Active) -> bool) -> Result<()> {
        self.heal_locked(&mut self.lock(), is_selected)
    }

    fn heal_locked(&self, state: &mut State, is_selected: impl Fn(&Active) -> bool) -> Result<()> {
        let mut selected: Vec<_> = state.active.extract_if(.., |fault| is_selected(fault)).collect();
        // Remote hosts and the reader of the record may be slow, so they come last.
        selected.sort_by_key(|fault| fault.handle.remote().is_some());
        let (labels, handles): (Vec<_>, _) =
            selected.into_iter().map(|fault| ((fault.name, fault.step), fault.handle)).unzip();
        let mut errors = Vec::new();
        for ((name, step), healed) in labels.into_iter().zip(FaultHandle::heal_all(handles, self.cluster)) {
            let reasons = if self.reports_hits { hit_failures(&name, &healed) } else { Vec::new() };
            self.record.add(Event::Healed { name: name.clone(), packets: healed.packets.map(Into::into) });
            let failures = if healed.was_lost { &mut state.lost } else { &mut state.hit_failures };
            failures.extend(reasons.iter().map(|reason| format!("step {step}: {reason}")));
            healed.notes.into_iter().chain(reasons).for_each(|text| self.record.add(Event::Note { text }));
            state.healed.push(Healed { name, step, packets: healed.packets, early_ends: healed.early_ends });
            errors.extend(healed.errors);
        }
        all_of(errors)
    }

    /// Heals everything as soon as the run is cancelled or `finished`, whatever the current step is waiting for.
    /// Until then, it watches for leases that end in the middle of a step.
    pub(super) fn heal_on_cancel(&self, finished: &CancelToken) -> Result<()> {
        while !self.cancel.is_cancelled() && finished.sleep(POLL_INTERVAL) {
            self.lock().active.iter_mut().for_each(|fault| fault.handle.check_planned_end(self.cluster));
        }
        self.heal(|_| true)
    }

    pub(super) fn failures(&self, require_hits: bool) -> Vec<String> {
        let state = self.lock();
        state.lost.iter().chain(state.hit_failures.iter().filter(|_| require_hits)).cloned().collect()
    }
}

fn hit_failures(name: &str, healed: &HealedFault) -> Vec<String> {
    let mut reasons: Vec<_> = healed.early_ends.iter().map(|reason| format!("{name} ended early: {reason}")).collect();
    match healed.packets {
        Some(packets) if packets.total() == 0 => reasons.push(format!("{name} matched no packets")),
        None if reasons.is_empty() => reasons.push(format!("cannot read the packet counters of {name}")),
        _ => {}
    }
    reasons
}
