//! A round is judged twice: in the best and in the worst case that drill's own pauses allow. A failure must hold in the
//! best case and a pass in the worst. Otherwise the round is untested.

mod hint;
mod reasons;
mod timing;
mod verdict;

use crate::drill::evidence::{Assume, Evidence, Trace};
use crate::drill::options::DrillKind;
use crate::fault::time::ms;
use crate::record::{RoundReport, RoundResult};

impl Evidence<'_> {
    /// The report has the times that prove its result: lower bounds for a failure, and upper bounds for a pass.
    /// The longest gap is always an upper bound.
    pub(crate) fn judge(&self) -> RoundReport {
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
}

/// The report of a default round whose fault needs a connection that the client does not have.
pub(super) fn skipped(kind: DrillKind) -> RoundReport {
    let hint =
        Some("the client keeps no connection to the peer between operations, so forgotten cannot affect it".into());
    RoundReport { kind: kind.name(), result: RoundResult::Skipped, hint, ..RoundReport::default() }
}

/// The report of a command whose fault was not injected, because pauses left the middle of its runs unknown.
pub(crate) fn unobserved(kind: DrillKind, trace: &Trace) -> RoundReport {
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
