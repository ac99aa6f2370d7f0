//! `playdead probe`.

mod text;

use std::ffi::OsString;
use std::io;
use std::process::{Command, ExitCode};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, ensure};
use indicatif::{ProgressBar, ProgressFinish};
use serde_json::json;

use super::args::ProbeArgs;
use super::hold;
use super::out::{self, FORMAT, Outcome};
use super::selection::Selection;
use crate::cluster::suggest_nodes;
use crate::error::{all_of, shell_code};
use crate::fault::{Name, in_place};
use crate::inject::{NetnsTarget, Selector};
use crate::lab;
use crate::ops::{self, FaultVerdict, ProbeRequest, Scope, StatusReport, Targets, VerifyReport};
use crate::probe::{Ran, Report};

pub(super) fn run(selection: &Selection, args: &ProbeArgs, json: bool) -> Result<ExitCode> {
    let mut request = args.request();
    ops::resolve_roles(&selection.cluster, &mut request.peers, &mut [], 0)?;
    request.peers = selection.cluster.substitute_nodes(&request.peers, &[])?;
    if !args.peer.is_empty() && request.fault.is_empty() {
        request.fault = all_faults(selection)?;
    }
    let from = args.from.iter().map(|name| open_from(name)).collect::<Result<Vec<_>>>()?;
    if request.verifies_faults() {
        let scope = selection.scope(Scope::Everywhere)?;
        let report = with_spinner(|| ops::verify(&selection.cluster, scope, &from, &request))?;
        return out::print_partial(&render_verdicts(&report), !report.faults.is_empty(), report.errors, json);
    }
    let mut targets = selection.targets()?;
    if !from.is_empty() {
        targets.require_local("probe --from")?;
        targets = Targets::Local(from);
    }
    let report = if args.command.is_empty() {
        with_spinner(|| ops::probe(targets, &request))
    } else {
        ops::probe_once(&targets.into_single("probe -- COMMAND")?, &request, || {
            let ran = run_command(&args.command);
            sleep(args.settle);
            Some(ran)
        })
    };
    let report = report.map_err(|error| suggest_nodes(error, selection.cluster.nodes()))?;
    render(&request, &report).print(json)
}

/// `--peer` must verify faults. Without their names, the request would only probe the peer.
fn all_faults(selection: &Selection) -> Result<Vec<Name>> {
    let StatusReport { faults, errors, .. } = ops::status(&selection.cluster, selection.scope(Scope::Everywhere)?)?;
    all_of(errors)?;
    ensure!(!faults.is_empty(), "no active faults to verify; see `playdead status`");
    faults.iter().map(|status| status.fault.name.parse().map_err(Error::msg)).collect()
}

/// `--from` takes the name or path of a namespace, or a lab node.
fn open_from(name: &str) -> Result<NetnsTarget> {
    match Selector::NetNs(name.to_owned()).open() {
        Err(_) if !name.starts_with('/') => {
            let node = lab::find(None, name)?
                .with_context(|| format!("--from: unknown network namespace or lab node {name:?}"))?;
            NetnsTarget::named(&node.netns)
        }
        target => target,
    }
}

/// The spinner is drawn only if stderr is a terminal.
fn with_spinner<T>(work: impl FnOnce() -> T) -> T {
    let spinner = ProgressBar::new_spinner().with_message("probing").with_finish(ProgressFinish::AndClear);
    spinner.enable_steady_tick(Duration::from_millis(100));
    work()
}

/// Redirects the command's stdout to stderr, because stdout carries the result.
fn run_command(argv: &[OsString]) -> Ran {
    let started = Instant::now();
    let exit_code = match Command::new(&argv[0]).args(&argv[1..]).stdout(io::stderr()).status() {
        Ok(status) => shell_code(status),
        Err(error) => hold::not_started(&argv[0], &error),
    };
    let argv = argv.iter().map(|arg| arg.to_string_lossy().into_owned()).collect();
    Ran { argv, ended_ms: (started.elapsed().as_secs_f64() * 1e6).round() / 1e3, exit_code }
}

pub(super) fn render(request: &ProbeRequest, report: &Report) -> Outcome {
    let text = if request.brief { text::brief(&report.observations) } else { text::render(report) };
    // If the command failed, there was no failure to judge.
    let code = match (&report.command, &report.verdict) {
        (Some(ran), _) if ran.exit_code != 0 => ran.exit_code,
        (_, Some(verdict)) if !verdict.met => 3,
        _ => 0,
    };
    Outcome { code, ..Outcome::new(text, json!(report)) }
}

pub(super) fn render_verdicts(VerifyReport { faults, .. }: &VerifyReport) -> Outcome {
    let code = match () {
        () if faults.iter().any(|verdict| verdict.as_expected() == Some(false)) => 3,
        () if faults.iter().any(|verdict| !verdict.not_judged.is_empty()) => 1,
        () => 0,
    };
    let document = |verdict: &FaultVerdict| {
        let mut document = json!(verdict);
        document["as_expected"] = verdict.as_expected().into();
        for (index, look) in verdict.looks.iter().enumerate() {
            document["looks"][index]["text"] = text::render(&look.report).into();
        }
        document
    };
    let document = json!({ "format": FORMAT, "faults": faults.iter().map(document).collect::<Vec<_>>() });
    Outcome { code, ..Outcome::new(faults.iter().map(verdict_text).collect::<Vec<_>>().join("\n"), document) }
}

fn verdict_text(verdict: &FaultVerdict) -> String {
    let FaultVerdict { status, looks, differs, not_judged, notes, .. } = verdict;
    let title = format!("{} ({}) {}", status.fault.name, status.fault.kind, in_place(&status.fault.place));
    let mut lines: Vec<_> = looks
        .iter()
        .map(|look| format!("{title}, probed by a client {}:\n{}", in_place(&look.from), text::render(&look.report)))
        .collect();
    lines.push(match verdict.hits_of_look {
        Some(hits) => format!("matched during the probe: {}\n", hits.packets()),
        None => format!("{title} was not probed; matched so far: {}\n", status.hits.packets()),
    });
    for (label, texts) in [("NOT as expected", differs), ("inconclusive", not_judged), ("note", notes)] {
        lines.extend(texts.iter().map(|text| format!("{label}: {}\n", ops::readable_reason(text))));
    }
    lines.concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_that_is_not_there_gives_127_and_a_killed_one_128_and_its_signal() {
        let code = |argv: &[&str]| run_command(&argv.iter().map(OsString::from).collect::<Vec<_>>()).exit_code;
        assert_eq!(code(&["/nonexistent/command"]), 127);
        assert_eq!(code(&["sh", "-c", "kill -9 $$"]), 137);
        assert_eq!(code(&["sh", "-c", "exit 5"]), 5);
    }
}
