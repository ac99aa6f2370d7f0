//! Judges a round of `--etcd` with the measurements of any other round. Its sockets show only the traffic with members,
//! and those that fail are the peers.
//!
//! The order of the questions matters:
//!
//! 1. An exit or a failed check fails the round, whatever else has happened.
//! 2. Otherwise the round is untested unless the service met the failure.
//! 3. A gap, a hang or a late error fails it, and so do errors that last after the heal.
//! 4. Successes prove nothing without data from a healthy member, or if a watch has not resumed.

mod doubts;
mod failures;
mod strip;
mod timing;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

pub(in crate::drill) use self::doubts::WRITE_AND_WAIT;
use self::doubts::lacks_run_of;
use super::activity::{Connection, TimedExchange};
use super::measured::Measured;
use super::overdue::stuck_connections;
use super::verdict::Findings;
use super::{Evidence, MARGIN, ms};
use crate::drill::spec::{Action, Demand, EtcdPlan, Victims};
use crate::inject::Flow;
use crate::record::{EtcdRound, EvidenceKind, RoundReport, RoundResult};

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
    pub(in crate::drill) watch: WatchState,
    /// Whether a member served a watch before the fault, and none does now.
    pub(in crate::drill) has_lost_all_watches: bool,
    /// A process that used a lasting connection to a failed member, and has received nothing from a healthy one.
    pub(in crate::drill) left_behind: Option<String>,
    /// The endpoints of the members that the service did not use before the fault.
    pub(in crate::drill) unused: BTreeSet<SocketAddr>,
    /// A server that is not among the members, and that the service used in a round that should leave it none.
    pub(in crate::drill) bypass: Option<SocketAddr>,
    /// Whether the round has ended without a wait for the recovery.
    pub(in crate::drill) is_cut_short: bool,
}

/// Where the members have counted a watch, with or without events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::drill) enum WatchState {
    None,
    /// Before the fault, only on members that do not fail.
    Elsewhere,
    OnFailedMember,
    /// It was on a failed member, and a usable member has a new one.
    Reopened,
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
    fn failed(summary: impl Into<String>, reasons: Vec<String>, hint: &str) -> Self {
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

    /// The data that can have provided a success under the fault.
    fn data_from_healthy(&self) -> impl DoubleEndedIterator<Item = &TimedExchange> {
        let fault = self.fault;
        self.sockets.exchanges(Flow::Received).filter(move |timed| {
            let is_healthy = !timed.exchange.is_peer || fault.kind.leaves_peer_usable();
            is_healthy && timed.before > fault.active && timed.after < fault.ended()
        })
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
        let is_watch = self.is_stream(connection) && self.had_frequent_events(connection);
        still_answers && (etcd.has_events || !is_watch)
    }

    fn had_frequent_events(&self, connection: &Connection) -> bool {
        connection.has_frequent_events(self.fault.working_since, self.fault.requested)
    }

    /// From the injection until the last sign of trouble, or until a healthy member first sent data. A service whose
    /// requests stay slow has not failed over, although each of them may meet the limit.
    fn failover_time(&self, etcd: &EtcdHistory) -> Option<Duration> {
        if etcd.plan.demand != Demand::Failover || !etcd.is_victim_in_use() {
            return None;
        }
        let first_data = self.data_from_healthy().next()?.before;
        let streak = self.trace.streak(Duration::ZERO, self.fault.ended(), self.pace.stall(), self.assume)?;
        let time = self.since_injection(first_data.max(streak.first));
        (time <= self.limits.gap.unwrap_or(Duration::MAX)).then_some(time)
    }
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
