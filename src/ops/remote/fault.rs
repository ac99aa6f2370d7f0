//! Commits a fault on several hosts at the same time, and heals it.

use std::borrow::Cow;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Error, Result, anyhow, bail};
use jiff::Timestamp;

use super::node_fault::RemotePart;
use crate::error::{ErrorReport, NameTaken, is_of};
use crate::fault::Note;
use crate::inject::{Backend, Dropped, FaultEvidence, FaultView, HealedFault, HostCommit, Injected, InjectedPart};
use crate::linux::thread::at_once;
use crate::linux::timer;
use crate::session::REPLY_TIMEOUT;
use crate::session::protocol::{Committed, nanos};

/// The commit time is this far ahead, plus three of the slowest round trips.
const COMMIT_DELAY: Duration = Duration::from_millis(300);
/// How long after the commit time a host may take to reply, if the fault may have cut it off.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct RemoteFault {
    parts: Vec<RemotePart>,
    /// When the first lease expires, by the clock of this host.
    lease_ends: Timestamp,
    /// `None` if the fault lasts until this process heals it.
    planned_end: Option<Instant>,
}

impl RemoteFault {
    /// Rolls back if one node fails, or if `is_interrupted`.
    pub(super) fn commit(
        parts: Vec<RemotePart>,
        lease: Duration,
        mut is_interrupted: impl FnMut() -> bool,
    ) -> Result<Self> {
        if is_interrupted() {
            bail!("interrupted; nothing was changed");
        }
        let slowest = parts.iter().map(|part| part.clock.round_trip).max().unwrap_or_default();
        let delay = COMMIT_DELAY + 3 * slowest;
        let is_held = parts.iter().any(RemotePart::is_held);
        let commit_ns = i128::from(nanos(timer::now()? + delay));
        let lease_ends = Timestamp::from_second((Timestamp::now() + delay + lease).as_second() + 1)?;
        let planned_end = if is_held { None } else { Some(Instant::now() + delay + lease) };
        let scheduled: Vec<_> = parts.iter().map(|part| part.schedule_commit(commit_ns)).collect();

        let replies_due = Instant::now() + delay + 3 * slowest;
        log::debug!("scheduled the commit on {} nodes in {} ms", parts.len(), delay.as_millis());
        let mut fault = Self { parts: Vec::new(), lease_ends, planned_end };
        let mut failure = None;
        for (mut part, scheduled) in parts.into_iter().zip(scheduled) {
            let deadline = replies_due + if part.is_cut_off { COMMIT_TIMEOUT } else { REPLY_TIMEOUT };
            match scheduled.and_then(|()| part.await_commit(commit_ns, deadline)) {
                Ok(()) => fault.parts.push(part),
                Err(error) => {
                    failure = failure.or(Some(error.context(part.node.name.clone())));
                    // Unlike a session that replied with an error, a lost one may have committed or may still commit.
                    if part.is_unresponsive() {
                        sleep(deadline.saturating_duration_since(Instant::now()));
                        fault.parts.push(part);
                    }
                }
            }
        }
        if failure.is_none() && is_interrupted() {
            failure = Some(anyhow!("interrupted"));
        }
        match failure.or_else(|| fault.start_renewing().err()) {
            Some(cause) => Err(Box::new(fault).roll_back(cause)),
            None => Ok(fault),
        }
    }

    fn start_renewing(&mut self) -> Result<()> {
        for part in &mut self.parts {
            part.start_renewing()?;
        }
        Ok(())
    }

    /// One result for each part that has rules.
    fn heal_parts(&mut self) -> Vec<Result<FaultEvidence>> {
        let lease_ends = self.lease_ends;
        let parts = self.parts.iter_mut().filter(|part| part.has_rules());
        at_once(parts.map(|part| move || part.heal(lease_ends)).collect())
    }
}

impl Backend for RemoteFault {
    fn injected(&self) -> Injected<'_> {
        let parts = self.parts.iter().map(|part| InjectedPart {
            place: part.node.name.clone(),
            namespace: Some(part.namespace.clone()),
            fault: Cow::Borrowed(&part.plan.fault),
            has_rules: part.has_rules(),
            commit: part.committed.as_ref().map(|committed| committed.result.clone()),
        });
        let hosts = self.parts.iter().map(|part| HostCommit {
            node: part.node.name.clone(),
            committed_ms: part.committed_ms,
            uncertain_ms: part.clock.round_trip.as_secs_f64() * 1e3 / 2.0,
            lease_ends: self.lease_ends,
        });
        let times = || self.parts.iter().filter_map(|part| part.committed_ms);
        let spread_ms = times().reduce(f64::max).zip(times().reduce(f64::min)).map(|(last, first)| last - first);
        Injected { parts: parts.collect(), partition: None, spread_ms, committed: None, hosts: hosts.collect() }
    }

    fn notes(&self) -> Vec<Note> {
        let mut notes = Vec::new();
        for RemotePart { node, committed, .. } in &self.parts {
            let node = &node.name;
            match committed {
                Some(reply) => add_notes(&mut notes, node, reply),
                None => notes.push(Note::advice(format!(
                    "no reply from {node} after the commit; its fault expires at {}",
                    self.lease_ends
                ))),
            }
        }
        notes
    }

    fn read(&self) -> Result<FaultEvidence> {
        let mut evidence = FaultEvidence::default();
        for part in self.parts.iter().filter(|part| part.has_rules()) {
            evidence.add(part.evidence(false)?);
        }
        Ok(evidence)
    }

    fn has_ended(&self) -> bool {
        !self.parts.iter().any(RemotePart::has_rules) || self.parts.iter().any(RemotePart::is_replaced)
    }

    fn view(&self) -> FaultView<'_> {
        FaultView::of_remote_nodes(self.parts.iter().map(RemotePart::view).collect())
    }

    fn yield_to(&mut self, newer: &Injected) -> FaultEvidence {
        let mut evidence = FaultEvidence::default();
        self.parts.retain(|part| {
            let packets = newer.final_count_of(&part.plan.fault.name, || Some(part.namespace.clone()));
            evidence.add(FaultEvidence { packets, ..FaultEvidence::default() });
            packets.is_none()
        });
        evidence
    }

    fn has_run_out(&self) -> bool {
        self.planned_end.is_some_and(|end| end <= Instant::now())
    }

    fn is_remote(&self) -> bool {
        true
    }

    fn remove(&mut self) -> HealedFault {
        let mut healed = HealedFault::default();
        for result in self.heal_parts() {
            match result {
                Ok(evidence) => healed.evidence.add(evidence),
                Err(error) => healed.errors.push(ErrorReport::from(&error)),
            }
        }
        healed.notes.extend(healed.evidence.dropped.and_then(Dropped::note));
        healed
    }

    /// Heals the nodes that are reachable.
    fn roll_back(mut self: Box<Self>, cause: Error) -> Error {
        let mut healed = Vec::new();
        let mut remaining = Vec::new();
        for (result, part) in self.heal_parts().into_iter().zip(self.parts.iter().filter(|part| part.has_rules())) {
            match result {
                Ok(_) => healed.push(part.node.name.as_str()),
                Err(error) => {
                    log::debug!("{error:#}");
                    remaining.push(part.node.name.as_str());
                }
            }
        }
        // The caller tries again with another name.
        if remaining.is_empty() && is_of::<NameTaken>(&cause) {
            return cause;
        }
        let list = |prefix: &str, nodes: &[&str]| {
            if nodes.is_empty() { String::new() } else { format!("; {prefix} {}", nodes.join(", ")) }
        };
        let expires = format!("the fault expires at {} on", self.lease_ends);
        anyhow!("{cause:#}{}{}", list("rolled back on", &healed), list(&expires, &remaining))
    }
}

/// A gap keeps its text, because the host's evidence repeats it.
fn add_notes(notes: &mut Vec<Note>, host: &str, reply: &Committed) {
    for mut note in reply.notes.iter().cloned() {
        if !note.is_gap() {
            note.text = format!("{host}: {note}");
        }
        if !notes.contains(&note) {
            notes.push(note);
        }
    }
}
