//! What a client has reported (`trace`), what its sockets have done (`activity`), and the measurements on both that
//! the judges of `peer` and `etcd` use. This module has no clock and does no I/O.

mod activity;
mod bounds;
mod doubt;
mod findings;
mod gaps;
mod measured;
mod members;
mod missed;
mod overdue;
mod pauses;
mod stalls;
mod trace;
mod traffic;
mod usage;

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub(super) use self::activity::{Activity, Connection, TimedExchange};
pub(super) use self::doubt::Doubt;
pub(super) use self::findings::{Findings, MAX_STUCK};
pub(super) use self::gaps::have_stopped;
pub(super) use self::measured::Measured;
pub(super) use self::members::ContactedBy;
pub(super) use self::missed::RELIABLY_INTERRUPTIBLE;
pub(super) use self::overdue::{describe, stuck_connections};
pub(super) use self::pauses::Assume;
pub(super) use self::stalls::{Stall, Stalled};
pub(super) use self::trace::{Observed, Streak, Trace};
use crate::drill::options::{DrillKind, Limits};
use crate::inject::FaultEvidence;

/// Allows for scheduling delays when gaps are compared.
pub(super) const MARGIN: Duration = Duration::from_millis(250);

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
        let has_settled = trace.pauses.unpaused(streak.first, streak.last) >= self.settle;
        has_settled.then_some(streak)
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
    /// Whether drill has really killed or frozen the server, so that no rule can count the client's packets.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_real: bool,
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
            is_real: false,
            missed_error: None,
            server_ports: BTreeSet::new(),
        }
    }

    /// The heal, or the current time if there has been none.
    pub(crate) fn ended(&self) -> Duration {
        self.healed.unwrap_or(self.end)
    }

    /// For how long drill must observe the fault, even if a pause has used up `--down`.
    pub(crate) fn least_observation(&self) -> Duration {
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

impl Evidence<'_> {
    /// The successes that show a recovery.
    pub(super) fn recovery_streak(&self) -> Option<Streak> {
        self.pace.steady_streak(self.trace, self.fault.earliest_recovery(), self.fault.end, self.assume)
    }
}
