//! The faults of a run. This process holds them, so they end with it.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, bail};
use jiff::Timestamp;

use super::context::{RunContext, add_commit_results};
use crate::cleanup::cancel::CancelToken;
use crate::error::all_of;
use crate::fault::Partition;
use crate::inject::{FaultEvidence, FlapEvent, Packets, Transition};
use crate::linux::process::signals::Signals;
use crate::linux::thread::lock;
use crate::ops::{FaultHandle, Prepared};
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
    active: Vec<Active>,
    healed: Vec<Healed>,
}

struct Healed {
    name: String,
    step: String,
    evidence: FaultEvidence,
}

pub(crate) struct Active {
    pub(crate) name: String,
    pub(crate) step: String,
    is_remote: bool,
    handle: FaultHandle,
}

impl<'a> Faults<'a> {
    pub(crate) fn new(context: &'a RunContext, record: &'a Record, cancel: &'a CancelToken) -> Result<Self> {
        Ok(Self { context, record, cancel, wake_signals: Mutex::new(Signals::catch_wake()?), state: Mutex::default() })
    }

    /// Commits and records a fault. Returns when the kernel confirmed it, or for remote nodes a time before that.
    pub(crate) fn commit(&self, step: &str, title: &str, mut prepared: Prepared) -> Result<Instant> {
        let (planned, is_remote) = (prepared.describe()?, prepared.is_remote());
        let mut events = self.context.fault_events(&planned, step, title, self.record)?;
        let before = Instant::now();
        let mut state = Some(lock(&self.state));
        if self.cancel.is_cancelled() {
            bail!("interrupted");
        }
        // A local commit cannot replace a remote fault.
        for older in state.iter_mut().flat_map(|state| &mut state.active).filter(|older| is_remote || !older.is_remote)
        {
            prepared.inspect(&older.name, &mut older.handle);
        }
        // A remote commit can wait for a host that is cut off, and must not delay the healing on a signal.
        state.take_if(|_| is_remote);
        let mut handle = prepared.commit(|| self.cancel.is_cancelled())?;
        let mut state = state.unwrap_or_else(|| lock(&self.state));

        let injected = handle.injected();
        let age = injected.committed.and_then(|at| Timestamp::now().duration_since(at).try_into().ok());
        let committed = age.and_then(|age| Instant::now().checked_sub(age)).map_or(before, |at| at.max(before));
        let name = injected.faults().first().map(|fault| fault.name.to_string()).unwrap_or_default();
        // A drill replaces only the phases of its own round, so the notes on that replacement do not concern the user.
        let is_next_phase = self.context.is_drill && !state.active.is_empty();
        state.active.iter_mut().for_each(|older| older.handle.yield_to(&injected));
        let replaced = self.heal_locked(&mut state, &|older| older.handle.has_ended());
        add_commit_results(&mut events, &injected);
        for event in events {
            self.record.add(event);
        }
        let accuracy = planned.partition.map(|partition| {
            format!("partition {}, {}; {}", partition.shown_groups(), injected.accuracy(), partition.describe_sides())
        });
        let started = handle.start_flapping(self.flap_recorder(step, &name));
        let notes = if is_next_phase { planned.notes } else { handle.notes() };
        state.active.push(Active { name, step: step.to_owned(), is_remote, handle });
        drop(state);
        notes.into_iter().chain(accuracy).for_each(|text| self.record.add(Event::Note { text }));
        replaced.and(started).map(|()| committed)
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

    pub(crate) fn is_active(&self, name: &str) -> bool {
        lock(&self.state).active.iter().any(|fault| fault.name == name)
    }

    /// The steps whose faults are in effect now, each with its groups if it is a partition.
    pub(crate) fn in_effect(&self) -> Vec<(String, Option<Partition>)> {
        let describe = |Active { step, handle, .. }: &mut Active| {
            handle.is_active().then(|| (step.clone(), handle.injected().partition))
        };
        lock(&self.state).active.iter_mut().filter_map(describe).collect()
    }

    /// The packets that the latest fault of this name has matched.
    pub(crate) fn packets(&self, name: &str) -> Result<Packets> {
        let state = lock(&self.state);
        let packets = match state.active.iter().find(|fault| fault.name == name) {
            Some(fault) => fault.handle.evidence()?.packets,
            None => {
                state
                    .healed
                    .iter()
                    .rfind(|healed| healed.name == name)
                    .with_context(|| format!("no fault named {name} has been injected"))?
                    .evidence
                    .packets
            }
        };
        packets.with_context(|| format!("cannot read the packet counters of {name}: the fault was removed"))
    }

    /// The outcomes of the healed faults, in order.
    pub(crate) fn outcomes(&self) -> Vec<FaultEvidence> {
        lock(&self.state).healed.iter().map(|healed| healed.evidence.clone()).collect()
    }

    /// Called after each step, because a node may have stopped again by the time the fault is healed.
    pub(crate) fn check_restarts(&self) {
        for Active { handle, is_remote, .. } in &mut lock(&self.state).active {
            if *is_remote { handle.record_local_changes() } else { handle.record_early_ends() }
        }
    }

    /// Heals the selected faults, and continues after an error.
    pub(crate) fn heal(&self, is_selected: impl Fn(&Active) -> bool) -> Result<()> {
        self.heal_locked(&mut lock(&self.state), &is_selected)
    }

    fn heal_locked(&self, state: &mut FaultList, is_selected: &dyn Fn(&Active) -> bool) -> Result<()> {
        let mut selected: Vec<_> = state.active.extract_if(.., |fault| is_selected(fault)).collect();
        // Remote hosts, lookups and the reader of the record may be slow, so they come last.
        selected.sort_by_key(|fault| fault.is_remote);
        for fault in &mut selected {
            fault.handle.remove_rules();
        }
        let mut errors = Vec::new();
        for Active { name, step, mut handle, .. } in selected {
            let healed = handle.heal();
            // A drill reports the outcome in its rounds.
            let problems = if self.context.is_drill { Vec::new() } else { healed.evidence.problems(&name) };
            self.record.add(Event::Healed { name: name.clone(), packets: healed.evidence.packets.map(Into::into) });
            healed.notes.into_iter().chain(problems).for_each(|text| self.record.add(Event::Note { text }));
            state.healed.push(Healed { name, step, evidence: healed.evidence });
            errors.extend(healed.errors.into_iter().map(Error::from));
        }
        all_of(errors)
    }

    /// Heals everything as soon as the run is cancelled or `finished`, whatever the current step is waiting for.
    /// Until then, it watches for leases that end in the middle of a step, and for replacements by other processes.
    pub(crate) fn heal_on_cancel(&self, finished: &CancelToken) -> Result<()> {
        while !self.cancel.is_cancelled() && finished.sleep(POLL_INTERVAL) {
            let is_woken = !lock(&self.wake_signals).drain().is_empty();
            for Active { handle, .. } in &mut lock(&self.state).active {
                if is_woken {
                    handle.poll();
                }
                handle.check_planned_end();
            }
        }
        self.heal(|_| true)
    }

    /// One line for each problem that fails the run.
    pub(crate) fn failures(&self, require_hits: bool) -> Vec<String> {
        let state = lock(&self.state);
        let failed = state.healed.iter().filter(|one| one.evidence.verdict().fails(require_hits));
        let lines = |Healed { name, step, evidence }: &Healed| -> Vec<_> {
            evidence.problems(name).into_iter().map(|problem| format!("step {step}: {problem}")).collect()
        };
        failed.flat_map(lines).collect()
    }
}
