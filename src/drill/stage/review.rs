//! Keeps the service from getting the blame, or the credit, for what its lab, the machine or another job has done.

use std::time::Duration;

use anyhow::Result;

use super::context::RoundContext;
use crate::drill::options::BASELINE_KIND;
use crate::record::outcome::{Outcome, TWO_LEADERS};
use crate::record::{RoundReport, RoundResult};

/// A service is starved if it has waited for a core for this part of its limit, and at least for [`MIN_STARVATION`].
const PARTS_OF_LIMIT: u32 = 3;
const MIN_STARVATION: Duration = Duration::from_secs(3);
/// An untested round in which drill was paused for this long is repeated, whatever its reason.
const NOTABLE_PAUSE_MS: f64 = 1000.0;

impl RoundContext<'_> {
    /// `result` is that of the round `kind`. A report with `is_set_aside` asks for a second pass.
    pub(super) fn review(&self, kind: &'static str, result: Result<RoundReport>) -> Result<RoundReport> {
        if self.cancel.is_cancelled() {
            return result;
        }
        let starved = self.setup.footprint.take_starved();
        let limits = self.setup.options.limits;
        let is_starved = starved >= MIN_STARVATION.max(limits.gap.unwrap_or(limits.notice) / PARTS_OF_LIMIT);

        let has_passed = result.as_ref().is_ok_and(|report| !report.fails_drill());
        // A starved leader that does not step down is as wrong as a frozen one.
        let has_two_leaders = code_of(&result) == Some(TWO_LEADERS);
        if let Some(path) = self.job.jobs.find_shared_file()
            && (kind != BASELINE_KIND || !has_passed)
        {
            return self.leave_untested(kind, result, Outcome::SharedFile(path));
        }
        if has_two_leaders || (kind == BASELINE_KIND && has_passed) {
            return result;
        }

        if !has_passed && let Some(damage) = self.setup.etcd.as_ref().and_then(|etcd| etcd.find_damage()) {
            return match result {
                Ok(report) => Ok(report.with_outcome(Outcome::BrokenLab(damage))),
                Err(error) => Err(error.context(damage)),
            };
        }
        if is_starved {
            return self.leave_untested(kind, result, Outcome::Starved(starved));
        }
        if kind == BASELINE_KIND && self.job.number > 1 && self.job.jobs.is_automatic {
            // The jobs may share something that is not a file, such as a directory that serves as a lock.
            self.job.jobs.repeat_with_one_job();
            let reasons = vec!["the service works in the first job, but not in another".into()];
            return self.leave_untested(kind, result, Outcome::Inconclusive { reasons, hint: None });
        }

        let is_paused = code_of(&result) == Some(Outcome::Paused(Duration::ZERO).code());
        let report = result?;
        let is_in_doubt = report.result == RoundResult::Untested && (is_paused || report.paused_ms >= NOTABLE_PAUSE_MS);
        Ok(if is_in_doubt && self.can_repeat(kind) { report.set_aside() } else { report })
    }

    /// An error stays one unless a second pass can clear it up.
    fn leave_untested(&self, kind: &'static str, result: Result<RoundReport>, outcome: Outcome) -> Result<RoundReport> {
        let conclusion = outcome.conclude("");
        let report = match result {
            Ok(report) => report,
            Err(error) if self.can_repeat(kind) => {
                self.record.note(format!("{kind} had an error: {error:#}"));
                RoundReport { kind, ..RoundReport::default() }
            }
            Err(error) => return Err(error.context(conclusion.reasons.join("; "))),
        };

        let report = if self.setup.etcd.is_some() || report.etcd.is_some() {
            report.with_outcome(outcome)
        } else {
            report.with_conclusion(conclusion)
        };
        Ok(if self.can_repeat(kind) { report.set_aside() } else { RoundReport { has_pending_turn: false, ..report } })
    }

    /// With `--server`, the round without a fault runs only once, and alone.
    fn can_repeat(&self, kind: &str) -> bool {
        self.setup.lab.is_some() && self.job.jobs.can_repeat() && (kind != BASELINE_KIND || self.setup.etcd.is_some())
    }
}

fn code_of(result: &Result<RoundReport>) -> Option<&'static str> {
    Some(result.as_ref().ok()?.etcd.as_ref()?.outcome.code())
}
