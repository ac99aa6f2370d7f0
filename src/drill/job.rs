//! Runs the rounds of one [`Setup`], each as a step of the record. Only `--etcd --jobs` has several setups.
//!
//! A job of `--etcd` must stay on one thread, whose ID names the cgroup of its service. Steps are numbered as in a
//! serial drill, and name the files of the record, so no two jobs may use the same step.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

use anyhow::{Context, Error, Result, anyhow};

use super::context::{RoundContext, Setup};
use super::etcd::{CensusLog, Etcd, HealthLog, take_censuses, watch_health};
use super::round::{EtcdRounds, Shared};
use super::spec::{Drill, NO_FAULT};
use crate::cleanup::cancel::CancelToken;
use crate::cleanup::guard::Guard;
use crate::error::{Missing, Usage, is_of};
use crate::linux::thread::{at_most, start_in};
use crate::record::{Event, Record};
use crate::recorded_run::faults::Faults;
use crate::recorded_run::{Failure, RunContext};

const SHARED_FILES_ADVICE: &str = "with --jobs, several copies of the service run at once; if they share a fixed path, \
     move it into $PLAYDEAD_WORK, or omit --jobs";

/// What all jobs of a drill share.
pub(super) struct Run<'a> {
    /// Has the rounds of all jobs.
    pub(super) whole: &'a Drill,
    pub(super) record: &'a Record,
    pub(super) cancel: &'a CancelToken,
    /// There is only one, and so also one marker.
    pub(super) guard: &'a Guard,
    pub(super) shared: Shared,
    /// Set after an error in any job. No job starts another step then.
    pub(super) is_broken: AtomicBool,
}

pub(super) struct Job<'a> {
    /// Counted from 1. `None` if errors need not name the job, because it is the only one or has only one round.
    pub(super) number: Option<usize>,
    pub(super) run: &'a Run<'a>,
    pub(super) setup: &'a Setup,
}

/// How one round has ended.
#[derive(Default)]
pub(super) struct RoundEnd {
    pub(super) step: String,
    /// Its line in the list of failures.
    pub(super) failed: Option<String>,
    pub(super) error: Option<Error>,
}

impl Run<'_> {
    pub(super) fn has_ended(&self) -> bool {
        self.cancel.is_cancelled() || self.is_broken.load(Ordering::Relaxed)
    }
}

impl Job<'_> {
    /// Returns an error if the job cannot start. The errors in the list are those of its cleanup.
    pub(super) fn run(&self) -> Result<Vec<Result<RoundEnd>>> {
        let Some(etcd) = &self.setup.etcd else { return Ok(self.run_all()) };
        let ends = self.run_on_one_service(etcd);
        self.run.is_broken.fetch_or(ends.is_err(), Ordering::Relaxed);
        ends
    }

    /// Runs the round without a fault, and then `--jobs` of the others at a time.
    fn run_all(&self) -> Vec<Result<RoundEnd>> {
        let drill = &self.setup.drill;
        let rounds = drill.rounds();
        let (without_fault, with_faults) = rounds.split_at(1);

        let mut ends = Vec::new();
        for batch in [without_fault, with_faults] {
            let tasks = batch.iter().map(|round| {
                move || {
                    self.run_step(&round.describe(), round.number.to_string(), |context| {
                        round.run(context, &self.run.shared)
                    })
                }
            });
            ends.extend(at_most(drill.jobs, tasks.collect()));
        }
        ends
    }

    /// Runs the rounds of `--etcd` in order, beside the health checks.
    fn run_on_one_service(&self, etcd: &Etcd) -> Result<Vec<Result<RoundEnd>>> {
        let health = HealthLog::default();
        let census = CensusLog::default();
        let finished = CancelToken::new();
        thread::scope(|scope| {
            let _stop_watching = finished.cancel_on_drop();
            start_in(scope, || watch_health(etcd, &health, &finished))?;
            start_in(scope, || take_censuses(etcd, &health, &census, &finished))?;

            let mut service = EtcdRounds::new(etcd, &health, &census);
            let mut ends = vec![self.run_without_fault(&mut service)];
            ends.extend(self.run_with_faults(&mut service));
            ends.push(service.end().map(|()| RoundEnd::default()));
            Ok(ends)
        })
    }

    /// This is step 1 in the first job, and 1.2, 1.3 in the others.
    fn run_without_fault(&self, service: &mut EtcdRounds) -> Result<RoundEnd> {
        let title = self.number.map_or(NO_FAULT.into(), |job| format!("{NO_FAULT} (job {job})"));
        let step = step_id(1, self.number.unwrap_or(1));
        let mut end = self.run_turn(&title, step, |context| service.run(None, context, &self.run.shared))?;
        if self.number.is_some() {
            end.error = end.error.map(advise_on_shared_files);
        }
        Ok(end)
    }

    /// Further turns of round 2 are the steps 2.2, 2.3.
    fn run_with_faults(&self, service: &mut EtcdRounds) -> Vec<Result<RoundEnd>> {
        let mut ends = Vec::new();
        for (number, &plan) in (2..).zip(self.run.whole.etcd_plans()) {
            if !self.setup.drill.etcd_plans().iter().any(|own| own.name == plan.name) {
                continue;
            }
            for turn in 1.. {
                let step = step_id(number, turn);
                ends.push(self.run_turn(plan.name, step, |context| service.run(Some(plan), context, &self.run.shared)));
                if self.run.has_ended() || !service.has_pending_turn() {
                    break;
                }
            }
        }
        ends
    }

    fn run_turn(
        &self,
        title: &str,
        step: String,
        execute: impl FnOnce(&RoundContext) -> Result<(), Failure>,
    ) -> Result<RoundEnd> {
        let end = self.run_step(title, step, execute);
        // The service must not go on under a fault that could not be healed.
        self.run.is_broken.fetch_or(end.is_err(), Ordering::Relaxed);

        let mut end = end?;
        if let Some(job) = self.number
            && !self.run.cancel.is_cancelled()
            && let Some(error) = end.error.take()
        {
            // The drill's last line has only one job's error, and waits for the turns of the others.
            self.run
                .record
                .note(format!("stopping after the running rounds, because job {job} had an error: {error:#}"));
            end.error = Some(error.context(format!("job {job}")));
        }
        Ok(end)
    }

    /// Returns an error if the round's faults could not be healed.
    pub(super) fn run_step(
        &self,
        title: &str,
        step: String,
        execute: impl FnOnce(&RoundContext) -> Result<(), Failure>,
    ) -> Result<RoundEnd> {
        let setup = self.setup;
        let &Run { cancel, guard, .. } = self.run;
        if self.run.has_ended() {
            return Ok(RoundEnd::default());
        }

        let record = &self.run.record.for_step(&step);
        let run_context = RunContext::new(&setup.executor.cluster).without_problem_notes().without_replacement_notes();
        let faults = &Faults::new(&run_context, record, cancel)?;
        let context = RoundContext { setup, record, cancel, faults, guard, step };

        let finished = CancelToken::new();
        thread::scope(|scope| {
            let healing = start_in(scope, || faults.heal_on_cancel(&finished))?;
            let stop_healing = finished.cancel_on_drop();
            let ended = self.record_step(title, &context, execute);
            drop(stop_healing);
            healing.join().ok().context("a thread panicked")?.map(|()| ended)
        })
    }

    fn record_step(
        &self,
        title: &str,
        context: &RoundContext,
        execute: impl FnOnce(&RoundContext) -> Result<(), Failure>,
    ) -> RoundEnd {
        let start = Instant::now();
        context.record.add(Event::Begin { text: title.to_owned(), late_ms: None });

        let result = execute(context);

        let failed = Failure::describe(&result, self.run.cancel);
        context.record.add(Event::End { took_ms: start.elapsed().as_secs_f64() * 1e3, failed: failed.clone() });
        // This updates the record's views.
        self.run.record.set_step(None);

        let error = result.err().and_then(Failure::into_error);
        self.run.is_broken.fetch_or(error.is_some(), Ordering::Relaxed);
        let step = context.step.clone();
        RoundEnd { failed: failed.map(|reason| format!("step {step}, {title}: {reason}")), step, error }
    }
}

pub(super) fn step_id(round: usize, part: usize) -> String {
    if part == 1 { round.to_string() } else { format!("{round}.{part}") }
}

fn advise_on_shared_files(error: Error) -> Error {
    if is_of::<Usage>(&error) || is_of::<Missing>(&error) {
        return error;
    }
    anyhow!("{error:#}; {SHARED_FILES_ADVICE}")
}
