//! Combines the measurements of a round into its report, for one assumption about drill's pauses.

use super::measured::Measured;
use super::overdue::stuck_connections;
use super::stalls::Stall;
use super::trace::TraceEvent;
use super::{Assume, Doubt, Evidence, Observed, ms};
use crate::drill::spec::DrillKind;
use crate::record::{EvidenceKind, RoundReport, RoundResult};

/// Maximum number of stuck connections in a report.
pub(super) const MAX_STUCK: usize = 20;

/// The stalls that the report mentions.
#[derive(Default)]
pub(super) struct Findings<'a> {
    /// Those that exceeded their limit under the fault.
    during: Vec<Stall<'a>>,
    /// Those that exceeded their limit after it.
    after: Vec<Stall<'a>>,
}

impl<'a> Findings<'a> {
    fn of(evidence: &Evidence<'a>) -> Self {
        let limits_after = evidence.limits_after_fault().reduced_by(evidence.hidden_recovery_time());
        Self {
            during: evidence.limits_during_fault().overdue(&evidence.stalls_during_fault()),
            after: limits_after.overdue(&evidence.stalls_after_fault()),
        }
    }

    fn is_empty(&self) -> bool {
        self.during.is_empty() && self.after.is_empty()
    }
}

impl<'a> Evidence<'a> {
    pub(super) fn judge_case(&self) -> RoundReport {
        let measured = Measured::new(self);
        let findings = Findings::of(self);
        let failures = self.failures(&measured, &findings);
        let overdue = [&findings.during[..], &findings.after].concat();
        let doubt = self.doubt(&measured, &overdue, failures.is_empty());

        // The final lines of a client that has exited often look like errors.
        let are_lines_reliable = self.exit().is_none() || self.limits.allows_restart;
        let missed_error = if are_lines_reliable { self.fault.missed_error.as_ref() } else { None };
        let untested = self.untested(doubt, missed_error);
        let report = self.measurements(&measured, &findings);
        if !untested.is_empty() {
            let hint = self.untested_hint(doubt);
            let has_met_fault = self.has_fault_held() && self.has_used_peer();
            let is_due_to_client = doubt == Some(Doubt::NoSource) && has_met_fault && missed_error.is_none();
            return RoundReport { result: RoundResult::Untested, is_due_to_client, reasons: untested, hint, ..report };
        }

        let is_unaffected = measured.works_without_error() && findings.is_empty() && self.fault.kind != DrillKind::Slow;
        let source = if is_unaffected { self.source_during_fault() } else { None };
        let hint = if failures.is_empty() {
            self.passed_hint()
        } else {
            Some(self.failed_hint(&measured, &findings.during, &findings.after))
        };
        RoundReport {
            result: if failures.is_empty() { RoundResult::Passed } else { RoundResult::Failed },
            is_due_to_client: !failures.is_empty(),
            reasons: failures,
            hint: hint.map(str::to_owned),
            down_throughout: self.is_down_throughout(),
            partly_down: self.is_partly_down(),
            hung: measured.hangs() || !findings.during.is_empty(),
            failed_over: source.is_some(),
            failover_to: source.map(|exchange| exchange.contact.endpoint),
            offline: is_unaffected && source.is_none(),
            moved_to: self.new_server(),
            ..report
        }
    }

    /// The first exit of a long-running client under the fault or after it.
    pub(super) fn exit(&self) -> Option<&'a TraceEvent> {
        self.trace.since(self.fault.requested).iter().find(|event| matches!(event.observed, Observed::Exit(_)))
    }

    /// `after` are the overdue stalls after the fault.
    pub(super) fn is_recovery_judged(&self, after: &[Stall]) -> bool {
        !self.is_excused_by_late_heal() || after.iter().any(|stall| self.is_beyond_healing(stall))
    }

    fn failures(&self, measured: &Measured, findings: &Findings) -> Vec<String> {
        let was_healed_in_time = !self.is_excused_by_late_heal();

        let mut failures = Vec::new();
        let mut overdue = findings.during.clone();
        failures.extend(self.late_notice(measured, self.describe_without_own_limit(&findings.during)));
        if self.is_recovery_judged(&findings.after) {
            failures.extend(self.late_recovery(measured, self.describe_without_own_limit(&findings.after)));
            overdue.extend(&findings.after);
        }
        failures.extend(self.stuck_too_long(&overdue));
        failures.extend(self.excessive_gap());
        failures.extend(self.returning_errors());

        let exit_counts = self.exit().is_some_and(|exit| was_healed_in_time || self.overrun(exit.at).is_zero());
        if exit_counts && !self.limits.allows_restart {
            failures.push("the client exited; use --allow-restart if a supervisor would restart it".into());
        }
        failures
    }

    /// The part of the report that does not depend on the result.
    pub(super) fn measurements(&self, measured: &Measured, findings: &Findings) -> RoundReport {
        let Self { trace, fault, .. } = *self;
        let (successes, errors) = trace.counts();
        let missing_evidence = self.missing_evidence();
        let recovery_streak = measured.recovery.and_then(|_| self.recovery_streak());
        let mut stuck = stuck_connections(&[&findings.after[..], &findings.during].concat());
        stuck.truncate(MAX_STUCK);
        RoundReport {
            kind: fault.kind.name(),
            first_error_ms: measured.first_error.map(|(after, _)| ms(after)),
            first_error: measured.first_error.map(|(_, message)| message.to_owned()),
            closed_ms: measured.closed.map(ms),
            longest_gap_ms: ms(self.assuming(Assume::Worst).longest_gap()),
            paused_ms: ms(trace.pauses.paused(fault.mid_run.unwrap_or(fault.requested), fault.end)),
            recovery_ms: measured.recovery.map(ms),
            recovery_successes: recovery_streak.map(|streak| trace.count_successes(streak.first)),
            partial_recovery: measured.recovery.is_some() && !findings.after.is_empty(),
            stuck,
            idle_connections: self.idle_lost_connections(),
            exited: self.exit().and_then(TraceEvent::error).map(str::to_owned),
            successes,
            errors,
            packets: Some(fault.evidence.hits().unwrap_or_default().into()),
            evidence: Some(if missing_evidence.is_some() { EvidenceKind::Output } else { EvidenceKind::Sockets }),
            missing_evidence,
            followed: self.sockets.followed.clone(),
            contacted: fault.evidence.contacted.as_ref().map(|contacts| serde_json::json!(contacts)),
            ..RoundReport::default()
        }
    }
}
