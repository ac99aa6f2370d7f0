//! Schedules the rounds of `--leads`. They share nothing, so each job takes the next one as soon as it is free.

use std::sync::Mutex;
use std::sync::atomic::Ordering;

use anyhow::Result;

use super::job::{Job, RoundEnd, Run, step_id};
use super::pair::{self, PairLabs, TestedMembers};
use super::spec::PairFailure;
use crate::linux::thread::{at_once, lock};
use crate::recorded_run::WorkFiles;

struct PairJobs<'a> {
    run: &'a Run<'a>,
    labs: &'a PairLabs,
    /// The rounds that have not started, each with the number of its step. The next one is last.
    pending: Mutex<Vec<(usize, PairFailure)>>,
    work_files: Mutex<&'a mut WorkFiles>,
}

impl Run<'_> {
    /// Adds the files of the rounds that fail to `work_files`. The errors in the list are those of a cleanup.
    pub(super) fn run_pairs(&self, labs: &PairLabs, work_files: &mut WorkFiles) -> Vec<Result<RoundEnd>> {
        let rounds = self.whole.pair_rounds();
        let first_step = 1 + self.whole.round_names().len() - rounds.len();
        let mut pending: Vec<_> = (first_step..).zip(rounds.iter().copied()).collect();
        pending.reverse();

        let jobs = &PairJobs { run: self, labs, pending: Mutex::new(pending), work_files: Mutex::new(work_files) };
        let tasks = (1..=self.whole.jobs.min(rounds.len())).map(|job| move || Ok(jobs.run_job(job)));
        let results = at_once(tasks.collect());
        results.into_iter().flat_map(|ends| ends.unwrap_or_else(|error| vec![Err(error)])).collect()
    }
}

impl PairJobs<'_> {
    fn run_job(&self, job: usize) -> Vec<Result<RoundEnd>> {
        let mut ends = Vec::new();
        while let Some((step, failure)) = self.next_round() {
            let mut tested = TestedMembers::default();
            for turn in 1.. {
                let end = self.run_turn(failure, &mut tested, step_id(step, turn), job);
                let is_broken = !end.as_ref().is_ok_and(|end| end.error.is_none());
                self.run.is_broken.fetch_or(is_broken, Ordering::Relaxed);
                ends.push(end);
                if self.run.has_ended() || !tested.has_pending_turn() {
                    break;
                }
            }
        }
        ends
    }

    fn next_round(&self) -> Option<(usize, PairFailure)> {
        if self.run.has_ended() { None } else { lock(&self.pending).pop() }
    }

    fn run_turn(&self, failure: PairFailure, tested: &mut TestedMembers, step: String, job: usize) -> Result<RoundEnd> {
        let &Run { whole, guard, record, .. } = self.run;
        let setup = match self.labs.create(whole, &step, job, guard) {
            Ok(setup) => setup,
            Err(error) => return Ok(RoundEnd { step, failed: None, error: Some(error) }),
        };

        let job = Job { number: None, run: self.run, setup: &setup };
        let end = job.run_step(failure.name(), step, |context| {
            let mut report = pair::run(failure, tested, context)?;
            tested.add_turn(&report);
            report.has_pending_turn = tested.has_pending_turn();
            context.record_report(report)
        })?;
        if end.failed.is_some() {
            let files = WorkFiles::open(&setup.work, &setup.privilege, record);
            lock(&self.work_files).add_directory(failure.name(), files);
        }
        setup.work.remove(guard);
        Ok(end)
    }
}
