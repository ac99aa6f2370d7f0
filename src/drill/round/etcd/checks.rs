//! Decides which runs of `--always` and `--when-alone` count. A round waits until each has had one that does.

use std::time::Instant;

use super::Turn;
use crate::drill::judge::etcd::{FailedCheck, Recording};
use crate::drill::spec::Demand;

/// What the new runs of a check have shown.
#[derive(Default)]
pub(super) struct CheckResult {
    pub(super) failed: Option<FailedCheck>,
    /// Whether a run that counts has ended, and no failure is waiting to be judged.
    has_counted_run: bool,
}

impl Turn<'_, '_> {
    pub(super) fn update_checks(&mut self, Recording { fault, seen, effect, demand, .. }: &mut Recording) {
        let start = self.execution.client.log().start;
        let always = self.judge_always(Some(start + fault.earliest_recovery()));
        let when_alone = self.judge_when_alone(start + fault.planned_end);
        let has_quorum = fault.healed.is_some() || !effect.is_real() || *demand != Demand::Recovery;
        seen.failed_check = seen.failed_check.take().or(always.failed).or(when_alone.failed);
        let client = &self.execution.client;
        seen.awaited_check = match (&client.always, &client.when_alone) {
            (Some(check), _) if has_quorum && !always.has_counted_run => Some(check.kind),
            (_, Some(check)) if self.plan.leaves_service_alone() && !when_alone.has_counted_run => Some(check.kind),
            _ => None,
        };
    }

    /// Judges the runs of `--always` in order, each once a later health check has ended. A failure counts only if etcd
    /// had a quorum throughout the run.
    pub(super) fn judge_always(&mut self, counts_from: Option<Instant>) -> CheckResult {
        let mut result = CheckResult::default();
        let Some(check) = &self.execution.client.always else { return result };
        let health = self.state.health;
        for run in &check.runs[self.state.judged_runs..] {
            let Some(had_quorum) = health.had_quorum(run.start, run.end) else { break };
            self.state.judged_runs += 1;
            if had_quorum && let Some(message) = run.failure.clone() {
                let at = run.end - self.execution.client.log().start;
                result.failed = Some(FailedCheck { check: check.kind, at, message });
                break;
            }
        }

        let judged = check.runs[..self.state.judged_runs].iter().rev();
        let mut recent = judged.take_while(|run| counts_from.is_some_and(|from| run.start > from));
        let is_failure_pending = check.runs[self.state.judged_runs..].iter().any(|run| run.failure.is_some());
        result.has_counted_run =
            !is_failure_pending && recent.any(|run| health.had_quorum(run.start, run.end) == Some(true));
        result
    }

    /// The run that is going on at `planned_end` must end too, because it may hang.
    fn judge_when_alone(&self, planned_end: Instant) -> CheckResult {
        let client = &self.execution.client;
        let Some(check) = &client.when_alone else { return CheckResult::default() };
        if !self.plan.leaves_service_alone() {
            return CheckResult::default();
        }
        let failed = check.runs.iter().find_map(|run| {
            let message = run.failure.clone()?;
            Some(FailedCheck { check: check.kind, at: run.end - client.log().start, message })
        });
        CheckResult { failed, has_counted_run: check.runs.iter().any(|run| run.end >= planned_end) }
    }
}
