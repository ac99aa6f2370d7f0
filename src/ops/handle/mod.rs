//! One handle for an active fault, whether this process, remote sessions or the root session hold it.

pub(super) mod backend;

use std::sync::Arc;

use anyhow::{Error, Result};

use self::backend::Backend;
use super::stale::moved_peers;
use crate::cluster::Cluster;
use crate::fault::Partition;
use crate::inject::{Cause, EarlyEnd, FaultEvidence, FlapEvent, HealedFault, Injected};

/// Adds what only the cluster knows to the evidence of the backend. Dropping the handle leaves the fault to its lifetime.
pub(crate) struct FaultHandle<B: Backend + ?Sized = dyn Backend> {
    backend: Box<B>,
    context: FaultContext,
    /// The early ends and contacts that the backend does not know, or may no longer know. It has no counts.
    recorded: FaultEvidence,
    /// Set once the lease or flap has ended. Later changes of the nodes do not count.
    is_over: bool,
    has_rules: bool,
    healed: Option<HealedFault>,
}

/// What was known about a fault when it was planned.
pub(crate) struct FaultContext {
    pub(super) cluster: Arc<Cluster>,
    pub(super) partition: Option<Partition>,
    /// Nodes that the partition would include if they were running.
    pub(super) left_out: Vec<String>,
    pub(super) notes: Vec<String>,
}

impl FaultContext {
    pub(crate) fn new(cluster: Arc<Cluster>) -> Self {
        Self { cluster, partition: None, left_out: Vec::new(), notes: Vec::new() }
    }
}

impl<B: Backend + ?Sized> FaultHandle<B> {
    pub(crate) fn new(backend: Box<B>, context: FaultContext) -> Self {
        Self { backend, context, recorded: FaultEvidence::default(), is_over: false, has_rules: true, healed: None }
    }

    pub(crate) fn backend(&self) -> &B {
        &self.backend
    }

    pub(crate) fn injected(&self) -> Injected<'_> {
        let injected = self.backend.injected();
        Injected { partition: self.context.partition.clone().or(injected.partition), ..injected }
    }

    pub(crate) fn notes(&self) -> Vec<String> {
        [self.context.notes.clone(), self.backend.notes()].concat()
    }

    /// Whether the fault ends with this process.
    pub(crate) fn is_held(&self) -> bool {
        self.backend.is_held()
    }

    /// Starts the schedule of a flapping fault. Does nothing for other faults.
    pub(crate) fn start_flapping(&mut self, listener: impl Fn(FlapEvent) + Send + 'static) -> Result<()> {
        self.backend.start_flapping(Box::new(listener))
    }

    /// The outcome so far. Only [`heal`](Self::heal) is sure to notice peers that have moved.
    pub(crate) fn evidence(&self) -> Result<FaultEvidence> {
        let mut evidence =
            self.healed.as_ref().map_or_else(|| self.backend.evidence(), |done| Ok(done.evidence.clone()))?;
        evidence.add(self.recorded.clone());
        Ok(evidence)
    }

    /// Gives up the namespaces in which `newer`, a fault of the same holder, has replaced this one. That is no early end.
    pub(crate) fn yield_to(&mut self, newer: &Injected) {
        self.backend.yield_to(newer);
    }

    /// Whether nothing is left to hold, because flapping is over or the fault was healed or replaced.
    pub(crate) fn has_ended(&self) -> bool {
        !self.has_rules || self.backend.has_ended()
    }

    /// Whether the fault has neither ended nor reached the end of its lease.
    pub(crate) fn is_active(&mut self) -> bool {
        self.check_planned_end();
        !self.is_over && !self.has_ended()
    }

    /// Call this on a wake signal. Heals the fault if another process is waiting to replace it.
    pub(crate) fn poll(&mut self) {
        self.check_planned_end();
        if self.has_rules && !self.is_over && self.backend.has_successor() {
            self.end_early(Cause::Replaced.with("another process replaced it"));
        }
    }

    /// Records the early ends so far, whose evidence may be gone by the time the fault is healed.
    pub(crate) fn record_early_ends(&mut self) {
        self.check_planned_end();
        if !self.is_over && self.has_rules {
            let evidence = self.backend.evidence().unwrap_or_else(|error| FaultEvidence::unverified(&error));
            self.recorded.add(FaultEvidence { packets: None, dropped: None, ..evidence });
            self.record_node_changes();
        }
    }

    /// For a fault on remote nodes, which the fault itself may have cut off: records only what this host can see.
    pub(crate) fn record_local_changes(&mut self) {
        self.check_planned_end();
        if !self.is_over && self.has_rules {
            self.record_node_changes();
        }
    }

    /// Takes the final evidence if the lease or flap has just ended. Cheap enough to poll.
    pub(crate) fn check_planned_end(&mut self) {
        if self.has_rules && self.backend.check_planned_end() && !std::mem::replace(&mut self.is_over, true) {
            self.record_node_changes();
        }
    }

    fn record_node_changes(&mut self) {
        let FaultContext { cluster, left_out, .. } = &self.context;
        let injected = self.backend.injected();
        let moved = injected.faults().into_iter().flat_map(|fault| moved_peers(cluster, &fault.peers));
        self.recorded.early_ends.extend(moved.map(|text| Cause::Moved.with(text)));
        let is_present = |name: &&String| cluster.node(name).and_then(|node| cluster.require_present(node)).is_ok();
        let started =
            |node| Cause::Restarted.with(format!("node {node} started after the partition and is not part of it"));
        self.recorded.early_ends.extend(left_out.iter().filter(is_present).map(started));
    }

    /// Removes the rules before the planned end, unless they are gone already.
    pub(crate) fn end_early(&mut self, reason: EarlyEnd) {
        if self.has_rules {
            self.recorded.early_ends.insert(reason);
            self.remove_rules();
        }
    }

    /// Removes the rules without the slow restart and DNS checks of [`heal`](Self::heal).
    pub(crate) fn remove_rules(&mut self) {
        self.has_rules = false;
        self.backend.remove_rules();
    }

    /// Heals the fault in every namespace that can be reached. Later calls return the same result.
    pub(crate) fn heal(&mut self) -> HealedFault {
        if let Some(healed) = &self.healed {
            return healed.clone();
        }
        self.remove_rules();
        let mut healed = self.backend.heal();
        if !self.is_over {
            self.record_node_changes();
        }
        healed.evidence.add(std::mem::take(&mut self.recorded));
        self.healed.insert(healed).clone()
    }

    /// Undoes a commit that could not be reported or completed. Returns `cause` with the result added.
    pub(crate) fn roll_back(self, cause: Error) -> Error {
        self.backend.roll_back(cause)
    }
}
