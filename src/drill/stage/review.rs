//! Keeps the service from getting the blame, or the credit, for what its lab, the machine or another job has done.

use std::time::Duration;

use anyhow::{Error, Result};
use derive_more::Display;

use super::context::RoundContext;
use crate::drill::options::BASELINE_KIND;
use crate::record::outcome::{Outcome, PAUSED, TWO_LEADERS};
use crate::record::{RoundReport, RoundResult};

/// A service is starved if it has waited for a core for this part of its limit, and at least for [`MIN_STARVATION`].
const PARTS_OF_LIMIT: u32 = 3;
const MIN_STARVATION: Duration = Duration::from_secs(3);
/// An untested round in which drill was paused for this long is repeated, whatever its reason.
const NOTABLE_PAUSE_MS: f64 = 1000.0;

/// An error that a busy machine cannot explain, such as two leaders without a fault.
#[derive(Debug, Display)]
pub(crate) struct Conclusive(pub(crate) &'static str);

impl std::error::Error for Conclusive {}

impl RoundContext<'_> {
    /// `result` is that of the round `kind`. A report with `is_set_aside` asks for a second pass.
    pub(super) fn review(&self, kind: &'static str, result: Result<RoundReport>) -> Result<RoundReport> {
        let starved = self.setup.footprint.take_starved();
        match result {
            _ if self.cancel.is_cancelled() => result,
            Ok(report) if kind == BASELINE_KIND => Ok(report),
            Ok(report) => Ok(self.review_report(report, starved)),
            Err(error) => self.review_error(kind, error, starved),
        }
    }

    fn review_report(&self, report: RoundReport, starved: Duration) -> RoundReport {
        let code = report.etcd.as_ref().map(|etcd| etcd.outcome.code());
        // A starved leader that does not step down is as wrong as a frozen one.
        if let Some(outcome) = self.find_interference(code == Some(TWO_LEADERS), report.fails_drill(), starved) {
            return self.leave_untested(report, outcome);
        }

        let is_paused = code == Some(PAUSED) || report.paused_ms >= NOTABLE_PAUSE_MS;
        if report.result == RoundResult::Untested && is_paused && self.can_repeat_round(report.kind) {
            return report.set_aside();
        }
        report
    }

    /// An error stays one unless a second pass can clear it up.
    fn review_error(&self, kind: &'static str, error: Error, starved: Duration) -> Result<RoundReport> {
        let is_conclusive = error.is::<Conclusive>();
        let mut interference = self.find_interference(is_conclusive, true, starved);
        if !self.can_repeat_round(kind) {
            return Err(match interference {
                Some(outcome) => error.context(outcome.conclude("").reasons.join("; ")),
                None => error,
            });
        }

        if interference.is_none() && self.job.jobs.is_automatic && !is_conclusive {
            // The jobs may share something that is not a file, such as a directory that serves as a lock.
            self.job.jobs.repeat_with_one_job();
            let reasons = vec!["the service worked alone, but had an error beside other jobs".into()];
            interference = Some(Outcome::Inconclusive { reasons, hint: None });
        }
        let Some(outcome) = interference else { return Err(error) };
        let reasons = vec![format!("{error:#}")];
        Ok(self.leave_untested(
            RoundReport { kind, result: RoundResult::Failed, reasons, ..RoundReport::default() },
            outcome,
        ))
    }

    /// What else than the service may have decided the round. Only sharing can explain a conclusive result.
    fn find_interference(&self, is_conclusive: bool, has_problem: bool, starved: Duration) -> Option<Outcome> {
        if let Some(reason) = self.job.jobs.detect_sharing() {
            return Some(Outcome::SharedFile(reason));
        }
        if is_conclusive {
            return None;
        }
        if has_problem && let Some(damage) = self.setup.etcd.as_ref().and_then(|etcd| etcd.find_damage()) {
            return Some(Outcome::BrokenLab(damage));
        }
        let limits = self.setup.options.limits;
        let is_starved = starved >= MIN_STARVATION.max(limits.gap.unwrap_or(limits.notice) / PARTS_OF_LIMIT);
        if is_starved { Some(Outcome::Starved(starved)) } else { None }
    }

    fn leave_untested(&self, report: RoundReport, outcome: Outcome) -> RoundReport {
        let symptoms = if report.result == RoundResult::Failed { report.reasons.clone() } else { Vec::new() };
        let mut report = if self.setup.etcd.is_some() || report.etcd.is_some() {
            report.with_outcome(outcome)
        } else {
            report.with_conclusion(outcome.conclude(""))
        };
        report.reasons.extend(symptoms.iter().map(|symptom| format!("meanwhile, {symptom}")));
        report.has_pending_turn = false;
        if self.can_repeat_round(report.kind) { report.set_aside() } else { report }
    }

    /// With `--server`, the round without a fault runs only once, and alone.
    fn can_repeat_round(&self, kind: &str) -> bool {
        self.setup.lab.is_some() && self.job.jobs.can_repeat() && (kind != BASELINE_KIND || self.setup.etcd.is_some())
    }
}
