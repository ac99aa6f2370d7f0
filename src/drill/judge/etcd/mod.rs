//! Judges a round of `--etcd` with the measurements of any other round. Its sockets show only the traffic with members,
//! and those that fail are the peers.
//!
//! The order of the questions matters:
//!
//! 1. An exit or a failed check fails the round, whatever else has happened.
//! 2. Otherwise the round is untested unless the service met the failure.
//! 3. A gap, a hang or a late error fails it, and so do errors that last after the heal.
//! 4. Successes prove nothing without data from a healthy member, or if a watch has not resumed. If the requests never
//!    noticed the failure and cause no traffic, the service's own traffic must have moved to another member.

mod failures;
mod strip;
mod timing;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use super::activity::{Connection, TimedExchange};
use super::measured::Measured;
use super::overdue::stuck_connections;
use super::usage::has_unrequested_messages;
use super::verdict::Findings;
use super::{Evidence, MARGIN, ms};
use crate::drill::spec::{Action, Demand, EtcdPlan, Victims};
use crate::fault::time::text;
use crate::inject::{Flow, Verdict};
use crate::record::{EtcdRound, EvidenceKind, RoundReport, RoundResult};

pub(in crate::drill) const WRITE_AND_WAIT: &str = "use a --request that needs etcd, such as a script that writes a key with etcdctl and waits until the service shows it";

/// What a round of `--etcd` knows beyond the service's results and sockets.
#[derive(Debug, Clone)]
pub(in crate::drill) struct EtcdHistory {
    pub(in crate::drill) plan: EtcdPlan,
    /// The members that fail, and those that the service used.
    pub(in crate::drill) report: EtcdRound,
    /// When the failure was known to be in effect, or else what the health checks have found instead.
    pub(in crate::drill) confirmed: Result<Duration, String>,
    pub(in crate::drill) failed_check: Option<FailedCheck>,
    /// A check that has not yet had a run that counts.
    pub(in crate::drill) awaited_check: Option<&'static str>,
    /// Whether a watch has delivered events from a healthy member, or after the heal if all members fail.
    pub(in crate::drill) has_events: bool,
    /// A process that used a lasting connection to a failed member, and has received nothing from a healthy one.
    pub(in crate::drill) left_behind: Option<String>,
    /// The endpoints of the members that the service did not use before the fault.
    pub(in crate::drill) unused: BTreeSet<SocketAddr>,
    /// A server that is not among the members, and that the service used in a round that should leave it none.
    pub(in crate::drill) bypass: Option<SocketAddr>,
    /// Whether the round has ended without a wait for the recovery.
    pub(in crate::drill) is_cut_short: bool,
}

#[derive(Debug, Clone)]
pub(in crate::drill) struct FailedCheck {
    pub(in crate::drill) option: &'static str,
    pub(in crate::drill) at: Duration,
    pub(in crate::drill) message: String,
}

/// Why a round has not passed.
struct Problem {
    result: RoundResult,
    summary: String,
    reasons: Vec<String>,
    hint: Option<String>,
    /// Whether the service worked throughout, and only did not meet the failure.
    is_harmless_miss: bool,
}

impl Problem {
    fn failed(summary: impl Into<String>, reasons: Vec<String>, hint: &'static str) -> Self {
        Self {
            result: RoundResult::Failed,
            summary: summary.into(),
            reasons,
            hint: Some(hint.into()),
            is_harmless_miss: false,
        }
    }

    fn untested(summary: &str, reason: String, hint: Option<&'static str>) -> Self {
        Self {
            result: RoundResult::Untested,
            summary: summary.into(),
            reasons: vec![reason],
            hint: hint.map(Into::into),
            is_harmless_miss: false,
        }
    }
}

impl EtcdHistory {
    fn victims(&self) -> String {
        if self.plan.victims == Victims::All { "any member".into() } else { self.report.members.join(", ") }
    }

    fn is_victim_in_use(&self) -> bool {
        self.report.members.iter().any(|member| self.report.members_in_use.contains(member))
    }
}

impl Evidence<'_> {
    pub(super) fn judge_service(&self, etcd: &EtcdHistory) -> RoundReport {
        let measured = Measured::new(self);
        let findings = Findings::of(self);
        let mut report = self.measurements(&measured, &findings);
        let mut details = EtcdRound { each_second: self.each_second(), ..etcd.report.clone() };
        // The service need not use the member that fails, as in an election.
        report.missing_evidence = None;
        report.evidence = Some(EvidenceKind::Sockets);
        report.down_throughout = self.is_down_throughout();
        report.hung = !findings.during.is_empty();

        let Some(problem) = self.problem(etcd, &measured, &findings) else {
            report.stuck.clear();
            report.moved_to = self.data_from_healthy().next_back().map(|timed| timed.exchange.contact.endpoint);
            if self.kept_connections(etcd).next().is_some() {
                details.idle_members.extend_from_slice(&details.members);
            }
            details.failover_ms = self.failover_time(etcd).map(ms);
            details.summary = summary_of_pass(&report, &details, etcd.plan.demand);
            return RoundReport { etcd: Some(details), ..report };
        };
        if etcd.is_cut_short {
            report.stuck = stuck_connections(&self.suspect_stalls());
            report.recovery_ms = None;
            report.recovery_successes = None;
        }
        details.was_missed = problem.is_harmless_miss;
        details.summary = problem.summary;
        details.failed_check = etcd.failed_check.as_ref().map(|check| check.option);

        RoundReport {
            result: problem.result,
            reasons: problem.reasons,
            hint: problem.hint,
            etcd: Some(details),
            ..report
        }
    }

    fn problem(&self, etcd: &EtcdHistory, measured: &Measured, findings: &Findings) -> Option<Problem> {
        if let Some(problem) = self.exit_or_failed_check(etcd).or_else(|| self.doubt_about_failure(etcd, measured)) {
            return Some(problem);
        }
        if let Some(problem) = self.failure_under_fault(etcd) {
            return Some(problem);
        }
        if etcd.is_cut_short {
            let option = etcd.awaited_check.unwrap_or("--request");
            return Some(lacks_run_of(option));
        }
        let recovery = self.failed_recovery(measured, findings);
        if measured.reported_recovery.is_none() {
            return recovery;
        }
        self.doubt_about_failover(etcd, measured).or(recovery).or_else(|| self.doubt_about_checks(etcd))
    }

    /// Why the failure may not have reached the service.
    fn doubt_about_failure(&self, etcd: &EtcdHistory, measured: &Measured) -> Option<Problem> {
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
            return Some(Problem { is_harmless_miss: has_worked, ..problem });
        }
        None
    }

    fn is_missed(&self, etcd: &EtcdHistory, measured: &Measured) -> bool {
        let has_hits = etcd.plan.fault_of_service().is_none() || self.fault.evidence.verdict() != Verdict::Untested;
        !(has_hits && self.has_met_failure(etcd, measured))
    }

    /// What the service's own results and sockets show. The traffic of members and checks is not among them.
    fn has_met_failure(&self, etcd: &EtcdHistory, measured: &Measured) -> bool {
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

    /// The data that can have provided a success under the fault.
    fn data_from_healthy(&self) -> impl DoubleEndedIterator<Item = &TimedExchange> {
        let fault = self.fault;
        self.sockets.exchanges(Flow::Received).filter(move |timed| {
            let is_healthy = !timed.exchange.is_peer || fault.kind.leaves_peer_usable();
            is_healthy && timed.before > fault.active && timed.after < fault.ended()
        })
    }

    /// Why the successes under the fault may have come from a cache.
    fn doubt_about_failover(&self, etcd: &EtcdHistory, measured: &Measured) -> Option<Problem> {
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

    fn doubt_about_checks(&self, etcd: &EtcdHistory) -> Option<Problem> {
        if self.is_watch_missing(etcd) && !self.limits.allows_offline {
            let reason = "the service received the events of a watch before the fault, but that watch did not resume, and \
                      --request did not notice";
            return Some(Problem::untested("its watch did not resume", reason.into(), Some(WRITE_AND_WAIT)));
        }
        etcd.awaited_check.map(lacks_run_of)
    }

    /// The evidence for a failover if the requests do not need etcd. Data from a member that was in use anyway may be
    /// a lease or a ping, and a connection that stays with the failed member may be a watch.
    fn has_traffic_moved(&self, etcd: &EtcdHistory) -> bool {
        if etcd.plan.demand != Demand::Failover || !etcd.is_victim_in_use() || etcd.has_events {
            return true;
        }
        let mut sources = self.data_from_healthy().map(|timed| timed.exchange.contact.endpoint);
        let has_new_member = etcd.unused.is_empty() || sources.any(|source| etcd.unused.contains(&source));
        has_new_member && self.kept_connections(etcd).next().is_none()
    }

    /// The connections that the service has held to its failed member throughout. Each may be a watch.
    fn kept_connections(&self, etcd: &EtcdHistory) -> impl Iterator<Item = &Connection> {
        let fault = self.fault;
        let must_leave = etcd.plan.demand == Demand::Failover;
        self.sockets.connections.iter().filter(move |one| {
            must_leave && one.first_seen <= fault.injected && one.last_established + MARGIN >= fault.ended()
        })
    }

    /// A gRPC client leaves a member that still answers by cancelling its streams. That gets no reply, and the connection
    /// stays open. So only a watch that has not resumed is stuck there.
    pub(super) fn may_be_abandoned(&self, connection: &Connection) -> bool {
        let Some(etcd) = &self.fault.etcd else { return false };
        let still_answers = matches!(etcd.plan.action, Action::Isolate | Action::Flap(_));
        still_answers && (etcd.has_events || !self.is_stream(connection))
    }

    /// Whether a watch had events before the fault and has none now. One that shares its connection with requests is
    /// harder to recognize, so it counts only if that connection has stayed with the failed member.
    fn is_watch_missing(&self, etcd: &EtcdHistory) -> bool {
        let mut kept = self.kept_connections(etcd);
        let has_frozen_watch = kept.any(|connection| has_unrequested_messages(self.normal_transfers(connection)));
        !etcd.has_events && (has_frozen_watch || !etcd.report.watched_members.is_empty())
    }

    /// From the injection until the last sign of trouble, or until a healthy member first sent data.
    fn failover_time(&self, etcd: &EtcdHistory) -> Option<Duration> {
        if etcd.plan.demand != Demand::Failover || !etcd.is_victim_in_use() {
            return None;
        }
        let first_data = self.data_from_healthy().next()?.before;
        let streak = self.trace.streak(Duration::ZERO, self.fault.ended(), self.pace.stall(), self.assume);
        let last_error = self.errors_during_fault().pop();
        let working_since = streak.map(|streak| streak.first).or(last_error).unwrap_or_default();
        Some(self.since_injection(first_data.max(working_since)))
    }
}

fn lacks_run_of(option: &str) -> Problem {
    Problem::untested("a check did not run", format!("{option} gave no result while it had to succeed"), None)
}

fn summary_of_pass(report: &RoundReport, details: &EtcdRound, demand: Demand) -> String {
    let seconds = |ms: f64| format!("{:.1} s", ms / 1e3);
    match (details.failover_ms, report.recovery_ms) {
        (Some(failover), _) => format!("failover after {}", seconds(failover)),
        (None, _) if demand != Demand::Nothing && report.moved_to.is_none() => "worked without etcd".into(),
        (None, Some(recovery)) if demand == Demand::Nothing => format!("recovered after {}", seconds(recovery)),
        (None, _) => format!("longest gap {}", seconds(report.longest_gap_ms)),
    }
}
