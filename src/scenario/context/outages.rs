//! The nodes that a run has killed, stopped or paused, and not yet brought back. This module does no I/O.
//!
//! Every health check of the run reports here, so that a member which returns only for a while is noticed too.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::cleanup::verb::Verb;
use crate::cluster::{Snapshot, Vitals};

/// What can show that a node is down.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::scenario) enum ConfirmedBy {
    /// The lab confirms its own actions, and has no supervisor.
    Lab,
    /// The API confirms the deletion of a pod, and a finalizer keeps a stopped one down.
    Kubernetes,
    /// The engine confirms its action, but a supervisor may start the container again.
    Engine,
    HealthCheck,
    Nothing,
}

#[derive(Clone)]
pub(in crate::scenario) struct Outage {
    pub(in crate::scenario) node: String,
    pub(in crate::scenario) verb: Verb,
    pub(in crate::scenario) step: String,
    pub(in crate::scenario) confirmed_by: ConfirmedBy,
    pub(in crate::scenario) before: Vitals,
    /// The time limit of each check of the member.
    pub(in crate::scenario) timeout: Duration,
    /// When the failure was confirmed.
    pub(in crate::scenario) since: Instant,
    /// The number of later health checks that the member has answered.
    pub(in crate::scenario) responses: usize,
    pub(in crate::scenario) has_restarted: bool,
    /// Whether a condition has required the member to be up again, which shows that its return is intended.
    pub(in crate::scenario) is_awaited: bool,
}

impl Outage {
    /// A server that was still starting may have opened a port just before its pause, and keeps it.
    pub(in crate::scenario) fn shows_restart(&self, now: &Vitals) -> bool {
        self.verb != Verb::Pause && now.has_new_listener(&self.before)
    }

    /// A `tcp` check can mistake a close caused by a fault for a response, so two responses are required.
    pub(in crate::scenario) fn was_seen_back(&self) -> bool {
        self.has_restarted || self.responses > 1
    }
}

#[derive(Default)]
pub(in crate::scenario) struct Outages(BTreeMap<String, Outage>);

impl Outages {
    pub(in crate::scenario) fn insert(&mut self, outage: Outage) {
        self.0.insert(outage.node.clone(), outage);
    }

    pub(in crate::scenario) fn get(&self, node: &str) -> Option<&Outage> {
        self.0.get(node)
    }

    pub(in crate::scenario) fn take(&mut self, is_selected: impl Fn(&Outage) -> bool) -> Vec<Outage> {
        let taken = self.0.values().filter(|outage| is_selected(outage)).cloned().collect();
        self.0.retain(|_, outage| !is_selected(outage));
        taken
    }

    pub(in crate::scenario) fn mark_awaited(&mut self, nodes: &[String]) {
        for outage in self.0.values_mut() {
            outage.is_awaited |= nodes.contains(&outage.node);
        }
    }

    /// Takes in a health check that began at `start`.
    pub(super) fn observe(&mut self, snapshot: &Snapshot, start: Instant) {
        for outage in self.0.values_mut().filter(|outage| outage.since < start) {
            let Some(view) = snapshot.view(&outage.node, None) else { continue };
            outage.responses += usize::from(view.live() == Some(true));
            outage.has_restarted |= outage.shows_restart(&Vitals::of(&view.answer));
        }
    }
}
