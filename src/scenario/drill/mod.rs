//! A drill runs a client once without a fault and once per failure.
//!
//! This file schedules the rounds, each as a step of the record. `round` executes one, `client` records what the client
//! does, and `judge` turns that into a verdict.

mod client;
mod judge;
mod round;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result};

use self::round::Shared;
use crate::cleanup::cancel::CancelToken;
use crate::cleanup::guard::Guard;
use crate::cleanup::restore::execute_pending;
use crate::linux::thread::{at_most, start_in};
use crate::record::{Event, Record};
use crate::scenario::context::ScenarioContext;
use crate::scenario::drill_spec::Round;
use crate::scenario::file::Action;
use crate::scenario::file::describe::describe;
use crate::scenario::file::expand::PlannedStep;
use crate::scenario::run::{self, Ended, begin};
use crate::scenario::state::faults::Faults;
use crate::scenario::state::{Failure, Runner};

struct Rounds<'a> {
    context: &'a ScenarioContext,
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

/// Runs the round without a fault, and then `jobs` of the others at a time. Returns an error only if the drill cannot
/// start.
pub(crate) fn run(context: &ScenarioContext, record: &Record, jobs: usize, cancel: &CancelToken) -> Result<Ended> {
    let guard = &begin(context, record, Vec::new())?;
    context.notes.iter().for_each(|text| record.add(Event::Note { text: text.clone() }));
    record.zero();
    let rounds =
        &Rounds { context, record, cancel, guard, shared: Shared::default(), is_broken: AtomicBool::new(false) };
    let run_all =
        |steps: &[PlannedStep]| at_most(jobs, steps.iter().map(|planned| move || rounds.run(planned)).collect());
    let (first, others) = context.plan.steps.split_at(1);
    let (mut failed, mut error, mut cleanup_errors) = (Vec::new(), None, Vec::new());
    for ended in [first, others].into_iter().flat_map(run_all) {
        match ended {
            Ok(ended) => {
                failed.extend(ended.failed);
                error = error.or(ended.error);
            }
            Err(error) => cleanup_errors.push(error),
        }
    }
    match execute_pending(guard, &cancel.second()) {
        Ok(results) => cleanup_errors.extend(results.into_iter().filter_map(|(_, result)| result.err())),
        Err(error) => cleanup_errors.push(error),
    }
    let ended =
        run::judge(error.map_or(Ok(()), |error| Err(error.into())), failed, cleanup_errors, cancel.is_cancelled());
    record.add(Event::Finish { outcome: ended.outcome, failed: ended.failed.clone() });
    Ok(ended)
}

impl Rounds<'_> {
    /// Returns an error if the round's faults could not be healed.
    fn run(&self, planned: &PlannedStep) -> Result<RoundEnd> {
        let (&Self { context, cancel, guard, .. }, step) = (self, planned.id.clone());
        let Action::Drill(round) = &planned.step.action else { return Ok(RoundEnd::default()) };
        if cancel.is_cancelled() || self.is_broken.load(Ordering::Relaxed) {
            return Ok(RoundEnd::default());
        }
        let (record, finished) = (&self.record.for_step(&step), CancelToken::new());
        let faults = &Faults::new(context, record, cancel)?;
        let runner = Runner { context, record, cancel, faults, guard, step, picked: BTreeMap::new() };
        thread::scope(|scope| {
            let healing = start_in(scope, || faults.heal_on_cancel(&finished))?;
            let ended = self.record_step(round, planned, &runner);
            finished.cancel();
            healing.join().ok().context("a thread panicked")?.map(|()| ended)
        })
    }

    fn record_step(&self, round: &Round, planned: &PlannedStep, runner: &Runner) -> RoundEnd {
        let (start, text) = (Instant::now(), describe(&planned.step));
        runner.record.add(Event::Begin { text: text.clone(), late_ms: None });
        let result = round.run(runner, &self.shared);
        let failed = Failure::describe(&result, self.cancel);
        runner.record.add(Event::End { took_ms: start.elapsed().as_secs_f64() * 1e3, failed: failed.clone() });
        // This updates the record's views.
        self.record.set_step(None);
        let error = if let Err(Failure::Error(error)) = result { Some(error) } else { None };
        self.is_broken.fetch_or(error.is_some(), Ordering::Relaxed);
        RoundEnd { failed: failed.map(|reason| format!("step {}, {text}: {reason}", planned.id)), error }
    }
}
