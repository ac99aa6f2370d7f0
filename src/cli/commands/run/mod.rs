//! `playdead run` and `playdead storm`: run a scenario and report its progress.

pub(super) mod dry_run;
mod progress;
mod replay;
mod steps;
mod stored_step;

use std::ffi::OsString;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::json;

use self::dry_run::Heading;
use self::steps::PARSER;
use crate::cleanup::cancel::CancelToken;
use crate::cleanup::restore;
use crate::cli::args::{PlayArgs, RunArgs, StormArgs};
use crate::cli::selection::{Selection, find_nodes_file};
use crate::cli::{logging, out};
use crate::error::{Exit, Usage};
use crate::fault::Overrides;
use crate::linux::process::privilege::{Privilege, sudo_user};
use crate::linux::process::signals::{Signals, is_terminating};
use crate::linux::thread::start;
use crate::mask::mask;
use crate::record::{Event, FORMAT, Record, RunResult, Stamped, describe_location};
use crate::recorded_run::{DryRun, Ended};
use crate::render;
use crate::scenario::{self, ScenarioContext, Storm};
use crate::shell;

/// Signals this soon after the first are treated as duplicates, because timeout(1) signals both the process and its
/// group.
const SIGNAL_DEBOUNCE: Duration = Duration::from_secs(1);

pub(in crate::cli) fn run(selection: &Selection, args: &RunArgs, json: bool) -> Result<Exit> {
    run_plan(selection, &args.file, None, &args.play, json)
}

/// Runs a scenario generated from a seed.
pub(in crate::cli) fn storm(selection: &Selection, args: &StormArgs, json: bool) -> Result<Exit> {
    let command = Some(shell_command(&args.command)?).filter(|command| !command.is_empty());
    let StormArgs { every, lasts, quiet_end, .. } = *args;
    let storm = Storm { command, node: args.node.clone(), kinds: args.kinds.clone(), every, lasts, quiet_end };
    run_plan(selection, Path::new("storm"), Some(&storm), &args.play, json)
}

/// Quotes COMMAND for the shell.
pub(super) fn shell_command(command: &[OsString]) -> Result<String, Usage> {
    let words: Option<Vec<_>> = command.iter().map(|word| word.to_str().map(shell::for_sh)).collect();
    Ok(words.ok_or_else(|| Usage("COMMAND is not valid UTF-8".into()))?.join(" "))
}

fn run_plan(selection: &Selection, file: &Path, storm: Option<&Storm>, args: &PlayArgs, json: bool) -> Result<Exit> {
    let privilege = if args.privileged { Privilege::Kept } else { Privilege::of_caller()? };
    let options = scenario::Options {
        file,
        storm,
        nodes: selection.file.as_ref(),
        find: &find_nodes_file,
        lab: args.lab.as_deref(),
        seed: args.seed,
        privilege,
        parser: PARSER,
        dry_run: args.dry_run,
        overrides: Overrides {
            replace: false,
            allow_lockout: args.allow_lockout,
            allow_host_network: args.allow_host_network,
        },
        require_hits: args.hits.setting(),
        is_strict: args.strict,
    };
    let mut context = ScenarioContext::load(options)?;
    context.replay = storm.map(|_| replay::command(context.plan.seed, context.scenario.strict));
    if args.pcap && context.cluster.has_remote_nodes() {
        return Err(Usage("--pcap cannot capture on remote nodes; remove --pcap".into()).into());
    }
    let listing = scenario::check(file, &context, args.dry_run)?;
    for note in &context.plan.notes {
        out::note(&format!("{}:{note}", file.display()));
    }
    out::notes(&context.notes);
    // The verdict has the seed too, but a long storm may be killed before that.
    if args.seed.or(context.scenario.seed).is_none() && (storm.is_some() || logging::is_verbose()) {
        let seed = context.plan.seed;
        out::note(&format!("seed {seed}: use --seed {seed} to repeat this run"));
    }
    if args.dry_run {
        return print_plan(&context, &listing, json);
    }
    if args.pcap {
        scenario::check_capture()?;
    }
    // With a COMMAND, stdout is reserved for its output.
    let has_command = storm.is_some_and(|storm| storm.command.is_some());
    let record = Record::open(args.out.as_deref(), sudo_user()?, progress::printer(&context, has_command, json))?;
    let ended = scenario::run(&context, &record, args.pcap, &cancel_on_signals()?)?;
    let written = record.finish();
    let events = record.events();
    let report = report(&context, args.out.as_deref(), &written, &ended, &events, json);
    if json {
        out::print_beside(has_command, &report)?;
    } else {
        out::print_verdicts(has_command, &report)?;
    }
    if let Some(error) = ended.error {
        return Err(error);
    }
    written?;
    let code = events.iter().find_map(|stamped| match stamped.event {
        Event::Command { exit, .. } => exit.filter(|code| has_command && *code != 0),
        _ => None,
    });
    Ok(match ended.outcome {
        RunResult::Passed => Exit::Success,
        RunResult::Unmet => code.map_or(Exit::Unmet, Exit::PassedOn),
        RunResult::Broken | RunResult::Interrupted => Exit::Failure,
    })
}

/// Runs the cleanup process of a scenario, and reports on stderr what it could not restore.
pub(in crate::cli) fn guard() -> Exit {
    for error in restore::guard() {
        out::error(&format!("cleanup failed: {error:#}"));
    }
    Exit::Success
}

/// Makes terminating signals cancel the returned token instead of killing the process.
pub(super) fn cancel_on_signals() -> Result<CancelToken> {
    let signals = Signals::catch()?;
    let cancel = CancelToken::new();
    let mut first = None;
    let token = cancel.clone();
    let on_signal = move |origin: &_| {
        if is_terminating(origin) && first.is_none_or(|first: Instant| first.elapsed() > SIGNAL_DEBOUNCE) {
            first.get_or_insert_with(Instant::now);
            token.cancel();
        }
    };
    start(move || signals.each(on_signal))?;
    Ok(cancel)
}

/// Renders the final result: the failures and a verdict line, or a JSON document.
fn report(
    context: &ScenarioContext,
    out: Option<&Path>,
    written: &Result<()>,
    ended: &Ended,
    events: &[Stamped],
    json: bool,
) -> String {
    let took = events.last().map_or(0.0, |last| last.ms);
    let name = &context.name;
    let seed = context.plan.seed;
    let failed: Vec<_> = ended.failed.iter().map(|line| mask(line)).collect();
    if json {
        let step = |stamped: &Stamped| match &stamped.event {
            Event::End { took_ms, failed } => {
                Some(json!({ "step": stamped.step, "ended_ms": stamped.ms, "took_ms": took_ms, "failed": failed }))
            }
            _ => None,
        };
        let mut document = json!({
            "format": render::FORMAT,
            "scenario": name,
            "seed": seed,
            "outcome": ended.outcome,
            "failed": failed,
            "took_ms": took,
            "record": out.map(|directory| json!({ "directory": directory, "format": FORMAT })),
            "steps": events.iter().filter_map(step).collect::<Vec<_>>(),
        });
        if let Some(replay) = &context.replay {
            document["replay"] = json!(replay);
        }
        return render::json(&document);
    }
    let record = describe_location(out, written);
    let failed = failed.iter().map(|failed| format!("FAILED {failed}"));
    let verdict = format!("{name}: {} [{:.1} s, seed {seed}]{record}\n", ended.outcome.text(), took / 1e3);
    let mut lines: Vec<_> = failed.collect();
    if let Some(command) = &context.replay
        && (ended.outcome != RunResult::Passed || logging::is_verbose())
    {
        lines.push(format!("to replay this storm: {command}"));
    }
    lines.push(verdict);
    lines.join("\n")
}

fn print_plan(context: &ScenarioContext, listing: &DryRun, json: bool) -> Result<Exit> {
    let name = &context.name;
    let seed = context.plan.seed;
    let nodes = context.cluster.names();
    let title = format!("{name}, seed {seed}; nodes: {}", nodes.join(", "));
    dry_run::print(&Heading { title: &title, name, seed, nodes: &nodes }, listing, json)
}
