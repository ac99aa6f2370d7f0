//! A drill runs a client once without a fault and once per failure.
//!
//! `spec` derives the rounds from the options, and `check` validates their faults. This file schedules the rounds, each
//! as a step of the record. `round` executes one, `client` records what the client does, and `judge` turns that into a
//! verdict. `etcd` is the cluster of `--etcd`.

mod check;
mod client;
mod context;
mod etcd;
mod judge;
mod round;
mod spec;

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result};

pub(crate) use self::check::{check, list_etcd_rounds};
use self::context::RoundContext;
pub(crate) use self::context::Setup;
use self::etcd::{CensusLog, HealthLog, take_censuses, watch_health};
pub(crate) use self::etcd::{Etcd, LabConditions};
#[cfg(test)]
pub(crate) use self::judge::etcd::Recording;
use self::round::{EtcdRounds, Shared};
pub(crate) use self::spec::{
    Drill, DrillKind, EtcdOptions, Judge, Limits, Pattern, Patterns, Plan, Request, Service, Victims,
};
use crate::cleanup::cancel::CancelToken;
use crate::cleanup::guard::Guard;
use crate::cleanup::restore::execute_pending;
use crate::linux::thread::{at_most, start_in};
use crate::record::{Event, Record};
use crate::recorded_run::faults::Faults;
use crate::recorded_run::{Ended, Failure, Header, RunContext, WorkFiles, begin, finish};

/// The name of every drill in its record and its dry run.
pub(crate) const DRILL_NAME: &str = "drill";

struct Rounds<'a> {
    setup: &'a Setup,
    record: &'a Record,
    cancel: &'a CancelToken,
    guard: &'a Guard,
    shared: Shared,
    /// Set after an error, which ends the drill.
    is_broken: AtomicBool,
}

/// How one round has ended.
#[derive(Default)]
struct RoundEnd {
    /// Its line in the list of failures.
    failed: Option<String>,
    error: Option<anyhow::Error>,
}

/// Runs the rounds, then ends what their commands have left running. Returns an error only if the drill cannot start.
pub(crate) fn run(setup: &Setup, record: &Record, cancel: &CancelToken) -> Result<Ended> {
    let guard = &begin(record, header(&setup.drill), &setup.work, &setup.privilege)?;
    for text in setup.drill.notes() {
        record.note(text);
    }
    record.zero();

    let rounds = Rounds { setup, record, cancel, guard, shared: Shared::default(), is_broken: AtomicBool::new(false) };
    let mut failed = Vec::new();
    let mut first_error = None;
    let mut cleanup_errors = Vec::new();
    let ends = match &setup.etcd {
        Some(etcd) => rounds.run_on_one_service(etcd)?,
        None => rounds.run_all(),
    };
    for ended in ends {
        match ended {
            Ok(ended) => {
                failed.extend(ended.failed);
                first_error = first_error.or(ended.error);
            }
            Err(error) => cleanup_errors.push(error),
        }
    }

    let work_files = WorkFiles::open(&setup.work, &setup.privilege, record);
    match execute_pending(guard, &cancel.second()) {
        Ok(results) => cleanup_errors.extend(results.into_iter().filter_map(|(_, result)| result.err())),
        Err(error) => cleanup_errors.push(error),
    }
    Ok(finish(record, first_error, failed, cleanup_errors, work_files, cancel))
}

fn header(drill: &Drill) -> Header {
    Header {
        name: DRILL_NAME.into(),
        about: drill.about(),
        seed: 0,
        replay: None,
        nodes: Vec::new(),
        plan: (1..).zip(drill.titles()).map(|(number, title)| [format!("{number}"), title]).collect(),
    }
}

impl Rounds<'_> {
    /// Runs the round without a fault, and then `--jobs` of the others at a time.
    fn run_all(&self) -> Vec<Result<RoundEnd>> {
        let drill = &self.setup.drill;
        let rounds = drill.rounds();
        let (without_fault, with_faults) = rounds.split_at(1);

        let mut ends = Vec::new();
        for batch in [without_fault, with_faults] {
            let tasks = batch.iter().map(|round| {
                move || {
                    self.run(&round.describe(), round.number.to_string(), |context| round.run(context, &self.shared))
                }
            });
            ends.extend(at_most(drill.jobs, tasks.collect()));
        }
        ends
    }

    /// Runs the rounds of `--etcd` in order, beside the health checks. Further turns of round 2 are the steps 2.2, 2.3.
    fn run_on_one_service(&self, etcd: &Etcd) -> Result<Vec<Result<RoundEnd>>> {
        let health = HealthLog::default();
        let census = CensusLog::default();
        let plans = self.setup.drill.etcd.iter().flat_map(|options| options.plans.iter().copied().map(Some));
        let finished = CancelToken::new();
        thread::scope(|scope| {
            let _stop_watching = finished.cancel_on_drop();
            start_in(scope, || watch_health(etcd, &health, &finished))?;
            start_in(scope, || take_censuses(etcd, &health, &census, &finished))?;
            let mut service = EtcdRounds::new(etcd, &health, &census);
            let mut ends = Vec::new();
            for (number, plan) in (1..).zip([None].into_iter().chain(plans)) {
                let title = plan.map_or(spec::NO_FAULT, |plan| plan.name);
                for turn in 1.. {
                    let step = if turn == 1 { format!("{number}") } else { format!("{number}.{turn}") };
                    let end = self.run(title, step, |context| service.run(plan, context, &self.shared));
                    // The service must not go on under a fault that could not be healed.
                    self.is_broken.fetch_or(end.is_err(), Ordering::Relaxed);
                    ends.push(end);
                    if self.has_ended() || !service.has_pending_turn() {
                        break;
                    }
                }
            }
            ends.push(service.end().map(|()| RoundEnd::default()));
            Ok(ends)
        })
    }

    fn has_ended(&self) -> bool {
        self.cancel.is_cancelled() || self.is_broken.load(Ordering::Relaxed)
    }

    /// Returns an error if the round's faults could not be healed.
    fn run(
        &self,
        title: &str,
        step: String,
        execute: impl FnOnce(&RoundContext) -> Result<(), Failure>,
    ) -> Result<RoundEnd> {
        let &Self { setup, cancel, guard, .. } = self;
        if self.has_ended() {
            return Ok(RoundEnd::default());
        }

        let record = &self.record.for_step(&step);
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

        let failed = Failure::describe(&result, self.cancel);
        context.record.add(Event::End { took_ms: start.elapsed().as_secs_f64() * 1e3, failed: failed.clone() });
        // This updates the record's views.
        self.record.set_step(None);

        let error = result.err().and_then(Failure::into_error);
        self.is_broken.fetch_or(error.is_some(), Ordering::Relaxed);
        RoundEnd { failed: failed.map(|reason| format!("step {}, {title}: {reason}", context.step)), error }
    }
}
