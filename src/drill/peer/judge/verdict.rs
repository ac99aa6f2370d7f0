//! Combines the measurements of a round into its report, for one assumption about drill's pauses.

use crate::drill::evidence::{Doubt, Evidence, Findings, Measured};
use crate::drill::options::DrillKind;
use crate::record::{RoundReport, RoundResult};

impl Evidence<'_> {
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

    fn failures(&self, measured: &Measured, findings: &Findings) -> Vec<String> {
        let was_healed_in_time = !self.is_excused_by_late_heal();

        let mut failures = Vec::new();
        let mut overdue = findings.during.clone();
        if self.fault.kind.must_be_noticed() {
            failures.extend(self.late_notice(measured, self.describe_without_own_limit(&findings.during)));
        }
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
}
