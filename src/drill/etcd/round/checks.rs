//! Decides which runs of `--always` and `--when-alone` count. A round waits until each has had one that does.

use std::time::Instant;

use super::Turn;
use crate::drill::etcd::judge::{FailedCheck, Recording};
use crate::drill::etcd::plan::Demand;

/// What the new runs of a check have shown.
#[derive(Default)]
pub(super) struct CheckResult {
    pub(super) failed: Option<FailedCheck>,
    /// Whether a run that counts has ended, and no failure is waiting to be judged.
    has_counted_run: bool,
}

impl Turn<'_, '_> {
    /// Ends the grace period if it is over. The runs of `--always` in it do not count.
    pub(super) fn update_grace(&mut self, round: &mut Recording) {
        let client = &mut *self.execution.client;
        let since = client.log().start + round.fault.earliest_recovery();
        let does_always_hold = match &client.always {
            Some(always) => always.runs.last().is_some_and(|run| run.start > since && run.failure.is_none()),
            None => true,
        };
        if round.is_grace_over(does_always_hold)
            && let Some(grace) = &mut round.grace
        {
            grace.until = Some(client.now());
            client.may_exit = false;
            client.log().missed_error = None;
            if let Some(always) = &mut client.always {
                always.start_at(Instant::now());
            }
        }
        self.state.forgive_always(client);
    }

    pub(super) fn update_checks(&mut self, Recording { fault, seen, effect, demand, grace, .. }: &mut Recording) {
        let start = self.log().start;
        let end_of_grace = grace.and_then(|grace| grace.until).unwrap_or_default();
        let always = self.judge_always(Some(start + fault.earliest_recovery().max(end_of_grace)));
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
                let at = run.end - self.log().start;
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
