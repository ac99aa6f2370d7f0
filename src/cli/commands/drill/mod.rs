//! `playdead drill`: builds the drill, runs it and reports its progress.

mod accepted;
mod details;
mod etcd;
mod etcd_progress;
mod etcd_report;
mod options;
#[cfg(test)]
mod pair_replay_tests;
mod pair_report;
#[cfg(test)]
mod replay_tests;
mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use indicatif::{ProgressBar, ProgressStyle};

use self::etcd_progress::EtcdProgress;
use self::report::Report;
use super::run::cancel_on_signals;
use super::run::dry_run::{self, Heading};
use crate::cleanup::cancel::CancelToken;
use crate::cli::args::DrillArgs;
use crate::cli::selection::Selection;
use crate::cli::{child, logging, out, privileges};
use crate::drill::{self, DRILL_NAME, PairLabs, Setup};
use crate::error::Usage;
use crate::inject::NetnsSelector;
use crate::linux::process::privilege::sudo_user;
use crate::ops::{self, Credentials, TargetSelector};
use crate::record::{self, Event, Record, RunResult, Stamped};
use crate::session::sudo;

pub(in crate::cli) fn run(selection: &Selection, args: &DrillArgs, json: bool) -> Result<ExitCode> {
    let mut drill = options::drill(selection, args)?;
    if args.etcd.is_some() {
        return etcd::run(selection, args, drill, json);
    }
    drill.check(&selection.cluster).map_err(Usage)?;
    let privilege = child::privilege(args.user.as_deref(), args.privileged)?;
    let cluster = &selection.cluster;
    let is_remote = drill.selectors.iter().any(|place| place.is_remote(cluster));
    if !args.dry_run && !is_remote && (args.privileged || args.user.is_some() || args.inside) {
        sudo::require_privileges("a drill with --inside, --user or --privileged")?;
    }
    if !args.inside && !args.privileged {
        let serial_only =
            || Usage("--jobs needs the fault in the network namespace where COMMAND runs; add --inside".into());
        child::check_scope_target(cluster, drill.request.scope.as_ref(), &drill.selectors)
            .map_err(|error| if drill.jobs > 1 { serial_only() } else { error })?;
    }
    let has_roles = !ops::roles(cluster, &drill.request, &drill.selectors).is_empty();
    let credentials = Credentials { of_nodes: has_roles, of_etcd_urls: drill.request.is_live() };
    let executor = if args.dry_run {
        let nodes = privileges::nodes_behind(cluster, drill.request.peers_and_filters(), &drill.selectors);
        privileges::for_entering(cluster, &[drill.selectors.clone(), nodes].concat(), credentials)?
    } else {
        privileges::for_rules(cluster, is_remote, credentials)?
    };
    if drill.selectors.is_empty() {
        drill.selectors.push(TargetSelector::Namespace(NetnsSelector::Here));
    }

    let nodes = executor.cluster.names();
    let setup = Setup::new(drill, executor, None, privilege)?;
    let listing = drill::check(&setup, args.dry_run)?;
    if args.dry_run {
        let heading = Heading { title: DRILL_NAME, name: DRILL_NAME, seed: 0, nodes: &nodes };
        return dry_run::print(&heading, &listing, json);
    }
    let report = Report { drill: setup.drill.clone(), out: args.out.clone(), etcd: None };
    run_and_report(report, vec![setup], None, &cancel_on_signals()?, json)
}

fn run_and_report(
    report: Report,
    setups: Vec<Setup>,
    pair_labs: Option<&PairLabs>,
    cancel: &CancelToken,
    json: bool,
) -> Result<ExitCode> {
    let record = Record::open(report.out.as_deref(), sudo_user()?, progress(EtcdProgress::new(&report.drill)))?;
    let report = Arc::new(report);
    let shared = Arc::clone(&report);
    record.set_drill_reporter(Box::new(move |events, outcome| shared.for_record(events, outcome)));

    let ended = drill::run(&report.drill, setups, pair_labs, &record, cancel)?;
    let written = record.finish();
    if json {
        out::print_json(&report.document(&record.events(), &ended))?;
    } else {
        out::print_verdicts(false, &report.text(&record.events(), ended.outcome))?;
    }
    ended.error.map_or(written, Err)?;
    Ok(if ended.outcome == RunResult::Passed { ExitCode::SUCCESS } else { ExitCode::from(3) })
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
                    Some(etcd) => etcd.begin(step, text),
                    None => format!("[{step}/{count}] {text}"),
                };
            }
            Event::Phase { text } if bar.is_hidden() => out::error(&format!("{round}: {text}")),
            Event::Phase { text } => {
                bar.reset_elapsed();
                bar.set_message(record::line(&format!("{round}: {text}")));
            }
            Event::Round(report) if etcd_report::is_after_stop(report) => {}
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
