//! Finds the members on which the service may have a watch.
//!
//! On the user's cluster, other clients watch too. drill counts their watches whenever the service has no connection:
//! before its start, on members that it does not use, and under `dead-process`, which also ends the member's side.

use std::slice;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::{State, Turn};
use crate::cleanup::cancel::CancelToken;
use crate::drill::etcd::judge::{Census, OpenWatches, Recording};
use crate::drill::etcd::plan::{Failure, REFUSED, Victims};
use crate::drill::service::Log;

/// A client that polls has no watch between two polls, so one reading is not enough.
const READINGS: usize = 2;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl State<'_> {
    /// Call this before the service starts.
    pub(super) fn count_foreign_watches(&mut self, cancel: &CancelToken) -> Result<()> {
        let start = Instant::now();
        while self.census.since(start).len() < READINGS {
            ensure!(cancel.sleep(POLL_INTERVAL), "interrupted");
        }
        self.owners.count_foreign(recent_watches(&self.census.since(start), u64::min));
        Ok(())
    }

    /// Call this once the service has worked without a fault since `since`.
    pub(super) fn count_own_watches(&mut self, log: &Log, since: Duration) {
        let open = recent_watches(&self.census.since(log.start), u64::min);
        let mut unconnected = open.clone();
        unconnected.retain(|member, _| !self.stays_connected(member, log, since));
        self.owners.count_foreign(unconnected);
        self.owners.count_own(&open);
    }

    /// The members on which the service may have a watch now. It has worked since `since`.
    pub(super) fn members_with_watch(&self, log: &Log, since: Duration) -> Vec<String> {
        let mut members = self.etcd.names();
        members.retain(|member| self.member_reports_watch(member));
        if !self.etcd.is_private() {
            let open = recent_watches(&self.census.since(log.start), u64::max);
            members.retain(|member| self.stays_connected(member, log, since));
            members.retain(|member| !self.owners.are_all_foreign(member, &open));
        }
        members
    }

    /// A member may still count a watch that has left it, because the fault has dropped the close.
    pub(super) fn member_reports_watch(&self, member: &str) -> bool {
        let left = self.left.get(member).copied();
        let censuses = self.census.since(left.unwrap_or(self.disturbed));
        let readings: Vec<_> = censuses.iter().filter_map(|(_, census)| census.of(member)).collect();
        let is_exact = left.is_none() || self.etcd.is_private();
        let mut recent = readings.iter().rev().take(READINGS);
        recent.any(|now| if is_exact { now.open > 0 } else { now.has_new_since(&readings[0]) })
    }

    fn stays_connected(&self, member: &String, log: &Log, since: Duration) -> bool {
        log.sockets.stays_connected(&self.etcd.endpoints_of(slice::from_ref(member)), since)
    }
}

impl Turn<'_, '_> {
    /// Call this at the end of the failure. It corrects the round's assumption if the victims have kept all watches.
    pub(super) fn learn_watch_owners(&mut self, Recording { before, fault, seen, effect, .. }: &mut Recording) {
        let owners = &mut self.state.owners;
        owners.have_moved |= effect.is_real();
        if !before.is_shared || self.plan.failure != Failure::Fault(REFUSED) {
            return;
        }

        let victims = &before.roles.members;
        let earlier = &seen.censuses[..seen.censuses.partition_point(|(at, _)| *at < fault.requested)];
        let later = &seen.censuses[seen.censuses.partition_point(|(at, _)| *at < fault.active)..];
        let mut remaining = recent_watches(later, u64::min);
        remaining.retain(|member, _| victims.contains(member));
        if remaining.len() < victims.len() {
            return;
        }
        if self.plan.victims == Victims::All {
            owners.have_moved = false;
        }
        owners.count_foreign(remaining);
        owners.count_own(&recent_watches(earlier, u64::min));

        let open = recent_watches(earlier, u64::max);
        if victims.iter().all(|victim| owners.are_all_foreign(victim, &open)) {
            before.has_watch_on_victim = false;
            before.counts.watches = 0;
            // An idle connection has counted as used only because of those watches.
            if before.failing.is_subset(&before.unused) {
                before.roles.members_in_use.retain(|member| !victims.contains(member));
            }
        }
    }
}

/// Combines the last readings of each member.
fn recent_watches(censuses: &[(Duration, Census)], combine: fn(u64, u64) -> u64) -> OpenWatches {
    let mut open = OpenWatches::new();
    let Some((_, last)) = censuses.last() else { return open };
    for member in last.watches.keys() {
        let readings = censuses.iter().rev().filter_map(|(_, census)| census.of(member)).take(READINGS);
        if let Some(count) = readings.map(|reading| reading.open).reduce(combine) {
            open.insert(member.clone(), count);
        }
    }
    open
}
