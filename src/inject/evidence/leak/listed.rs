//! The leak check of `probe`, for a fault that any process may have injected.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::stopped::End;
use super::{Baseline, CheckedFault};
use crate::fault::{Fault, NetnsFacts};
use crate::id::ProcessId;
use crate::inject::evidence::shared::SharedReadings;
use crate::inject::evidence::surroundings::Surroundings;
use crate::inject::netns::processes;
use crate::inject::plan::facts_of_listed;
use crate::inject::read::active::ActiveFault;
use crate::inject::read::facts;
use crate::inject::read::survey::{Surveyed, read};
use crate::linux::snapshot::Snapshot;

/// Long enough for a heartbeat that is sent once a second.
const MIN_DURATION: Duration = Duration::from_millis(1200);

/// A leak check that has begun.
pub(crate) struct LeakProbe<'a> {
    namespace: &'a Surveyed,
    fault: Fault,
    facts: NetnsFacts,
    peer_pids: Vec<ProcessId>,
    /// `None` if there is nothing to check.
    baseline: Option<Baseline>,
}

impl<'a> LeakProbe<'a> {
    /// `None` if the kernel does not store enough about the fault, or if it may be flapping.
    pub(crate) fn start(namespace: &'a Surveyed, listed: &ActiveFault) -> Result<Option<Self>> {
        let may_flap = listed.owner.is_some() && listed.lease().is_some();
        let names_programs = listed.scope.is_some() || listed.separates_processes();
        if may_flap || names_programs || !listed.is_active() {
            return Ok(None);
        }
        let Some(fault) = listed.fault() else { return Ok(None) };

        let snapshot = Snapshot::of(&namespace.place.ns);
        let facts = facts_of_listed(&snapshot, &fault, &facts::read(&snapshot, Some(&namespace.nft))?)?;
        let mut peer_pids = Vec::new();
        if listed.is_about_processes() {
            peer_pids = processes::find(&snapshot, &fault.peers, &facts.here)?.pids;
        }

        let mut probe = Self { namespace, fault, facts, peer_pids, baseline: None };
        probe.baseline =
            probe.checked().baseline(&Surroundings::new(&namespace.place.ns, &probe.fault, &probe.facts))?;
        Ok(Some(probe))
    }

    /// Describes the leaks since the start. Waits first if the fault has left open any connection that could leak.
    pub(crate) fn finish(self) -> Result<Option<String>> {
        let Some(baseline) = &self.baseline else { return Ok(None) };
        if self.has_open_connections(baseline)? {
            std::thread::sleep((baseline.taken + MIN_DURATION).saturating_duration_since(Instant::now()));
        }

        let Some(text) = self.checked().describe_leaks(baseline, &SharedReadings::default())? else { return Ok(None) };
        let has_lasted = read(&self.namespace.nft)?.iter().any(|listed| listed.is(&self.fault) && listed.is_active());
        if !has_lasted {
            return Ok(None);
        }
        Ok(Some(text))
    }

    fn has_open_connections(&self, baseline: &Baseline) -> Result<bool> {
        let stopped = self.checked().stopped_traffic(&Snapshot::of(&self.namespace.place.ns))?;
        for socket in baseline.own.sockets.values().filter(|socket| socket.is_established()) {
            let this_end = End { address: socket.local, inode: Some(socket.inode) };
            let other_end = End { address: socket.remote, inode: None };
            if stopped.includes(this_end, other_end) || stopped.includes(other_end, this_end) {
                return Ok(true);
            }
        }
        Ok(baseline.linked.iter().any(|(_, counts)| !counts.sockets.is_empty()))
    }

    fn checked(&self) -> CheckedFault<'_> {
        CheckedFault {
            ns: &self.namespace.place.ns,
            fault: &self.fault,
            facts: &self.facts,
            peer_pids: &self.peer_pids,
            missed: &[],
            program: None,
        }
    }
}
