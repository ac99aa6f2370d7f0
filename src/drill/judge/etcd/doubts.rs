//! The ways in which a round of `--etcd` can prove nothing.
//!
//! Many requests never need etcd, such as a health check or a read from a cache. A round with such requests passes only
//! if the service's own traffic has moved to another member.

use super::{EtcdHistory, Problem, WatchState};
use crate::drill::judge::measured::Measured;
use crate::drill::judge::{Evidence, MARGIN};
use crate::drill::spec::{Demand, Victims};
use crate::fault::time::text;
use crate::inject::{Flow, Verdict};

pub(in crate::drill) const WRITE_AND_WAIT: &str = "use a --request that needs etcd, such as a script that writes a key with etcdctl and waits until the service shows it";

impl Evidence<'_> {
    /// Why the failure may not have reached the service.
    pub(super) fn doubt_about_failure(&self, etcd: &EtcdHistory, measured: &Measured) -> Option<Problem> {
        let reasons = self.untested(None, self.fault.missed_error.as_ref());
        if !reasons.is_empty() {
            let hint = self.fault.missed_error.as_ref().and(self.untested_hint(None));
            return Some(Problem { reasons, hint, ..Problem::untested("inconclusive", String::new(), None) });
        }
        if let Err(health) = &etcd.confirmed {
            let reason = format!("the health checks did not confirm the failure: {health}");
            return Some(Problem::untested("the failure was not confirmed", reason, None));
        }
        if let Some(server) = etcd.bypass {
            let reason = format!("the service received data from {server}, which is not a known address of a member");
            return Some(Problem::untested(
                "reached an unknown address",
                reason,
                Some("add that address to its member in a nodes file"),
            ));
        }
        if self.is_missed(etcd, measured) {
            let reason = format!("the service did not use {} during the failure", etcd.victims());
            let problem = Problem::untested("the failure did not affect the service", reason, Some(WRITE_AND_WAIT));
            let has_worked = self.failure_under_fault(etcd).is_none() && measured.reported_recovery.is_some();
            if has_worked && let Some(missing_watch) = self.doubt_about_watch(etcd) {
                return Some(missing_watch);
            }
            return Some(Problem { is_harmless_miss: has_worked, ..problem });
        }
        None
    }

    fn is_missed(&self, etcd: &EtcdHistory, measured: &Measured) -> bool {
        let has_hits = etcd.plan.fault_of_service().is_none() || self.fault.evidence.verdict() != Verdict::Untested;
        !(has_hits && self.has_met_failure(etcd, measured))
    }

    /// What the service's own results and sockets show. The traffic of members and checks is not among them.
    pub(super) fn has_met_failure(&self, etcd: &EtcdHistory, measured: &Measured) -> bool {
        let fault = self.fault;
        // An election affects every member, and its round starts only if the service uses one.
        if self.has_sent_to_peer_during_fault() || etcd.plan.victims == Victims::Leader {
            return true;
        }
        if etcd.plan.fault_of_service().is_none() {
            let mut connections = self.sockets.connections.iter();
            return connections.any(|one| one.first_seen <= fault.injected && one.last_established >= fault.requested);
        }
        let is_stuck = !self.limits_during_fault().overdue(&self.stalls_during_fault()).is_empty();
        self.has_reacted(measured) || is_stuck
    }

    fn has_reacted(&self, measured: &Measured) -> bool {
        measured.has_error_during_fault || measured.silence > self.pace.stall()
    }

    /// Why the successes under the fault may have come from a cache.
    pub(super) fn doubt_about_failover(&self, etcd: &EtcdHistory, measured: &Measured) -> Option<Problem> {
        if etcd.plan.demand == Demand::Nothing || self.limits.allows_offline {
            return None;
        }
        let limit = self.limits.gap?;
        let reason = match self.longest_time_without(self.data_from_healthy(), self.fault.active) {
            None => "received no data from a healthy member".into(),
            Some(time) if time > limit + MARGIN => format!("received no data from a healthy member for {}", text(time)),
            Some(time) if time > self.pace.stall() && !self.has_reacted(measured) && !self.has_traffic_moved(etcd) => {
                format!("nothing shows that its work has moved away from {}", etcd.victims())
            }
            Some(_) if self.has_reacted(measured) || etcd.has_events => return None,
            Some(_) => format!("{} received no data from a healthy member", etcd.left_behind.as_ref()?),
        };
        let reason = format!("the service kept answering, but {reason} (--allow-offline accepts that)");
        Some(Problem::untested("answered only from its cache", reason, Some(WRITE_AND_WAIT)))
    }

    pub(super) fn doubt_about_checks(&self, etcd: &EtcdHistory) -> Option<Problem> {
        self.doubt_about_watch(etcd).or_else(|| etcd.awaited_check.map(lacks_run_of))
    }

    fn doubt_about_watch(&self, etcd: &EtcdHistory) -> Option<Problem> {
        if self.limits.allows_offline || !self.is_watch_missing(etcd) {
            return None;
        }
        let reason = "a watch did not resume, and --request did not notice (--allow-offline accepts that)";
        Some(Problem::untested("its watch did not resume", reason.into(), Some(WRITE_AND_WAIT)))
    }

    /// The evidence for a failover if the requests do not need etcd. Data from a member that was in use anyway may be
    /// a lease or a ping, and a connection that stays with the failed member may be a watch.
    fn has_traffic_moved(&self, etcd: &EtcdHistory) -> bool {
        let has_watch_moved = etcd.has_events || etcd.watch == WatchState::Reopened;
        if etcd.plan.demand != Demand::Failover || !etcd.is_victim_in_use() || has_watch_moved {
            return true;
        }
        let mut sources = self.data_from_healthy().map(|timed| timed.exchange.contact.endpoint);
        let has_new_member = etcd.unused.is_empty() || sources.any(|source| etcd.unused.contains(&source));
        has_new_member && self.kept_connections(etcd).next().is_none() && !self.still_polls_victim()
    }

    /// A service can stay with a member that still answers, and open a new connection for each poll.
    fn still_polls_victim(&self) -> bool {
        let late = self.fault.injected + self.limits.gap.unwrap_or_default()..self.fault.ended();
        self.sockets.exchanges(Flow::Received).any(|timed| timed.exchange.is_peer && late.contains(&timed.before))
    }

    /// Whether there was a watch before the fault, and nothing shows that it works now. Events on a connection that also
    /// carries requests are harder to recognize, so they count only if that connection has stayed with the failed member.
    pub(super) fn is_watch_missing(&self, etcd: &EtcdHistory) -> bool {
        let mut kept = self.kept_connections(etcd);
        let has_frozen_watch = kept.any(|connection| self.had_frequent_events(connection));
        let needs_new_watch = etcd.watch == WatchState::OnFailedMember && !self.may_watch_have_survived(etcd);
        let has_lost_quiet_watch = needs_new_watch || etcd.has_lost_all_watches;
        !etcd.has_events && (has_frozen_watch || has_lost_quiet_watch || !etcd.report.watched_members.is_empty())
    }

    /// A watch that need not leave its member continues on a connection that has outlasted the fault.
    fn may_watch_have_survived(&self, etcd: &EtcdHistory) -> bool {
        let mut open = self.sockets.open_connections();
        etcd.plan.demand != Demand::Failover
            && open.any(|one| one.first_seen <= self.fault.injected && one.last.tcp.is_established())
    }
}

pub(super) fn lacks_run_of(option: &str) -> Problem {
    Problem::untested("a check did not run", format!("{option} gave no result while it had to succeed"), None)
}
