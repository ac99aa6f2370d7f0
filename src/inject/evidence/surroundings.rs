//! The namespaces whose sockets show a fault's effect.

use std::sync::OnceLock;

use anyhow::Result;

use crate::fault::{Fault, NetnsFacts};
use crate::inject::fault_plan::FaultPlan;
use crate::inject::plan::linked::linked_peers;
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;

/// A fault's target and its [`linked_peers`] at one time. Checks that share it list each namespace only once.
pub(in crate::inject) struct Surroundings<'a> {
    pub(super) target: Snapshot<'a>,
    fault: &'a Fault,
    facts: &'a NetnsFacts,
    linked_peers: OnceLock<Vec<Snapshot<'static>>>,
}

impl<'a> Surroundings<'a> {
    /// Reads nothing yet.
    pub(in crate::inject) fn of(plan: &'a FaultPlan) -> Self {
        Self::new(&plan.place.ns, &plan.fault, &plan.facts)
    }

    pub(super) fn new(ns: &'a NetNs, fault: &'a Fault, facts: &'a NetnsFacts) -> Self {
        Self { target: Snapshot::of(ns), fault, facts, linked_peers: OnceLock::new() }
    }

    pub(super) fn linked_peers(&self) -> Result<&[Snapshot<'static>]> {
        if let Some(peers) = self.linked_peers.get() {
            return Ok(peers);
        }
        let peers = linked_peers(&self.target, self.fault, self.facts)?;
        Ok(self.linked_peers.get_or_init(|| peers))
    }
}
