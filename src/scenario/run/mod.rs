//! A whole run: set-up, the steps, clean-up and the outcome.

pub(super) mod capture;
mod leftovers;
mod telemetry;

use std::collections::{BTreeMap, BTreeSet};
use std::thread;

use anyhow::{Result, anyhow};

use self::capture::Logs;
use self::telemetry::Watch;
use super::context::ScenarioContext;
use super::file::describe;
use super::state::Runner;
use super::steps::Steps;
use crate::cleanup::cancel::CancelToken;
use crate::cleanup::guard::{CleanupAction, Guard};
use crate::cleanup::restore::execute_pending;
use crate::linux::thread::start_in;
use crate::record::{Event, Record};
use crate::recorded_run::faults::Faults;
use crate::recorded_run::{Ended, Failure, Header, RunContext, WorkFiles, begin, finish};

/// Runs the plan, then heals and restores everything. Returns an error only if the run cannot start.
pub(crate) fn run(context: &ScenarioContext, record: &Record, pcap: bool, cancel: &CancelToken) -> Result<Ended> {
    let guard = &begin(record, header(context))?;
    context.work.create(guard, &context.privilege)?;
    leftovers::clean_up(context, record)?;
    context.take_baseline(cancel)?;
    let run_context = RunContext::new(&context.cluster);
    let faults = &Faults::new(&run_context, record, cancel)?;
    let mut steps = Steps::new(Runner {
        context,
        record,
        cancel,
        faults,
        guard,
        step: String::new(),
        picked: BTreeMap::new(),
        must_keep_running: Vec::new(),
    });
    let start_check = steps.check_storm_start();

    let mut captures = if pcap { capture::start(context, record, guard)? } else { Vec::new() };
    let telemetry = &context.scenario.telemetry;
    let is_watched = telemetry.on && context.cluster.members().next().is_some();
    let watch = if is_watched { Some(Watch::begin(context, telemetry, record, cancel)?) } else { None };
    let logs = Logs::mark(context);
    let finished = CancelToken::new();

    record.zero();
    let mut work_files = WorkFiles::default();
    let (result, mut cleanup_errors) = thread::scope(|scope| {
        let healing = start_in(scope, || faults.heal_on_cancel(&finished));
        let watching = watch.map(|watch| start_in(scope, || watch.run(&finished)));
        let result = start_check.and_then(|()| steps.run_all());
        let mut cleanup = vec![steps.take_background_results(), faults.heal(|_| true), steps.end_background()];
        work_files = WorkFiles::open(&context.work, &context.privilege, record);
        cleanup.push(restore(context, record, guard, cancel));
        finished.cancel();
        let threads = [healing].into_iter().chain(watching);
        let threads = threads.map(|thread| thread?.join().unwrap_or_else(|_| Err(anyhow!("a thread panicked"))));
        (result, cleanup.into_iter().chain(threads).filter_map(Result::err).collect::<Vec<_>>())
    });
    cleanup_errors.extend(captures.iter_mut().filter_map(|capture| capture.end().err()));
    logs.copy(record);
    note_skipped_faults(context, record);

    let opt_out = if context.scenario.strict { "" } else { ", or add --no-require-hits" };
    steps.failures.extend(faults.failures(&format!("make a program use the peer during the fault{opt_out}")));
    let error = result.err().and_then(Failure::into_error);
    Ok(finish(record, error, steps.failures, cleanup_errors, work_files, cancel))
}

fn header(context: &ScenarioContext) -> Header {
    Header {
        name: context.name.clone(),
        about: context.scenario.about.trim().to_owned(),
        seed: context.plan.seed,
        replay: context.replay.clone(),
        nodes: context.cluster.names(),
        plan: context.plan.steps.iter().map(|step| [step.id.clone(), describe::describe(&step.step)]).collect(),
    }
}

/// A storm skips the faults that are overdue, and all faults once its command has exited.
fn note_skipped_faults(context: &ScenarioContext, record: &Record) {
    let events = record.events();
    let disruptions = events.iter().filter(|stamped| stamped.event.is_disruption());
    let disruptive: BTreeSet<_> = disruptions.filter_map(|stamped| stamped.step.as_ref()).collect();
    let faults = context.plan.steps.iter().filter(|planned| planned.step.is_storm_fault());
    let planned = faults.clone().count();
    let injected = faults.filter(|fault| disruptive.contains(&fault.id)).count();
    if injected < planned {
        record.note(format!("the storm injected {injected} of {planned} planned faults"));
    }
}

/// Undoes the real failures of the run.
fn restore(context: &ScenarioContext, record: &Record, guard: &Guard, cancel: &CancelToken) -> Result<()> {
    record.set_step(None);
    let mut failures = Vec::new();
    for (action, result) in execute_pending(guard, &cancel.second())? {
        match (result, &action, action.node()) {
            (Ok(pid), CleanupAction::Lab(_, verb), Some(node)) => {
                record.add(Event::Node { node: node.to_owned(), did: verb.name().to_owned(), pid });
            }
            // A lab action can fail because the node did not need restoring. The node's state is checked below.
            (Ok(_), ..) | (Err(_), CleanupAction::Lab(..), _) => {}
            (Err(error), _, Some(node)) => failures.push(format!("node {node}: {error:#}")),
            (Err(error), _, None) => failures.push(format!("{error:#}")),
        }
    }
    let remaining: Vec<_> =
        context.repairs()?.into_iter().map(|(node, verb)| format!("{} {node}", verb.name())).collect();
    if !remaining.is_empty() {
        failures.push(format!("remaining lab actions: {}", remaining.join(", ")));
    }
    if failures.is_empty() { Ok(()) } else { Err(anyhow!("cleanup failed: {}", failures.join("; "))) }
}
