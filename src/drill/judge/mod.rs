//! Judges a round by what the client has reported (`trace`) and what its sockets have done (`activity`). This module
//! has no clock and does no I/O. The entry point is `Evidence::judge` in `bounds`.
//!
//! `etcd` is the judge of `--etcd`. It uses the measurements of this one, but has its own rules.

mod activity;
mod bounds;
mod doubt;
pub(super) mod etcd;
mod gaps;
mod hint;
mod measured;
mod members;
mod missed;
mod overdue;
pub(super) mod pair;
mod pauses;
mod reasons;
mod stalls;
#[cfg(test)]
mod tests;
mod trace;
mod traffic;
mod usage;
mod verdict;

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub(super) use self::activity::Activity;
pub(super) use self::bounds::unobserved;
use self::doubt::Doubt;
use self::measured::Measured;
pub(super) use self::members::ContactedBy;
pub(super) use self::missed::RELIABLY_INTERRUPTIBLE;
pub(super) use self::pauses::Assume;
use self::stalls::{Stall, Stalled};
pub(super) use self::trace::{Observed, Streak, Trace};
use crate::drill::spec::{DrillKind, Limits};
use crate::fault::time::ms;
use crate::inject::FaultEvidence;
use crate::record::{RoundReport, RoundResult};

/// Allows for scheduling delays when gaps are compared.
const MARGIN: Duration = Duration::from_millis(250);

/// How a working client behaves.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Pace {
    /// The longest gap between successes without a fault.
    pub(super) period: Duration,
    /// See [`Activity::slowest_reply`].
    pub(super) slowest_reply: Duration,
    /// See [`Activity::count_streams`].
    pub(super) streams: usize,
    /// See [`Activity::has_sparse_traffic`].
    pub(super) has_sparse_traffic: bool,
    /// See [`Activity::slow_traffic_period`].
    pub(super) slow_traffic: Option<Duration>,
    pub(super) settle: Duration,
}

impl Pace {
    /// A longer gap between successes means that the client has stopped working.
    pub(super) fn stall(self) -> Duration {
        self.period * 3 / 2 + MARGIN * 2
    }

    /// A longer gap between data from a server means that the client has stopped using it.
    pub(super) fn traffic_stall(self) -> Duration {
        Self { period: self.slow_traffic.unwrap_or(self.period), ..self }.stall()
    }

    /// The streak that shows the client to be working at `now`. A single success may be luck, or belong to an
    /// operation from before `since`.
    pub(super) fn steady_streak(self, trace: &Trace, since: Duration, now: Duration, assume: Assume) -> Option<Streak> {
        let streak = trace.streak(since, now, self.stall(), assume)?;
        (trace.pauses.unpaused(streak.first, streak.last) >= self.settle).then_some(streak)
    }
}

/// What has happened to the fault of a round so far.
#[derive(Debug, Clone, Serialize, Deserialize)]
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
    /// The ports on which another host counts as a server like the peer, and not as a proxy in front of it.
    pub(super) server_ports: BTreeSet<u16>,
}

impl FaultHistory {
    /// A fault that has just been injected. The last argument has the times `requested`, `injected` and `active`.
    pub(super) fn new(kind: DrillKind, working_since: Duration, down: Duration, times: [Duration; 3]) -> Self {
        let [requested, injected, active] = times;
        Self {
            kind,
            working_since,
            mid_run: None,
            requested,
            injected,
            active,
            down,
            planned_end: active + down,
            healed: None,
            heal_completed: None,
            end: active,
            evidence: FaultEvidence::default(),
            missed_error: None,
            server_ports: BTreeSet::new(),
        }
    }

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

/// The report of the round without a fault.
pub(super) fn baseline(trace: &Trace, period: Duration) -> RoundReport {
    let (successes, errors) = trace.counts();
    let paused_ms = ms(trace.pauses.total());
    RoundReport { kind: "no-fault", longest_gap_ms: ms(period), paused_ms, successes, errors, ..RoundReport::default() }
}

/// The report of a default round whose fault needs a connection that the client does not have.
pub(super) fn skipped(kind: DrillKind) -> RoundReport {
    let hint =
        Some("the client keeps no connection to the peer between operations, so forgotten cannot affect it".into());
    RoundReport { kind: kind.name(), result: RoundResult::Skipped, hint, ..RoundReport::default() }
}

impl Evidence<'_> {
    /// Whether the fault has lasted long enough.
    pub(super) fn is_fault_over(&self) -> bool {
        let FaultHistory { kind, active, planned_end, end, .. } = *self.fault;
        if end < planned_end || self.trace.pauses.unpaused(active, end) < self.fault.least_observation() {
            return false;
        }
        if self.are_errors_undecided() {
            return false;
        }
        let may_still_react = self.is_within_notice_limit() && Measured::new(self).hangs();
        !kind.is_healed() || !(may_still_react || self.is_stall_undecided() || self.is_gap_undecided())
    }

    /// Whether the client has had less time under the fault than it may take. After `--down`, only a pause causes that.
    fn is_within_notice_limit(&self) -> bool {
        self.since_injection(self.fault.ended()) < self.limits.notice
    }

    /// Whether to extend the fault, because a stall is still within its limit.
    fn is_stall_undecided(&self) -> bool {
        let stalls = self.stalls_during_fault();
        self.limits_during_fault().overdue(&stalls).is_empty()
            && stalls.iter().any(|stall| stall.is_open && self.must_decide(stall))
    }

    /// Extending the fault for every stall would never end. It is extended for the connections from before it, all
    /// stalls from its first half, the first operation under it, and the silence after the first errors.
    fn must_decide(&self, stall: &Stall) -> bool {
        let fault = self.fault;
        let latest_start = match stall.subject {
            Stalled::Connection(_) => Some(fault.planned_end),
            // One error can take several lines.
            Stalled::Output => self.trace.first_error(fault.requested).map(|(at, _)| at + self.pace.stall()),
            Stalled::Operation | Stalled::Unobserved => {
                self.trace.operations().iter().map(|operation| operation.start).find(|start| *start > fault.active)
            }
        };
        let middle = (fault.active + fault.planned_end) / 2;
        let paused = self.trace.pauses.paused(fault.active, stall.from);
        stall.from <= middle.max(latest_start.unwrap_or_default()) + paused
    }

    /// Whether something is stalled that may still end within its limit.
    pub(super) fn is_recovery_undecided(&self) -> bool {
        let stalls = self.stalls_after_fault();
        self.limits_after_fault().overdue(&stalls).is_empty() && stalls.iter().any(|stall| stall.is_open)
    }

    /// Whether the client reports successes, but the verdict still needs traffic to confirm them.
    pub(super) fn awaits_traffic(&self) -> bool {
        let measured = Measured::new(self);
        let may_be_failover = |doubt| doubt == Doubt::NoSource && self.has_unconfirmed_source();
        measured.recovery.is_none() && self.doubt_about_successes(&measured).is_none_or(may_be_failover)
    }

    /// The successes that show a recovery.
    pub(super) fn recovery_streak(&self) -> Option<Streak> {
        self.pace.steady_streak(self.trace, self.fault.earliest_recovery(), self.fault.end, self.assume)
    }
}
