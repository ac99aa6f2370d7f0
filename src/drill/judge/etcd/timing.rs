//! Decides when a round of `--etcd` may heal its failure, and when it may end.
//!
//! A fault normally lasts for `--down`. It ends sooner if the round has failed, or if the service has shown beyond doubt
//! that it has left the member. Successes alone do not show that: a check that tolerates stale data succeeds at first,
//! and a lease that still depends on the member takes time to expire.

use std::time::Duration;

use super::EtcdHistory;
use crate::drill::judge::measured::Measured;
use crate::drill::judge::verdict::Findings;
use crate::drill::judge::{Assume, Evidence, MARGIN};
use crate::drill::spec::Demand;

/// For how long the service must work without an error before its fault ends. It covers one cycle of a flap.
const QUIET: Duration = Duration::from_secs(5);
/// A service that fails a third of its requests at random has this many successes in a row in under 1% of all tries.
const QUIET_SUCCESSES: u64 = 12;

/// With a slow request, `--settle` alone would accept a service that fails every third one.
const RECOVERY_SUCCESSES: u64 = 5;

impl Evidence<'_> {
    /// Whether the round has failed, whatever happens after the heal.
    pub(in crate::drill) fn has_service_failed(&self) -> bool {
        let Some(etcd) = &self.fault.etcd else { return false };
        self.exit_or_failed_check(etcd).is_some() || self.failure_under_fault(etcd).is_some()
    }

    pub(in crate::drill) fn may_heal_service(&self) -> bool {
        let Some(etcd) = &self.fault.etcd else { return true };
        let fault = self.fault;
        if self.has_service_failed() {
            return etcd.confirmed.is_ok() || fault.end >= fault.planned_end;
        }
        // A run of a check takes at most the limit, and the one before it may not have counted.
        if etcd.awaited_check.is_some() && fault.end < fault.planned_end + fault.down * 2 {
            return false;
        }
        // This wait ends, because an error after the limit fails the round.
        if etcd.plan.demand == Demand::Failover && !self.have_errors_stopped(QUIET) {
            return false;
        }
        self.is_fault_over() || self.assuming(Assume::Worst).has_left_for_good(etcd)
    }

    fn has_left_for_good(&self, etcd: &EtcdHistory) -> bool {
        let fault = self.fault;
        let Ok(confirmed) = etcd.confirmed else { return false };
        let Some(streak) = self.trace.streak(confirmed, fault.end, self.pace.stall(), self.assume) else {
            return false;
        };
        let is_long = self.trace.pauses.unpaused(streak.first, streak.last) >= QUIET
            && self.trace.count_successes(streak.first) >= QUIET_SUCCESSES;
        if etcd.plan.demand == Demand::Nothing || self.is_watch_missing(etcd) || etcd.left_behind.is_some() || !is_long
        {
            return false;
        }

        let since = fault.end.saturating_sub(QUIET.saturating_sub(MARGIN));
        let still_uses_victim =
            self.sockets.open_connections().next().is_some() || !self.sockets.peer_contacts(since).is_empty();
        let unserved = self.longest_time_without(self.data_from_healthy(), since);
        let is_each_success_served = unserved.is_some_and(|time| time <= self.pace.stall());
        !still_uses_victim && is_each_success_served && self.has_met_failure(etcd, &Measured::new(self))
    }

    /// Once errors have returned after a success, the service needs a longer streak, as under the fault.
    fn is_recovery_steady(&self) -> bool {
        let Some(streak) = self.recovery_streak() else { return false };
        let mut needed = Duration::ZERO;
        let mut last_error = None;
        let after_heal = self.trace.since(self.fault.recovery_start()).iter();
        for event in after_heal.skip_while(|event| event.error().is_some()).filter(|event| event.error().is_some()) {
            let interval = event.at.saturating_sub(last_error.unwrap_or(event.at));
            needed = needed.max(QUIET).max(interval * 2);
            last_error = Some(event.at);
        }
        streak.last >= streak.first + needed && self.trace.count_successes(streak.first) >= RECOVERY_SUCCESSES
    }

    /// Whether the service has recovered, or has had its time to do so.
    pub(in crate::drill) fn is_service_settled(&self) -> bool {
        let Some(etcd) = &self.fault.etcd else { return true };
        if self.has_service_failed() {
            return true;
        }
        let waited = self.trace.pauses.unpaused(self.fault.recovery_start(), self.fault.end);
        let limit = self.limits.for_recovery();
        if etcd.awaited_check.is_some() {
            return waited > limit + self.fault.down * 2;
        }

        let start = self.fault.recovery_start();
        let streak = self.trace.streak(start, self.fault.end, self.pace.stall(), self.assume);
        let is_steady = self.is_recovery_steady();
        let is_watch_awaited = self.is_watch_missing(etcd) && etcd.plan.demand == Demand::Nothing;
        let has_recovered = is_steady && Measured::new(&self.assuming(Assume::Worst)).recovery.is_some();
        if has_recovered && !is_watch_awaited && !self.is_recovery_undecided() {
            return true;
        }
        if !Findings::of(self).after.is_empty() {
            return true;
        }

        // A streak that has begun in time may still become steady, and a connection may have a longer limit.
        let may_become_steady =
            !is_steady && streak.is_some_and(|streak| self.since_recovery_start(streak.first) <= limit);
        let longest_limit = limit.max(self.limits.stuck.unwrap_or_default());
        let is_stall_undecided = self.is_recovery_undecided() && waited <= longest_limit + limit;
        waited > limit && !may_become_steady && !is_stall_undecided
    }
}
