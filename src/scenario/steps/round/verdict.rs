//! Measures and judges a round. This module has no clock and does no I/O.

use std::time::Duration;

use super::trace::{Observed, Streak, Trace};
use crate::fault::time::text;
use crate::inject::{Outcome, Verdict, describe_contacts};
use crate::record::{RoundReport, RoundResult};
use crate::scenario::drill::{DrillKind, Limits};

/// Allows for scheduling delays when gaps are compared.
const MARGIN: Duration = Duration::from_millis(250);

/// How a working client behaves.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pace {
    /// The longest gap between successes without a fault.
    pub(super) period: Duration,
    pub(super) settle: Duration,
}

impl Pace {
    /// A longer gap between successes means that the client has stopped working.
    pub(super) fn stall(self) -> Duration {
        self.period * 3 / 2 + MARGIN * 2
    }

    /// The streak that shows the client to be working at `now`. A single success may be luck, or belong to an
    /// operation from before `since`.
    pub(super) fn steady_streak(self, trace: &Trace, since: Duration, now: Duration) -> Option<Streak> {
        trace.streak(since, now, self.stall()).filter(|streak| streak.length() >= self.settle)
    }
}

/// What happened to the fault of a round.
#[derive(Debug, Clone)]
pub(super) struct FaultHistory {
    pub(super) kind: DrillKind,
    /// Just before and just after the commit.
    pub(super) injected: Duration,
    pub(super) active: Duration,
    /// Just before the heal.
    pub(super) healed: Option<Duration>,
    /// The end of the round.
    pub(super) end: Duration,
    pub(super) outcome: Outcome,
    /// A line under the fault that looks like an error, but was not counted as one.
    pub(super) missed_error: Option<String>,
}

/// The report of the round without a fault.
pub(super) fn baseline(trace: &Trace, period: Duration) -> RoundReport {
    let (successes, errors) = trace.counts();
    RoundReport { kind: "no-fault", longest_gap_ms: ms(period), successes, errors, ..RoundReport::default() }
}

/// The report of a default round that a command cannot be tested with.
pub(super) fn skipped(kind: DrillKind) -> RoundReport {
    let hint = Some("a command connects again on each run; use a long-running client to test this failure");
    RoundReport { kind: kind.name(), result: RoundResult::Skipped, hint, ..RoundReport::default() }
}

pub(super) fn judge(trace: &Trace, fault: &FaultHistory, pace: Pace, limits: Limits) -> RoundReport {
    let measured = Measured::new(trace, fault, pace);
    let untested = untested(fault, &measured);
    let exited = trace.since(fault.injected).iter().find(|sample| matches!(sample.observed, Observed::Exit(_)));
    let mut failures = measured.failures(fault, limits);
    if exited.is_some() && !limits.allows_restart {
        failures.push("the client exited; use --allow-restart if a supervisor would restart it".into());
    }
    let (result, reasons) = if !untested.is_empty() {
        (RoundResult::Untested, untested.clone())
    } else if failures.is_empty() {
        (RoundResult::Passed, failures)
    } else {
        (RoundResult::Failed, failures)
    };
    let last_success_before = trace.successes().rfind(|at| *at < fault.injected).unwrap_or(fault.injected);
    let (successes, errors) = trace.counts();
    RoundReport {
        kind: fault.kind.name(),
        result,
        reasons,
        hint: if untested.is_empty() { measured.hint(fault.kind, pace, limits) } else { untested_hint(fault) },
        first_error_ms: measured.first_error.map(|(after, _)| ms(after)),
        first_error: measured.first_error.map(|(_, message)| message.to_owned()),
        longest_gap_ms: ms(trace.longest_gap(last_success_before, fault.end)),
        recovery_ms: measured.recovery.map(ms),
        failed_over: untested.is_empty() && measured.works_without_error() && fault.kind != DrillKind::Slow,
        failover_line: None,
        exited: exited.and_then(|sample| sample.error()).map(str::to_owned),
        successes,
        errors,
        packets: Some(fault.outcome.packets.unwrap_or_default().into()),
        contacted: fault.outcome.contacted.as_ref().map(|contacts| serde_json::json!(contacts)),
    }
}

fn ms(time: Duration) -> f64 {
    (time.as_secs_f64() * 1e6).round() / 1e3
}

struct Measured<'a> {
    /// The time since the injection, and the message.
    first_error: Option<(Duration, &'a str)>,
    has_error_during_fault: bool,
    /// The longest time without a success while the fault was active.
    silence: Duration,
    /// Whether the client found a way around the fault, as opposed to waiting for the heal.
    works_during_fault: bool,
    recovery: Option<Duration>,
}

impl<'a> Measured<'a> {
    fn new(trace: &'a Trace, fault: &FaultHistory, pace: Pace) -> Self {
        let FaultHistory { injected, active, healed, end, .. } = *fault;
        let (fault_end, error) = (healed.unwrap_or(end), trace.first_error(injected));
        let silence = trace.longest_gap(injected, fault_end);
        // An earlier success may report an operation that was complete before the injection.
        let last_success = trace.successes().rfind(|at| (active + pace.period + MARGIN..fault_end).contains(at));
        // Under the fault, each operation may take longer, e.g. because it tries the failed peer first.
        let works_at_heal = last_success.is_some_and(|last| {
            fault_end <= last + pace.stall().max(trace.longest_gap(injected, last) + MARGIN)
                && trace.first_error(last).is_none_or(|(at, _)| at >= fault_end)
        });
        let start = healed.unwrap_or(active);
        let recovery = pace.steady_streak(trace, start, end).map(|streak| match healed {
            Some(healed)
                if works_at_heal && trace.streak(active, end, pace.stall()).is_some_and(|all| all.first < healed) =>
            {
                Duration::ZERO
            }
            Some(healed) => streak.first.saturating_sub(healed),
            // A short stall does not end a streak, so its first success may have been in flight at the injection.
            None => streak.first.saturating_sub(injected).max(silence),
        });
        Self {
            first_error: error.map(|(at, message)| (at.saturating_sub(injected), message)),
            has_error_during_fault: error.is_some_and(|(at, _)| at < fault_end),
            silence,
            works_during_fault: if healed.is_some() { works_at_heal } else { recovery.is_some() },
            recovery,
        }
    }

    fn works_without_error(&self) -> bool {
        self.first_error.is_none() && self.works_during_fault
    }

    fn failures(&self, fault: &FaultHistory, limits: Limits) -> Vec<String> {
        let waited = fault.end.saturating_sub(fault.healed.unwrap_or(fault.injected));
        let recovery = match (self.recovery, limits.recover) {
            (None, _) => Some(format!("did not recover in the {} that drill waited", text(waited))),
            (Some(took), Some(limit)) if took > limit => Some(exceeded("recovered after", took, "recover", limit)),
            (Some(_), _) => None,
        };
        limits.notice.and_then(|limit| self.late_notice(limit)).into_iter().chain(recovery).collect()
    }

    fn late_notice(&self, limit: Duration) -> Option<String> {
        let (what, time) = match self.first_error {
            Some((after, _)) if after > limit || self.has_error_during_fault => ("first error after", after),
            None if self.works_during_fault => ("reported no error, but was silent for", self.silence),
            _ => return Some(format!("neither reported an error nor failed over (--notice-within {limit:?})")),
        };
        (time > limit).then(|| exceeded(what, time, "notice", limit))
    }

    fn hint(&self, kind: DrillKind, pace: Pace, limits: Limits) -> Option<&'static str> {
        let hangs = !self.has_error_during_fault && !self.works_during_fault;
        let is_late = limits.notice.is_some_and(|limit| self.late_notice(limit).is_some());
        let is_stuck = self.recovery.is_none_or(|took| limits.recover.is_some_and(|limit| took > limit));
        let drops_packets = matches!(kind, DrillKind::DeadHost | DrillKind::Forgotten | DrillKind::PowerCycle);
        Some(match kind {
            _ if self.works_without_error() && is_late && pace.period + MARGIN >= self.silence => {
                "the client's operations are too far apart for this limit"
            }
            _ if self.works_without_error() && pace.period + MARGIN >= self.silence && kind != DrillKind::Slow => {
                "if the client has no other peer to use, it hides its errors; see --ok and --error"
            }
            DrillKind::HungProcess if hangs => "set a request timeout; TCP settings cannot detect a hung process",
            DrillKind::PowerCycle if hangs && self.first_error.is_none() && self.recovery.is_none() => {
                "enable TCP keepalive or heartbeats; a client that only reads never learns of a reboot"
            }
            _ if hangs && drops_packets => {
                "set a request timeout, or TCP_USER_TIMEOUT, keepalive and a connect timeout"
            }
            DrillKind::DeadProcess if hangs => "the client may be retrying silently, or ignoring the closed connection",
            _ if is_stuck && drops_packets => {
                "close a connection after a timeout instead of reusing it, or enable pings (HTTP/2, gRPC)"
            }
            _ if is_stuck => "reconnect after an error, and limit the backoff between attempts",
            _ if is_late => "shorten the client's timeouts, including its retries",
            _ => return None,
        })
    }
}

fn exceeded(what: &str, time: Duration, option: &str, limit: Duration) -> String {
    format!("{what} {:.2} s (--{option}-within {limit:?})", time.as_secs_f64())
}

/// The reasons why the round proves nothing.
fn untested(fault: &FaultHistory, measured: &Measured) -> Vec<String> {
    let (Outcome { packets, early_ends, .. }, verdict) = (&fault.outcome, fault.outcome.verdict());
    // dead-process counts each connection that it closes, even an idle one of another process.
    let has_only_closed = fault.kind == DrillKind::DeadProcess
        && packets.is_some_and(|packets| packets.to == 0)
        && measured.works_without_error();
    if verdict == Verdict::Untested || (verdict == Verdict::Tested && has_only_closed) {
        let contacts = fault.outcome.contacted.iter().map(describe_contacts);
        return ["the fault matched no traffic of the client".into()].into_iter().chain(contacts).collect();
    }
    let missed = fault.missed_error.iter().map(|line| format!("a line on stdout looks like an error: {line}"));
    early_ends.iter().map(|reason| format!("the fault ended early: {reason}")).chain(missed).collect()
}

fn untested_hint(fault: &FaultHistory) -> Option<&'static str> {
    fault.outcome.early_ends.is_empty().then_some(match fault.kind {
        _ if fault.missed_error.is_some() => "match errors with --error, or this line with --ok if it is a success",
        DrillKind::Forgotten => "if the client connects for each operation, leave forgotten out of --kinds",
        _ if fault.outcome.contacted.is_some() => "check the peer's address and port",
        _ => {
            "check the peer's address and port, and that the client's traffic passes the target (see --inside); \
             --scope command lists what the client contacted"
        }
    })
}
