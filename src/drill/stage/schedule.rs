//! Runs rounds in jobs, each turn as a step of the record, and collects how they end.

use std::mem::take;
use std::sync::Mutex;
use std::thread;
use std::time::Instant;

use anyhow::{Context, Error, Result};

use super::context::{Noticed, RoundContext};
use crate::cleanup::cancel::CancelToken;
use crate::cleanup::guard::Guard;
use crate::cleanup::restore::execute_pending;
use crate::drill::service::Setup;
use crate::linux::thread::{at_once, lock, start_in};
use crate::record::{Event, Record, RoundReport, step_order};
use crate::recorded_run::faults::Faults;
use crate::recorded_run::{Ended, Failure, RunContext, WorkFiles, finish};

/// What all jobs of a drill share.
pub(crate) struct Stage<'a> {
    pub(crate) record: &'a Record,
    pub(crate) cancel: &'a CancelToken,
    /// There is only one, and so also one marker.
    pub(crate) guard: &'a Guard,
    noticed: Noticed,
    results: Mutex<Results>,
}

#[derive(Default)]
struct Results {
    /// Set after an error in any job. No job starts another step then.
    is_broken: bool,
    ends: Vec<StepEnd>,
    cleanup_errors: Vec<Error>,
    work_files: WorkFiles,
}

#[derive(Default)]
pub(crate) struct StepEnd {
    pub(crate) step: String,
    /// Its line in the list of failures.
    pub(crate) failed: Option<String>,
    pub(crate) error: Option<Error>,
    pub(crate) has_pending_turn: bool,
}

impl<'a> Stage<'a> {
    pub(crate) fn new(record: &'a Record, cancel: &'a CancelToken, guard: &'a Guard) -> Self {
        Self { record, cancel, guard, noticed: Noticed::default(), results: Mutex::default() }
    }

    /// Gives each of `jobs` threads the next task as soon as it is free. `run` also gets the job's number, from 1, and
    /// returns the error of its cleanup.
    pub(crate) fn schedule<T: Send>(&self, jobs: usize, tasks: Vec<T>, run: impl Fn(T, usize) -> Result<()> + Sync) {
        let numbers = 1..=jobs.min(tasks.len());
        let pending = Mutex::new(tasks.into_iter());
        let next_task = || if self.has_ended() { None } else { lock(&pending).next() };
        let work = &|job| {
            while let Some(task) = next_task() {
                run(task, job).unwrap_or_else(|error| lock(&self.results).cleanup_errors.push(error));
            }
            Ok(())
        };
        let results = at_once(numbers.map(|job| move || work(job)).collect());
        lock(&self.results).cleanup_errors.extend(results.into_iter().filter_map(Result::err));
    }

    /// `run_turn` gets the step. Those of round 2 are 2, 2.2 and so on.
    pub(crate) fn run_turns(&self, round: usize, mut run_turn: impl FnMut(String) -> StepEnd) {
        for turn in 1.. {
            let end = run_turn(step_id(round, turn));
            let has_pending_turn = end.has_pending_turn;
            self.add(end);
            if !has_pending_turn || self.has_ended() {
                break;
            }
        }
    }

    pub(crate) fn add(&self, end: StepEnd) {
        let mut results = lock(&self.results);
        results.is_broken |= end.error.is_some();
        results.ends.push(end);
    }

    fn has_ended(&self) -> bool {
        self.cancel.is_cancelled() || lock(&self.results).is_broken
    }

    /// Does nothing once the drill has ended. The caller must [`add`](Self::add) the result.
    pub(crate) fn run_step(
        &self,
        setup: &Setup,
        title: &str,
        step: String,
        execute: impl FnOnce(&RoundContext) -> Result<RoundReport>,
    ) -> StepEnd {
        if self.has_ended() {
            return StepEnd::default();
        }
        let &Self { cancel, guard, .. } = self;
        let record = &self.record.for_step(&step);
        let run_context = RunContext::new(&setup.executor.cluster).without_problem_notes().without_replacement_notes();

        let finished = CancelToken::new();
        let ended = Faults::new(&run_context, record, cancel).and_then(|faults| {
            let context = RoundContext { setup, record, cancel, faults: &faults, guard, noticed: &self.noticed, step };
            thread::scope(|scope| {
                let healing = start_in(scope, || faults.heal_on_cancel(&finished))?;
                let stop_healing = finished.cancel_on_drop();
                let end = self.record_step(title, &context, execute);
                drop(stop_healing);
                healing.join().ok().context("a thread panicked")?.map(|()| end)
            })
        });
        ended.unwrap_or_else(|error| {
            // The service must not go on under a fault that could not be healed.
            let mut results = lock(&self.results);
            results.is_broken = true;
            results.cleanup_errors.push(error);
            StepEnd::default()
        })
    }

    fn record_step(
        &self,
        title: &str,
        context: &RoundContext,
        execute: impl FnOnce(&RoundContext) -> Result<RoundReport>,
    ) -> StepEnd {
        let start = Instant::now();
        context.record.add(Event::Begin { text: title.to_owned(), late_ms: None });

        let report = execute(context);
        let has_pending_turn = report.as_ref().is_ok_and(|report| report.has_pending_turn);
        let result = report.map_err(Failure::from).and_then(|report| context.record_report(report));

        let failed = Failure::describe(&result, self.cancel);
        context.record.add(Event::End { took_ms: start.elapsed().as_secs_f64() * 1e3, failed: failed.clone() });
        // This updates the record's views.
        self.record.set_step(None);

        let step = context.step.clone();
        let failed = failed.map(|reason| format!("step {step}, {title}: {reason}"));
        let error = result.err().and_then(Failure::into_error);
        lock(&self.results).is_broken |= error.is_some();
        StepEnd { step, failed, error, has_pending_turn }
    }

    /// Saves the setup's work files in the record. Those without a directory replace all earlier ones.
    pub(crate) fn keep_work_files(&self, setup: &Setup, directory: Option<&str>) {
        let files = WorkFiles::open(&setup.work, &setup.privilege, self.record);
        match directory {
            Some(directory) => lock(&self.results).work_files.add_directory(directory, files),
            None => lock(&self.results).work_files = files,
        }
    }

    /// Ends what the commands have left running, and completes the record.
    pub(crate) fn finish(self) -> Ended {
        let Results { mut ends, mut cleanup_errors, work_files, .. } = take(&mut *lock(&self.results));
        ends.sort_by_key(|end| step_order(&end.step));
        let failed = ends.iter().filter_map(|end| end.failed.clone()).collect();
        let first_error = ends.into_iter().find_map(|end| end.error);

        match execute_pending(self.guard, &self.cancel.second()) {
            Ok(results) => cleanup_errors.extend(results.into_iter().filter_map(|(_, result)| result.err())),
            Err(error) => cleanup_errors.push(error),
        }
        finish(self.record, first_error, failed, cleanup_errors, work_files, self.cancel)
    }
}

pub(crate) fn step_id(round: usize, part: usize) -> String {
    if part == 1 { round.to_string() } else { format!("{round}.{part}") }
}
