//! `playdead drill`: builds the drill, runs it and reports its progress.

mod etcd;
mod etcd_progress;
mod interrupt;
mod lab;
mod options;
mod peer;
mod server;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use derive_more::Display;
use indicatif::{ProgressBar, ProgressStyle};

use self::etcd_progress::EtcdProgress;
use crate::cleanup::cancel::CancelToken;
use crate::cli::args::DrillArgs;
use crate::cli::selection::Selection;
use crate::cli::{logging, out};
use crate::drill::{Drill, EngineCall, Reporter, is_after_stop};
use crate::error::Exit;
use crate::linux::process::privilege::sudo_user;
use crate::record::{self, Event, Record, RunResult, Stamped};

/// Ends an attempt of the drill that was not prepared for this engine. The attempt has left no record.
#[derive(Debug, Display)]
#[display("COMMAND starts a container with `{_0}`")]
struct NeedsEngine(EngineCall);

impl std::error::Error for NeedsEngine {}

pub(in crate::cli) fn run(selection: &Selection, args: &DrillArgs, json: bool) -> Result<Exit> {
    let needed: NeedsEngine = match attempt(selection, args, None, json) {
        Ok(exit) => return Ok(exit),
        Err(error) => error.downcast()?,
    };
    out::note(&format!("{needed}, so drill starts again with that engine"));
    attempt(selection, args, Some(needed.0), json)
}

fn attempt(selection: &Selection, args: &DrillArgs, seen: Option<EngineCall>, json: bool) -> Result<Exit> {
    let options = options::common(selection, args)?;
    if args.etcd.is_some() {
        return etcd::run(selection, args, options, seen, json);
    }
    if let Some(command) = &args.own_server.server {
        return server::run(selection, args, command, options, seen, json);
    }
    peer::run(selection, args, options, json)
}

fn run_and_report(drill: Drill, args: &DrillArgs, cancel: &CancelToken, json: bool) -> Result<Exit> {
    let record = Record::open(args.out.as_deref(), sudo_user()?, progress(EtcdProgress::new(&drill)))?;
    let reporter = Arc::new(Reporter::new(&drill, args.out.clone()));
    let shared = Arc::clone(&reporter);
    record.set_drill_reporter(Box::new(move |events, outcome| shared.for_record(events, outcome)));

    let engine_calls = drill.engine_calls();
    let ended = drill.run(&record, cancel)?;
    let written = record.finish();
    if let Some(call) = engine_calls.needed()
        && !cancel.is_cancelled()
        && !record.events().iter().any(|stamped| matches!(stamped.event, Event::Round(_)))
    {
        record.discard()?;
        bail!(NeedsEngine(call.clone()));
    }
    if json {
        out::print_json(&reporter.document(&record.events(), &ended))?;
    } else {
        let location = record::describe_location(args.out.as_deref(), &written);
        out::print_verdicts(false, &reporter.text(&record.events(), ended.outcome, &location))?;
    }
    ended.error.map_or(written, Err)?;
    Ok(if ended.outcome == RunResult::Passed { Exit::Success } else { Exit::Unmet })
}

/// Returns an event handler that reports on stderr. A terminal shows the phase of a round beside a spinner; other
/// streams get a line for each phase.
fn progress(mut etcd: Option<EtcdProgress>) -> impl FnMut(&Stamped) + Send {
    let style = ProgressStyle::with_template("{spinner} {wide_msg} {elapsed}");
    // Log lines would land behind the spinner's text.
    let bar = if logging::is_verbose() { ProgressBar::hidden() } else { ProgressBar::new_spinner() };
    let bar = bar.with_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()));
    bar.enable_steady_tick(Duration::from_millis(100));
    let mut titles = BTreeMap::<_, String>::new();
    let mut count = 0;
    let mut notes = BTreeSet::new();
    move |Stamped { step, event, .. }| {
        let round = titles.entry(step.clone()).or_default();
        match event {
            Event::Start { plan, .. } => count = plan.len(),
            Event::Begin { text, .. } => {
                let step = step.as_deref().unwrap_or_default();
                *round = match &mut etcd {
                    Some(etcd) => etcd.begin(text),
                    None => format!("[{step}/{count}] {text}"),
                };
            }
            Event::Jobs { count } => {
                if let Some(etcd) = &mut etcd {
                    etcd.jobs = *count;
                }
            }
            Event::Phase { text } if bar.is_hidden() => out::error(&format!("{round}: {text}")),
            Event::Phase { text } => {
                bar.reset_elapsed();
                bar.set_message(record::printable(&record::line(&format!("{round}: {text}"))));
            }
            Event::Round(report) if is_after_stop(report) => {}
            Event::Round(report) => {
                if let Some(etcd) = &mut etcd {
                    etcd.add(report);
                }
                bar.suspend(|| out::error(&format!("{round}: {}", report.describe_result())));
            }
            Event::Note { text } if notes.insert(text.clone()) => bar.suspend(|| out::note(text)),
            Event::Finish { .. } => bar.finish_and_clear(),
            _ => {}
        }
    }
}
