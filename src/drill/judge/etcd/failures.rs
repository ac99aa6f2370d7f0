//! The ways in which a service fails a round of `--etcd`, each with its usual cure.

use std::time::Duration;

use super::{EtcdHistory, Problem};
use crate::drill::judge::measured::Measured;
use crate::drill::judge::overdue::describe;
use crate::drill::judge::stalls::{Stall, Stalled};
use crate::drill::judge::verdict::Findings;
use crate::drill::judge::{Evidence, MARGIN};
use crate::drill::spec::{Action, Demand};
use crate::fault::time::text;
use crate::inject::Flow;

/// Shorter gaps between successes also occur on a busy machine.
const LONG_WAIT: Duration = Duration::from_secs(4);

const STAY_UP: &str = "keep retrying instead of exiting, or use --allow-restart if a supervisor restarts the service";
const OWN_CLOCK: &str = "time the lease locally; if it cannot be renewed, release its locks before it expires, and \
                         acquire them again after reconnecting";
const LONG_LEASE: &str = "if the lease is longer than the limit, increase --max-gap";
const KEEP_WORKING: &str = "check what the service does after an error from etcd; an expired lease must be replaced, \
                            together with its locks and keys";
const REQUIRE_LEADER: &str = "a member without a quorum still answers keepalives; require a leader (WithRequireLeader in Go, or \
                              the gRPC metadata hasleader=true), and switch members after a timeout or an error";
const TIME_OUT: &str = "give each request a deadline, and each watch a keepalive (DialKeepAliveTime and \
                        DialKeepAliveTimeout in Go); then reconnect to another member";
const ALL_MEMBERS: &str = "give the service all members, and make it switch to another one after an error";
const AVOID_MEMBER: &str = "the service keeps sending some requests to the failed member; retry them on another one, and \
                            close a connection that has timed out";
const SHORTER_WAITS: &str =
    "shorten the service's timeouts and its backoff, and resume each watch from its last revision";
const CATCH_UP: &str = "reconnect with a short backoff, resume each watch from its last revision or read its keys again, \
                        and replace a lease that has expired";

impl<'a> Evidence<'a> {
    pub(super) fn exit_or_failed_check(&self, etcd: &EtcdHistory) -> Option<Problem> {
        if !self.limits.allows_restart
            && let Some(exit) = self.exit()
        {
            let reason = format!("{}, the service {}", self.describe_time(exit.at), exit.error()?);
            return Some(Problem::failed("exited", vec![reason], STAY_UP));
        }
        let check = etcd.failed_check.as_ref()?;
        let reason = format!("{}, {} failed: {}", self.describe_time(check.at), check.option, check.message);
        let hint = match check.option {
            "--when-alone" => format!("{OWN_CLOCK}; {LONG_LEASE}"),
            _ if etcd.plan.leaves_service_alone() => OWN_CLOCK.into(),
            _ => KEEP_WORKING.into(),
        };
        Some(Problem::failed(format!("{} failed", check.option), vec![reason], &hint))
    }

    fn describe_time(&self, at: Duration) -> String {
        match self.fault.healed {
            Some(healed) if at > healed => format!("{} after the heal", text(at.saturating_sub(healed))),
            _ => format!("{} into the failure", text(at.saturating_sub(self.fault.injected))),
        }
    }

    /// The connections that were in use before the fault, and have stayed open and silent for half of the limit. One of
    /// them may explain a failure, even if it carries both a watch and requests and so shows no stall.
    pub(super) fn suspect_stalls(&self) -> Vec<Stall<'a>> {
        let half = self.limits.notice.unwrap_or(Duration::MAX) / 2;
        let end = self.fault.ended();
        let mut stalls = Vec::new();
        for connection in &self.sockets.connections {
            let Some(&last_receipt) = connection.receipts.iter().rfind(|at| **at < end) else { continue };
            let from = last_receipt.max(self.fault.injected);
            let is_open = connection.last_established + MARGIN >= end;
            if is_open && last_receipt > self.fault.working_since && end > from + half {
                stalls.push(Stall { subject: Stalled::Connection(connection), from, until: end, is_open });
            }
        }
        stalls
    }

    pub(super) fn failure_under_fault(&self, etcd: &EtcdHistory) -> Option<Problem> {
        if etcd.plan.demand == Demand::Nothing {
            return None;
        }
        let overdue = self.limits_during_fault().overdue(&self.stalls_during_fault());
        let gap = self.excessive_gap();
        let late_error = self.late_error(etcd);
        let repeated_waits = self.repeated_waits(etcd);
        if overdue.is_empty() && gap.is_none() && late_error.is_none() && repeated_waits.is_none() {
            return None;
        }

        let stalls = [overdue, self.suspect_stalls()].concat();
        let is_stuck = stalls.iter().any(|stall| stall.connection().is_some());
        let keeps_failing = self.do_errors_keep_returning();
        let has_left = self.data_from_healthy().next().is_some();
        let victims = etcd.victims();
        let summary = if keeps_failing {
            "errors kept returning".into()
        } else if repeated_waits.is_some() {
            "long waits kept returning".into()
        } else if !has_left && etcd.is_victim_in_use() {
            format!("never left {victims}")
        } else if is_stuck {
            format!("stuck on {victims}")
        } else {
            "did not work again in time".into()
        };

        let has_tried_others = self.sockets.exchanges(Flow::Sent).any(|timed| {
            !timed.exchange.is_peer && timed.after > self.fault.active && timed.after < self.fault.ended()
        });
        let hint = if etcd.plan.action == Action::Isolate {
            REQUIRE_LEADER
        } else if is_stuck {
            TIME_OUT
        } else if keeps_failing || repeated_waits.is_some() {
            AVOID_MEMBER
        } else if !has_tried_others {
            ALL_MEMBERS
        } else {
            SHORTER_WAITS
        };
        let reasons = gap.into_iter().chain(late_error).chain(repeated_waits).chain(describe(&stalls)).collect();
        Some(Problem::failed(summary, reasons, hint))
    }

    /// A gap does not show errors that keep returning, nor a check that tolerates stale data for a part of the limit.
    fn late_error(&self, etcd: &EtcdHistory) -> Option<String> {
        if etcd.plan.demand != Demand::Failover {
            return None;
        }
        let limit = self.limits.gap?;
        let last = self.errors_during_fault().pop()?;
        let after = self.since_injection(last);
        let (_, message) = self.trace.first_error(last)?;
        (after > limit).then(|| format!("still had an error after {} (--max-gap {limit:?}): {message}", text(after)))
    }

    /// A request that waits for the failed member and then succeeds on another one has no error, and may meet the limit.
    /// One such wait is a failover. A service that keeps waiting has not left the member.
    fn repeated_waits(&self, etcd: &EtcdHistory) -> Option<String> {
        if etcd.plan.demand != Demand::Failover {
            return None;
        }
        let limit = self.limits.gap?;
        let long = LONG_WAIT.max(self.pace.stall() * 2);
        let during_fault = self.fault.injected..self.fault.ended();

        let mut ends = Vec::new();
        let mut start = during_fault.start;
        for end in self.trace.successes().filter(|at| during_fault.contains(at)).chain([during_fault.end]) {
            if self.trace.elapsed(start, end, self.assume) > long {
                ends.push(end);
            }
            start = end;
        }

        let [_, .., last] = ends[..] else { return None };
        let after = self.since_injection(last);
        if after <= limit {
            return None;
        }
        let count = ends.len();
        Some(format!(
            "waited {count} times for over {}, and still after {} (--max-gap {limit:?})",
            text(long),
            text(after)
        ))
    }

    pub(super) fn failed_recovery(&self, measured: &Measured, findings: &Findings) -> Option<Problem> {
        let reason = self.late_recovery(measured, describe(&findings.after))?;
        let is_stuck = findings.after.iter().any(|stall| stall.connection().is_some());
        Some(Problem::failed("did not recover in time", vec![reason], if is_stuck { TIME_OUT } else { CATCH_UP }))
    }
}
