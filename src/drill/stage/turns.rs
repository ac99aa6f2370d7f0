//! Runs each turn of a round as a step of the record.

use std::thread;
use std::time::Instant;

use anyhow::{Context, Result};

use super::context::RoundContext;
use super::jobs::Job;
use super::results::{Stage, Step, StepEnd};
use crate::cleanup::cancel::CancelToken;
use crate::drill::service::Setup;
use crate::linux::thread::start_in;
use crate::record::{Event, RoundReport};
use crate::recorded_run::faults::Faults;
use crate::recorded_run::{Failure, RunContext};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RoundEnd {
    Passed,
    NotPassed,
    /// It waits for the second pass.
    SetAside,
}

impl Job<'_> {
    pub(crate) fn run_turns(
        self,
        round: usize,
        kind: &'static str,
        title: &str,
        mut run_turn: impl FnMut(&Step) -> StepEnd,
    ) -> RoundEnd {
        let stage = self.jobs.stage;
        let mut is_set_aside = self.jobs.can_repeat() && self.jobs.detect_sharing().is_some();
        while !is_set_aside && !stage.has_ended() {
            let end = run_turn(&stage.next_step(round, kind, title.into()));
            let has_pending_turn = end.has_pending_turn;
            let has_failed = end.failed.is_some();
            is_set_aside = end.is_set_aside;
            stage.add(end);
            if !has_pending_turn {
                return if has_failed { RoundEnd::NotPassed } else { RoundEnd::Passed };
            }
        }
        self.jobs.set_aside(round);
        RoundEnd::SetAside
    }

    /// Does nothing once the drill has ended. The caller must [`add`](Stage::add) the result.
    pub(crate) fn run_step(
        self,
        setup: &Setup,
        step: &Step,
        execute: impl FnOnce(&RoundContext) -> Result<RoundReport>,
    ) -> StepEnd {
        let stage = self.jobs.stage;
        if stage.has_ended() {
            return StepEnd::default();
        }
        self.use_setup(setup);
        let Stage { cancel, guard, noticed, .. } = stage;
        let record = &stage.record.for_step(&step.id);
        let run_context = RunContext::new(&setup.executor.cluster).without_problem_notes().without_replacement_notes();

        let finished = CancelToken::new();
        let ended = Faults::new(&run_context, record, cancel).and_then(|faults| {
            let faults = &faults;
            let context =
                RoundContext { job: self, setup, record, cancel, faults, guard, noticed, step: step.id.clone() };
            thread::scope(|scope| {
                let healing = start_in(scope, || faults.heal_on_cancel(&finished))?;
                let stop_healing = finished.cancel_on_drop();
                let end = record_step(step, &context, execute);
                drop(stop_healing);
                healing.join().ok().context("a thread panicked")?.map(|()| end)
            })
        });
        ended.unwrap_or_else(|error| {
            // The service must not go on under a fault that could not be healed.
            stage.stop();
            stage.add_cleanup(Err(error));
            StepEnd::default()
        })
    }
}

fn record_step(
    step: &Step,
    context: &RoundContext,
    execute: impl FnOnce(&RoundContext) -> Result<RoundReport>,
) -> StepEnd {
    let stage = context.job.jobs.stage;
    let start = Instant::now();
    context.record.add(Event::Begin { text: step.title.clone(), late_ms: None });

    let report = context.review(step.kind, execute(context));
    let has_pending_turn = report.as_ref().is_ok_and(|report| report.has_pending_turn);
    let is_set_aside = report.as_ref().is_ok_and(|report| report.is_set_aside);
    let result = report.map_err(Failure::from).and_then(|report| context.record_report(report));

    let failed = Failure::describe(&result, stage.cancel);
    context.record.add(Event::End { took_ms: start.elapsed().as_secs_f64() * 1e3, failed: failed.clone() });
    stage.record.update_views();

    let failed = failed.map(|reason| format!("step {}, {}: {reason}", step.id, step.title));
    let error = result.err().and_then(Failure::into_error);
    if error.is_some() {
        stage.stop();
    }
    StepEnd { step: step.id.clone(), failed, error, has_pending_turn, is_set_aside }
}
