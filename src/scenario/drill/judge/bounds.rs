//! A round is judged twice: in the best and in the worst case that drill's own pauses allow. A failure must hold in the
//! best case and a pass in the worst. Otherwise the round is untested.

use std::time::Duration;

use super::activity::Connection;
use super::{Assume, Evidence};
use crate::record::{RoundReport, RoundResult};
use crate::scenario::drill_spec::DrillKind;

/// If a pause delays the heal by more than this, the client has faced a longer outage than the user asked for.
const MAX_HEAL_DELAY: Duration = Duration::from_secs(1);

impl Evidence<'_> {
    pub(in crate::scenario::drill) fn assuming(self, assume: Assume) -> Self {
        Self { assume, ..self }
    }

    /// The report has the times that prove its result: lower bounds for a failure, and upper bounds for a pass.
    /// The longest gap is always an upper bound.
    pub(in crate::scenario::drill) fn judge(&self) -> RoundReport {
        let best = self.assuming(Assume::Best).judge_case();
        let worst = self.assuming(Assume::Worst).judge_case();
        if best.result == worst.result && best.result != RoundResult::Passed {
            return best;
        }

        let RoundReport { first_error_ms, closed_ms, recovery_ms, recovery_successes, .. } = worst;
        let report = RoundReport { first_error_ms, closed_ms, recovery_ms, recovery_successes, ..best };
        if report.result == worst.result && !self.has_pause_spared_run() {
            return report;
        }

        let paused = report.paused_ms / 1e3;
        RoundReport {
            result: RoundResult::Untested,
            reasons: vec![format!("drill itself was paused for {paused:.2} s, which could have decided this round")],
            hint: Some("drill was stopped or the machine is overloaded; repeat the round with --kinds"),
            partial_recovery: false,
            hung: false,
            stuck: Vec::new(),
            failed_over: false,
            failover_to: None,
            offline: false,
            ..report
        }
    }

    /// When the fault took effect. A pause may have delayed the timestamp of the commit.
    pub(super) fn injection(&self) -> Duration {
        let fault = self.fault;
        match self.assume {
            Assume::Best => fault.injected,
            Assume::Worst => fault.injected.saturating_sub(self.trace.pauses.paused(fault.requested, fault.injected)),
        }
    }

    /// A connection that a sample has shown by this time was opened before the fault.
    pub(super) fn old_connections_seen(&self) -> Duration {
        let fault = self.fault;
        let was_paused = !self.trace.pauses.just_before(fault.injected).is_zero();
        if self.assume == Assume::Worst && was_paused { fault.active } else { fault.injected }
    }

    pub(super) fn since_injection(&self, at: Duration) -> Duration {
        self.since_action(self.injection(), at)
    }

    /// The time from the heal, or from the injection of a fault that is never healed.
    pub(super) fn since_recovery_start(&self, at: Duration) -> Duration {
        let Some(healed) = self.fault.healed else { return self.since_injection(at) };
        self.since_action(healed, at) + self.hidden_recovery_time()
    }

    /// A pause right after an action may have delayed its effect, or stopped the client too before its next request.
    fn since_action(&self, action: Duration, at: Duration) -> Duration {
        let elapsed = self.trace.elapsed(action, at, self.assume);
        match self.assume {
            Assume::Best => elapsed.min(self.trace.pauses.least_since_action(action, at)),
            Assume::Worst => elapsed,
        }
    }

    /// The part of a slow recovery that a late heal may hide, because the client's backoff ran on under the fault.
    pub(super) fn hidden_recovery_time(&self) -> Duration {
        let Some(healed) = self.fault.healed else { return Duration::ZERO };
        match self.assume {
            Assume::Best => Duration::ZERO,
            Assume::Worst => self.overrun(healed).min(self.trace.pauses.paused(self.fault.requested, healed)),
        }
    }

    /// Whether a late heal takes the blame for what follows `--down`. A client may back off further, or give up.
    pub(super) fn blames_late_heal(&self) -> bool {
        let Some(completed) = self.fault.heal_completed else { return false };
        let longest_pause = self.trace.pauses.longest(self.fault.requested, completed);
        self.assume == Assume::Best && self.overrun(completed).min(longest_pause) > MAX_HEAL_DELAY
    }

    /// How much longer than `--down` the fault may have lasted by this time.
    pub(super) fn overrun(&self, at: Duration) -> Duration {
        at.saturating_sub(self.assuming(Assume::Worst).injection() + self.fault.down)
    }

    /// Whether a pause may have made the fault miss the run that it was to interrupt. A connect timeout is then enough
    /// to pass.
    fn has_pause_spared_run(&self) -> bool {
        let fault = self.fault;
        let Some(mid_run) = fault.mid_run else { return false };
        // These kinds cannot make a run hang.
        if matches!(fault.kind, DrillKind::DeadProcess | DrillKind::Slow) {
            return false;
        }
        let was_interrupted = |one: &Connection| one.first_seen <= mid_run && one.last_seen >= fault.injected;
        !self.trace.pauses.paused(mid_run, fault.injected).is_zero()
            && !self.sockets.connections.iter().any(was_interrupted)
    }
}
