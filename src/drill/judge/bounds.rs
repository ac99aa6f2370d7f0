//! A round is judged twice: in the best and in the worst case that drill's own pauses allow. A failure must hold in the
//! best case and a pass in the worst. Otherwise the round is untested.

use std::time::Duration;

use super::{Assume, Evidence, Trace, ms};
use crate::drill::spec::DrillKind;
use crate::record::{RoundReport, RoundResult};

/// If a pause delays the heal by more than this, the client has faced a longer outage than the user asked for.
const MAX_HEAL_DELAY: Duration = Duration::from_secs(1);

impl Evidence<'_> {
    pub(in crate::drill) fn assuming(self, assume: Assume) -> Self {
        Self { assume, ..self }
    }

    /// The report has the times that prove its result: lower bounds for a failure, and upper bounds for a pass.
    /// The longest gap is always an upper bound.
    pub(in crate::drill) fn judge(&self) -> RoundReport {
        let best = self.assuming(Assume::Best).judge_case();
        let worst = self.assuming(Assume::Worst).judge_case();
        let do_cases_agree = best.result == worst.result;
        if do_cases_agree && best.result == RoundResult::Failed {
            return best;
        }
        if !do_cases_agree || self.may_have_missed_connection() {
            return undecided(with_times_of(&worst, best), self.trace);
        }
        if best.result != RoundResult::Passed {
            return best;
        }
        with_times_of(&worst, best)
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
    pub(super) fn old_connection_cutoff(&self) -> Duration {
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

    /// Whether a late heal excuses what follows `--down`. In a longer outage, a client may back off further or give up.
    pub(super) fn is_excused_by_late_heal(&self) -> bool {
        let Some(completed) = self.fault.heal_completed else { return false };
        let longest_pause = self.trace.pauses.longest(self.fault.requested, completed);
        self.assume == Assume::Best && self.overrun(completed).min(longest_pause) > MAX_HEAL_DELAY
    }

    /// How much longer than `--down` the fault may have lasted by this time.
    pub(super) fn overrun(&self, at: Duration) -> Duration {
        at.saturating_sub(self.assuming(Assume::Worst).injection() + self.fault.down)
    }
}

/// The report of a command whose fault was not injected, because pauses left the middle of its runs unknown.
pub(in crate::drill) fn unobserved(kind: DrillKind, trace: &Trace) -> RoundReport {
    undecided(RoundReport { kind: kind.name(), ..RoundReport::default() }, trace)
}

fn with_times_of(source: &RoundReport, report: RoundReport) -> RoundReport {
    let RoundReport { first_error_ms, closed_ms, recovery_ms, recovery_successes, .. } = *source;
    RoundReport { first_error_ms, closed_ms, recovery_ms, recovery_successes, ..report }
}

/// Keeps the measurements of a report, and withdraws its conclusions.
fn undecided(report: RoundReport, trace: &Trace) -> RoundReport {
    // The deciding pause may be older than the fault.
    let paused_ms = ms(trace.pauses.total());
    let paused = paused_ms / 1e3;
    RoundReport {
        result: RoundResult::Untested,
        reasons: vec![format!("drill itself was paused for {paused:.2} s, which could have decided this round")],
        hint: Some("drill was stopped or the machine is overloaded; repeat the round with --kinds".into()),
        is_due_to_client: false,
        paused_ms,
        partial_recovery: false,
        hung: false,
        down_throughout: false,
        partly_down: false,
        stuck: Vec::new(),
        failed_over: false,
        failover_to: None,
        offline: false,
        moved_to: None,
        ..report
    }
}
