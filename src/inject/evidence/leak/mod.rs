//! Checks a fault's effect with counts that its rules do not produce. A *leak* is traffic that passed although the
//! fault promised to stop it.
//!
//! A false alarm fails a sound test, so every step claims nothing where it cannot tell. The caller must make sure that
//! the fault was active from the [`Baseline`] until the end of the check.
//!
//! The counts are those of TCP sockets in the target and, on a router or bridge, in the peers that are attached only to
//! it by veths, if the fault has at most 64 peers. A device's frames count only if the whole target is dead without
//! exceptions and the device has no queue.

mod bypass;
mod compare;
mod counts;
mod listed;
mod stopped;
#[cfg(test)]
mod tests;
mod watch;

use std::collections::HashSet;
use std::time::Instant;

use anyhow::{Result, bail};

use self::bypass::BypassWatch;
use self::compare::{Leak, find_leaks};
use self::counts::Counts;
pub(crate) use self::listed::LeakProbe;
use self::stopped::{StoppedTraffic, checked_sockets, has_promise, silent_devices};
pub(in crate::inject) use self::watch::LeakWatch;
use crate::fault::{Fault, NetnsFacts, ResolvedPeer};
use crate::id::{Inode, NetnsId, ProcessId};
use crate::inject::evidence::shared::{SharedReadings, SocketReading};
use crate::inject::evidence::surroundings::Surroundings;
use crate::inject::fault_plan::FaultPlan;
use crate::inject::plan::linked::linked_peers;
use crate::inject::scope::Program;
use crate::linux::netns::NetNs;
use crate::linux::process::Stat;
use crate::linux::snapshot::Snapshot;

/// A fault in the namespace that has its rules.
#[derive(Clone, Copy)]
struct CheckedFault<'a> {
    ns: &'a NetNs,
    fault: &'a Fault,
    facts: &'a NetnsFacts,
    /// The peers' local processes at the injection. Empty unless the fault is about processes.
    peer_pids: &'a [ProcessId],
    /// The failed servers' other addresses.
    missed: &'a [ResolvedPeer],
    program: Option<&'a Program>,
}

/// The counts at a time when the fault was already active.
pub(in crate::inject) struct Baseline {
    taken: Instant,
    own: Counts,
    /// The counts of each peer behind a router or bridge.
    linked: Vec<(NetnsId, Counts)>,
    /// `None` if the fault misses no address.
    bypass: Option<Result<BypassWatch>>,
}

impl<'a> CheckedFault<'a> {
    fn of_plan(plan: &'a FaultPlan) -> Self {
        Self {
            ns: &plan.place.ns,
            fault: &plan.fault,
            facts: &plan.facts,
            peer_pids: &plan.peer_pids,
            missed: &plan.missed,
            program: plan.program.as_deref(),
        }
    }

    /// `None` if the fault promises nothing that can be checked.
    fn baseline(self, surroundings: &Surroundings) -> Result<Option<Baseline>> {
        if !has_promise(self.fault, self.facts) {
            return Ok(None);
        }
        let snapshot = &surroundings.target;
        let own = snapshot.batch(|| self.own_counts(snapshot))?;

        let mut linked = Vec::new();
        for peer in surroundings.linked_peers()? {
            // The peer's namespace may be disappearing.
            if let Ok(sockets) = peer.tcp_sockets() {
                linked.push((peer.ns()?.id()?, Counts::of(sockets)));
            }
        }

        let mut bypass = None;
        if !self.missed.is_empty() {
            bypass = Some(BypassWatch::start(self.missed, snapshot, surroundings.linked_peers()?));
        }
        Ok(Some(Baseline { taken: Instant::now(), own, linked, bypass }))
    }

    /// Describes the leaks since the baseline in one line. `None` if there are none.
    fn describe_leaks(self, baseline: &Baseline, shared: &SharedReadings) -> Result<Option<String>> {
        if let Some(text) = self.describe_grown_counts(baseline, shared)? {
            return Ok(Some(text));
        }
        match &baseline.bypass {
            Some(Ok(bypass)) => bypass.find(self.fault),
            Some(Err(error)) => bail!("cannot watch the peer's other addresses: {error:#}"),
            None => Ok(None),
        }
    }

    fn describe_grown_counts(self, baseline: &Baseline, shared: &SharedReadings) -> Result<Option<String>> {
        let reading = shared.sockets(self.ns)?;
        let leaks = self.leaks_since(baseline, &reading)?;

        let Some(worst) = leaks.iter().max_by_key(|leak| leak.bytes()) else { return Ok(None) };
        let text = worst.describe(&|inode| describe_socket_owner(&reading.snapshot, inode));
        Ok(Some(if leaks.len() > 1 { format!("{text} (and {} more)", leaks.len() - 1) } else { text }))
    }

    fn leaks_since(self, baseline: &Baseline, reading: &SocketReading) -> Result<Vec<Leak>> {
        let snapshot = &reading.snapshot;
        let elapsed = reading.began.saturating_duration_since(baseline.taken);
        let own = self.own_counts(snapshot)?;
        let mut leaks = find_leaks(&self.stopped_traffic(snapshot)?, &baseline.own, &own, elapsed);
        if baseline.linked.is_empty() {
            return Ok(leaks);
        }

        for peer in linked_peers(snapshot, self.fault, self.facts)? {
            let id = peer.ns()?.id()?;
            // The peer's namespace may be new or disappearing.
            if let Some((_, before)) = baseline.linked.iter().find(|(known, _)| *known == id)
                && let Ok(stopped) = StoppedTraffic::behind(snapshot, &peer, self.fault)
                && let Ok(sockets) = peer.tcp_sockets()
            {
                leaks.extend(find_leaks(&stopped, before, &Counts::of(sockets), elapsed));
            }
        }
        Ok(leaks)
    }

    fn own_counts(self, snapshot: &Snapshot) -> Result<Counts> {
        let sockets = checked_sockets(snapshot, self.fault, self.facts, self.peer_pids)?;
        Counts::of(sockets).with_frames(snapshot, &silent_devices(snapshot, self.fault, self.facts)?)
    }

    fn stopped_traffic(self, snapshot: &Snapshot) -> Result<StoppedTraffic<'a>> {
        let mut stopped = StoppedTraffic::here(snapshot, self.fault, self.facts, self.peer_pids)?;
        if let Some(program) = self.program {
            stopped.program_sockets = program.socket_inodes()?;
        }
        Ok(stopped)
    }
}

/// Names the process that has this socket open.
fn describe_socket_owner(snapshot: &Snapshot, inode: Inode) -> String {
    let inodes = HashSet::from([inode]);
    let owner = snapshot.processes().socket_owners(&inodes).find_map(|pid| Some((pid, Stat::of(pid)?.name)));
    owner.map_or("an unknown process".into(), |(pid, name)| format!("process {pid} ({name:?})"))
}

/// The gap that a failed check leaves.
pub(crate) fn describe_failed_leak_check(error: &anyhow::Error) -> String {
    format!("cannot check whether traffic passes the fault: {error:#}")
}
