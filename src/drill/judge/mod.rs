//! Judges a round by what the client has reported (`trace`) and what its sockets have done (`activity`). This module
//! has no clock and does no I/O. The entry point is `Evidence::judge` in `bounds`.

mod activity;
mod bounds;
mod hint;
mod measured;
mod missed;
mod pauses;
mod reasons;
mod stalls;
#[cfg(test)]
mod tests;
mod trace;
mod traffic;

use std::time::Duration;

pub(super) use self::activity::Activity;
pub(super) use self::bounds::unobserved;
use self::measured::Measured;
pub(super) use self::missed::RELIABLY_INTERRUPTIBLE;
pub(super) use self::pauses::Assume;
use self::stalls::{Stall, describe, longer_than, stuck_connections};
pub(super) use self::trace::{Observed, Streak, Trace};
use crate::drill::spec::{DrillKind, Limits};
use crate::inject::{FaultEvidence, Verdict};
use crate::record::{EvidenceKind, RoundReport, RoundResult};

/// Allows for scheduling delays when gaps are compared.
const MARGIN: Duration = Duration::from_millis(250);
/// Maximum number of stuck connections in a report.
const MAX_STUCK: usize = 20;

/// How a working client behaves.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pace {
    /// The longest gap between successes without a fault.
    pub(super) period: Duration,
    /// See [`Activity::slowest_reply`].
    pub(super) slowest_reply: Duration,
    pub(super) settle: Duration,
}

impl Pace {
    /// A longer gap between successes means that the client has stopped working.
    pub(super) fn stall(self) -> Duration {
        self.period * 3 / 2 + MARGIN * 2
    }

    /// The streak that shows the client to be working at `now`. A single success may be luck, or belong to an
    /// operation from before `since`.
    pub(super) fn steady_streak(self, trace: &Trace, since: Duration, now: Duration, assume: Assume) -> Option<Streak> {
        let streak = trace.streak(since, now, self.stall(), assume)?;
        (trace.pauses.unpaused(streak.first, streak.last) >= self.settle).then_some(streak)
    }
}

/// What has happened to the fault of a round so far.
#[derive(Debug, Clone)]
pub(super) struct FaultHistory {
    pub(super) kind: DrillKind,
    /// The time of a sample. From here to the injection, the client's traffic is that of its normal work.
    pub(super) working_since: Duration,
    /// When drill chose the run of a command that the fault was to interrupt, or began to wait for one in vain.
    pub(super) mid_run: Option<Duration>,
    /// An error after this time may be due to the fault.
    pub(super) requested: Duration,
    /// When the kernel confirmed the commit.
    pub(super) injected: Duration,
    /// When the injection was complete, including the closing of connections.
    pub(super) active: Duration,
    pub(super) down: Duration,
    /// The end of `--down`, counted from the complete injection.
    pub(super) planned_end: Duration,
    /// Just before the heal.
    pub(super) healed: Option<Duration>,
    /// Just after the heal.
    pub(super) heal_completed: Option<Duration>,
    /// The current time, and finally the end of the round.
    pub(super) end: Duration,
    pub(super) evidence: FaultEvidence,
    /// A line under the fault that looks like an error, but was not counted as one.
    pub(super) missed_error: Option<String>,
}

impl FaultHistory {
    /// The heal, or the current time if there has been none.
    fn ended(&self) -> Duration {
        self.healed.unwrap_or(self.end)
    }

    /// For how long drill must observe the fault, even if a pause has used up `--down`.
    fn least_observation(&self) -> Duration {
        self.planned_end.saturating_sub(self.active) / 2
    }

    /// The time from which the recovery is measured.
    pub(super) fn recovery_start(&self) -> Duration {
        self.healed.unwrap_or(self.injected)
    }

    /// A success before this time is not part of a recovery.
    pub(super) fn earliest_recovery(&self) -> Duration {
        self.healed.unwrap_or(self.active)
    }
}

#[derive(Clone, Copy)]
pub(super) struct Evidence<'a> {
    pub(super) trace: &'a Trace,
    pub(super) sockets: &'a Activity,
    pub(super) fault: &'a FaultHistory,
    pub(super) pace: Pace,
    pub(super) limits: Limits,
    pub(super) assume: Assume,
}

/// Why the successes that a client reports under the fault prove nothing.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Doubt {
    /// The fault matched no packets, or none of the client.
    NoTraffic,
    /// The client contacted the peer, but its work did not depend on it.
    PeerUnused,
    /// The client received no data that could have served its successes.
    NoSource,
    /// The client's traffic was not visible.
    NoEvidence,
}

/// The report of the round without a fault.
pub(super) fn baseline(trace: &Trace, period: Duration) -> RoundReport {
    let (successes, errors) = trace.counts();
    let paused_ms = ms(trace.pauses.total());
    RoundReport { kind: "no-fault", longest_gap_ms: ms(period), paused_ms, successes, errors, ..RoundReport::default() }
}

/// The report of a default round whose fault needs a connection that the client does not have.
pub(super) fn skipped(kind: DrillKind) -> RoundReport {
    let hint = Some("the client keeps no connection to the peer between operations, so forgotten cannot affect it");
    RoundReport { kind: kind.name(), result: RoundResult::Skipped, hint, ..RoundReport::default() }
}

impl<'a> Evidence<'a> {
    /// Whether the fault has lasted long enough.
    pub(super) fn is_fault_over(&self) -> bool {
        let FaultHistory { kind, active, planned_end, end, .. } = *self.fault;
        if end < planned_end || self.trace.pauses.unpaused(active, end) < self.fault.least_observation() {
            return false;
        }
        let may_still_react = self.is_within_notice_limit() && Measured::new(self).hangs();
        !kind.is_healed() || !(may_still_react || self.is_notice_undecided())
    }

    /// Whether the client has had less time under the fault than it may take. After `--down`, only a pause causes that.
    fn is_within_notice_limit(&self) -> bool {
        self.limits.notice.is_some_and(|limit| self.since_injection(self.fault.ended()) < limit)
    }

    /// Whether to extend the fault, because a stall is still within the notice limit. This applies to the connections
    /// from before the fault, to all stalls from its first half, and to the first operation under it.
    fn is_notice_undecided(&self) -> bool {
        let (fault, stalls) = (self.fault, self.stalls_during_fault());
        let first_operation = self.trace.operations().iter().map(|one| one.start).find(|start| *start > fault.active);
        let early = ((fault.active + fault.planned_end) / 2).max(first_operation.unwrap_or_default());
        let is_old = |stall: &Stall| stall.connection.is_some_and(|connection| connection.first_seen <= fault.injected);
        let latest_start = |stall: &Stall| {
            let planned = if is_old(stall) { fault.planned_end } else { early };
            planned + self.trace.pauses.paused(fault.active, stall.from)
        };
        self.limits.notice.is_some()
            && longer_than(&stalls, self.limits.notice).is_empty()
            && stalls.iter().any(|stall| stall.is_open && stall.from <= latest_start(stall))
    }

    /// Whether something is stalled that may still end within the recovery limit.
    pub(super) fn is_recovery_undecided(&self) -> bool {
        let (stalls, limit) = (self.stalls_after_fault(), self.limits.for_recovery());
        longer_than(&stalls, Some(limit)).is_empty() && stalls.iter().any(|stall| stall.is_open)
    }

    /// Whether the client reports successes, but the verdict still needs traffic to confirm them.
    pub(super) fn awaits_traffic(&self) -> bool {
        let measured = Measured::new(self);
        let may_be_failover = |doubt| doubt == Doubt::NoSource && self.has_unconfirmed_source();
        measured.recovery.is_none() && self.doubt(&measured).is_none_or(may_be_failover)
    }

    fn judge_case(&self) -> RoundReport {
        let (Self { trace, fault, limits, .. }, measured) = (*self, Measured::new(self));
        let during = self.stalls_during_fault();
        let past_notice_limit = longer_than(&during, limits.notice);
        let recovery_limit = limits.for_recovery().saturating_sub(self.hidden_recovery_time());
        let past_recovery_limit = longer_than(&self.stalls_after_fault(), Some(recovery_limit));
        let hung_stalls =
            if limits.notice.is_some() { past_notice_limit.clone() } else { self.lasting_until_heal(&during) };
        let is_stuck = !hung_stalls.is_empty() || !past_recovery_limit.is_empty();
        // A stuck connection shows that the fault has affected the client.
        let doubt = self.doubt(&measured).filter(|_| past_notice_limit.is_empty() && past_recovery_limit.is_empty());
        let doubt = if fault.evidence.verdict() == Verdict::Untested { Some(Doubt::NoTraffic) } else { doubt };

        let exited = trace.since(fault.requested).iter().find(|sample| matches!(sample.observed, Observed::Exit(_)));
        let mut failures = Vec::from_iter(self.late_notice(&measured, describe(&past_notice_limit)));
        let was_healed_in_time = !self.is_excused_by_late_heal();
        let is_beyond_healing = past_recovery_limit.iter().any(|stall| self.is_beyond_healing(stall));
        if was_healed_in_time || is_beyond_healing {
            failures.extend(self.late_recovery(&measured, describe(&past_recovery_limit)));
        }
        let exit_counts = exited.is_some_and(|exit| was_healed_in_time || self.overrun(exit.at).is_zero());
        if exit_counts && !limits.allows_restart {
            failures.push("the client exited; use --allow-restart if a supervisor would restart it".into());
        }
        // The final lines of a client that has exited often look like errors.
        let untested =
            self.untested(doubt, fault.missed_error.as_ref().filter(|_| exited.is_none() || limits.allows_restart));
        let (result, reasons) = match failures {
            _ if !untested.is_empty() => (RoundResult::Untested, untested),
            failures if failures.is_empty() => (RoundResult::Passed, failures),
            failures => (RoundResult::Failed, failures),
        };
        let is_tested = result != RoundResult::Untested;
        let is_unaffected = is_tested && measured.works_without_error() && !is_stuck && fault.kind != DrillKind::Slow;
        let source = self.source_during_fault().filter(|_| is_unaffected);
        let last_success_before = trace.successes().rfind(|at| *at < fault.injected).unwrap_or(fault.injected);
        let ((successes, errors), missing) = (trace.counts(), self.missing_evidence());
        let mut stuck = stuck_connections(&[&past_recovery_limit[..], &hung_stalls].concat());
        stuck.truncate(MAX_STUCK);
        RoundReport {
            kind: fault.kind.name(),
            result,
            reasons,
            hint: if is_tested {
                self.hint(&measured, hung_stalls.first().or(past_recovery_limit.first()))
            } else {
                self.untested_hint(doubt)
            },
            first_error_ms: measured.first_error.map(|(after, _)| ms(after)),
            first_error: measured.first_error.map(|(_, message)| message.to_owned()),
            closed_ms: measured.closed.map(ms),
            longest_gap_ms: ms(trace.longest_gap(last_success_before, fault.end, Assume::Worst)),
            paused_ms: ms(trace.pauses.paused(fault.mid_run.unwrap_or(fault.requested), fault.end)),
            recovery_ms: measured.recovery.map(ms),
            recovery_successes: measured.recovery.and_then(|_| self.successes_of_recovery()),
            partial_recovery: measured.recovery.is_some() && !past_recovery_limit.is_empty(),
            hung: is_tested && (measured.hangs() || !hung_stalls.is_empty()),
            stuck,
            idle_connections: self.idle_lost_connections(),
            failed_over: source.is_some(),
            failover_to: source.map(|contact| contact.endpoint),
            failover_line: None,
            offline: is_unaffected && source.is_none(),
            exited: exited.and_then(|sample| sample.error()).map(str::to_owned),
            successes,
            errors,
            packets: Some(fault.evidence.hits().unwrap_or_default().into()),
            evidence: Some(if missing.is_some() { EvidenceKind::Output } else { EvidenceKind::Sockets }),
            missing_evidence: missing,
            followed: self.sockets.followed.clone(),
            contacted: fault.evidence.contacted.as_ref().map(|contacts| serde_json::json!(contacts)),
        }
    }

    /// The successes that show a recovery.
    pub(super) fn recovery_streak(&self) -> Option<Streak> {
        self.pace.steady_streak(self.trace, self.fault.earliest_recovery(), self.fault.end, self.assume)
    }

    fn successes_of_recovery(&self) -> Option<u64> {
        Some(self.trace.count_successes(self.recovery_streak()?.first))
    }

    /// The stalls that lasted for more than half of the fault, and that only the heal has ended.
    fn lasting_until_heal(&self, during: &[Stall<'a>]) -> Vec<Stall<'a>> {
        let half = self.fault.healed.map(|healed| self.trace.pauses.unpaused(self.fault.injected, healed) / 2);
        longer_than(during, half).into_iter().filter(|stall| stall.is_open).collect()
    }

    /// An error or a hang shows that the fault has affected the client. Successes alone do not.
    fn doubt(&self, measured: &Measured) -> Option<Doubt> {
        if !measured.works_without_error() {
            return None;
        }
        let has_sent = self.has_sent_to_peer_during_fault();
        let has_source = self.limits.allows_offline || self.source_during_fault().is_some();
        let doubts = [
            (!has_sent, Doubt::NoTraffic),
            (!has_source, Doubt::NoSource),
            (!self.limits.allows_offline && !self.has_used_peer(), Doubt::PeerUnused),
        ];
        let (_, doubt) = doubts.into_iter().find(|(applies, _)| *applies)?;
        let is_blind = self.sockets.blind_spot.is_some() && self.missing_evidence().is_some();
        Some(if is_blind { Doubt::NoEvidence } else { doubt })
    }
}

fn ms(time: Duration) -> f64 {
    (time.as_secs_f64() * 1e6).round() / 1e3
}
