//! Follows the service's watches from member to member, by the members' own counts.
//!
//! If the failed member served a watch, the service must open one on another member before the heal, or receive events
//! from a healthy member. In the `flap-` and `all-` rounds, any member will do, and so will a connection that outlasts
//! the failure. One watch that resumes is enough.

use std::collections::BTreeMap;
use std::time::Instant;

use super::Turn;
use crate::drill::etcd::WatchLog;
use crate::drill::judge::{EtcdHistory, FaultHistory, WatchState};
use crate::drill::spec::Demand;

pub(super) struct ServiceWatches<'a> {
    log: &'a WatchLog,
    /// When the service's watch moved away from each member. The member may still count that watch, because the fault
    /// has dropped its end.
    moved_at: BTreeMap<String, Instant>,
}

impl<'a> ServiceWatches<'a> {
    pub(super) fn new(log: &'a WatchLog) -> Self {
        Self { log, moved_at: BTreeMap::new() }
    }

    pub(super) fn is_on(&self, member: &str) -> bool {
        match self.moved_at.get(member) {
            Some(moved) => self.log.has_new_watch(member, *moved),
            None => self.log.has_watch(member),
        }
    }

    fn is_on_any(&self, members: &[String]) -> bool {
        members.iter().any(|member| self.is_on(member))
    }
}

impl Turn<'_, '_> {
    pub(super) fn watch_before_fault(&self, victims: &[String]) -> WatchState {
        if self.state.watches.is_on_any(victims) {
            WatchState::OnFailedMember
        } else if self.state.watches.is_on_any(&self.state.etcd.names()) {
            WatchState::Elsewhere
        } else {
            WatchState::None
        }
    }

    pub(super) fn update_watch(&mut self, fault: &FaultHistory, etcd: &mut EtcdHistory) {
        if etcd.watch == WatchState::OnFailedMember && self.note_new_watch(fault, &etcd.report.members) {
            etcd.watch = WatchState::Reopened;
        }
        etcd.has_lost_all_watches =
            etcd.watch != WatchState::None && !self.state.watches.is_on_any(&self.state.etcd.names());
    }

    /// Returns whether a member has a new watch that counts. After a failover it must be on another member, and before
    /// the heal.
    fn note_new_watch(&mut self, fault: &FaultHistory, victims: &[String]) -> bool {
        let mut members = self.state.etcd.names();
        let since = match (self.plan.demand, fault.healed) {
            (Demand::Failover, Some(_)) | (Demand::Nothing, None) => return false,
            // An earlier reading may have missed a poll that began just before the outage.
            (Demand::Nothing, Some(healed)) => (fault.active + healed) / 2,
            _ => fault.requested,
        };
        let since = self.execution.client.log().start + since;
        let watches = &mut self.state.watches;
        members.retain(|member| watches.log.has_new_watch(member, since));
        if self.plan.demand == Demand::Failover {
            members.retain(|member| !victims.contains(member));
        }
        if members.is_empty() {
            return false;
        }

        for victim in victims.iter().filter(|victim| !members.contains(victim)) {
            watches.moved_at.insert(victim.clone(), Instant::now());
        }
        true
    }
}
