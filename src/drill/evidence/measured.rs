//! The times of a round.

use std::time::Duration;

use super::{Evidence, FaultHistory, MARGIN};

/// Times count from the injection, except for the recovery.
pub(crate) struct Measured<'a> {
    /// With its message.
    pub(crate) first_error: Option<(Duration, &'a str)>,
    pub(crate) has_error_during_fault: bool,
    /// When the client gave up its connections under the fault.
    pub(crate) closed: Option<Duration>,
    /// The longest time without a success while the fault was active.
    pub(crate) silence: Duration,
    /// Whether the client reported successes under the fault, as opposed to waiting for the heal.
    pub(crate) works_during_fault: bool,
    /// The recovery that the client reports.
    pub(crate) reported_recovery: Option<Duration>,
    /// The same, but no earlier than its traffic has resumed.
    pub(crate) recovery: Option<Duration>,
}

impl<'a> Measured<'a> {
    pub(crate) fn new(evidence: &Evidence<'a>) -> Self {
        let Evidence { trace, pace, limits, assume, .. } = *evidence;
        let FaultHistory { requested, active, healed, end, .. } = *evidence.fault;
        let fault_end = evidence.fault.ended();
        let error = trace.first_error(requested);
        let silence = trace.longest_gap(evidence.injection(), fault_end, assume);
        let works_at_heal = works_at_heal(evidence);
        let start = evidence.fault.earliest_recovery();
        let reported_recovery = evidence.recovery_streak().map(|streak| match healed {
            Some(healed)
                if works_at_heal
                    && trace.streak(active, end, pace.stall(), assume).is_some_and(|all| all.first < healed) =>
            {
                Duration::ZERO
            }
            Some(_) => evidence.since_recovery_start(streak.first),
            // A short stall does not end a streak, so its first success may have been in flight at the injection.
            None => evidence.since_injection(streak.first).max(silence),
        });
        let has_failed_over =
            works_at_heal && evidence.source_during_fault().is_some() && trace.first_error(start).is_none();
        let resumed = match evidence.resumed_after(start) {
            _ if evidence.missing_evidence().is_some() => Some(Duration::ZERO),
            Some(_) if has_failed_over || limits.allows_offline => Some(Duration::ZERO),
            resumed => resumed.map(|at| evidence.since_recovery_start(at)),
        };
        Self {
            first_error: error.map(|(at, message)| (evidence.since_injection(at), message)),
            has_error_during_fault: error.is_some_and(|(at, _)| at < fault_end),
            closed: evidence.closed_during_fault().map(|at| evidence.since_injection(at)),
            silence,
            works_during_fault: if healed.is_some() { works_at_heal } else { reported_recovery.is_some() },
            reported_recovery,
            recovery: reported_recovery.zip(resumed).map(|(reported, resumed)| reported.max(resumed)),
        }
    }

    pub(crate) fn works_without_error(&self) -> bool {
        self.first_error.is_none() && self.works_during_fault
    }

    /// Whether the client showed no reaction until the fault ended.
    pub(crate) fn hangs(&self) -> bool {
        !self.has_error_during_fault && !self.works_during_fault && self.closed.is_none()
    }
}

/// Whether the client was still reporting successes when the fault ended.
fn works_at_heal(evidence: &Evidence) -> bool {
    let Evidence { trace, fault, pace, assume, .. } = *evidence;
    let end = fault.ended();
    let Some(last) = evidence.last_success_during_fault() else { return false };

    // Under the fault, each operation may take longer, e.g. because it tries the failed peer first.
    let usual_gap = trace.longest_gap(fault.injected, last, assume.opposite());
    trace.elapsed(last, end, assume) <= pace.stall().max(usual_gap + MARGIN)
        && trace.first_error(last).is_none_or(|(at, _)| at >= end)
}
