//! The command line: each subcommand parses its arguments, calls an operation and renders the report.

mod args;
mod child;
mod colour;
mod commands;
mod logging;
mod out;
mod privileges;
mod selection;
mod start_time;
mod sudo_drill;
mod sudo_enter;
mod sudo_socket;

use std::process::ExitCode;

use anyhow::{Error, Result};

use self::args::parse::{has_empty_command, parse, separator_advice, wrong_usage};
use self::args::{Cli, LabArgs, LabVerb, Verb};
use self::commands::{doctor, drill, enter, explain, generate, heal, inject, lab, probe, quorum, renew, run, status};
use self::selection::Selection;
use crate::drill::run_as_engine;
use crate::error::{Exit, Usage, has_root_remedy, needs_sudo};
use crate::linux::process::signals::{CTRL_C_CODE, repeat_ctrl_c};
use crate::ops::NodeFailures;
use crate::{session_server, strict};

/// Parses the command line, runs the subcommand and returns its exit code.
pub fn run() -> ExitCode {
    let code = parse_and_dispatch().code();
    if code == CTRL_C_CODE {
        repeat_ctrl_c();
    }
    code.into()
}

fn parse_and_dispatch() -> Exit {
    if let Some(error) = run_as_engine() {
        out::error(&format!("{error:#}"));
        return Exit::EngineFailure;
    }
    if has_empty_command(std::env::args_os()) {
        out::error("COMMAND is missing after `--`; check for an empty shell variable, or remove `--`");
        return Exit::Usage;
    }
    let cli = match parse(std::env::args_os()) {
        Ok(cli) => cli,
        Err(error) => return wrong_usage(&error),
    };
    let is_lab_exec = matches!(cli.verb, Verb::Lab(LabArgs { verb: LabVerb::Exec { .. }, .. }));
    dispatch_with_strict_variable(cli).unwrap_or_else(|error| report(&error, is_lab_exec))
}

/// Prints the error and returns its exit code.
fn report(error: &Error, is_lab_exec: bool) -> Exit {
    let failures = error.chain().find_map(|cause| cause.downcast_ref::<NodeFailures>());
    if let Some(failures) = failures {
        for line in &failures.lines {
            out::error(line);
        }
    }
    let exit = failures.map_or_else(|| Exit::of_error(error), |failures| failures.exit);
    let needs_sudo = failures.map_or_else(|| needs_sudo(error), |failures| failures.needs_sudo);

    let message = format!("{error:#}");
    let advice = match exit {
        Exit::Missing if has_root_remedy(error) => String::new(),
        Exit::Missing => privileges::advice(needs_sudo, is_lab_exec),
        _ => separator_advice(&message),
    };
    out::error(&format!("{message}{advice}"));
    exit
}

/// Adds the variable of `--strict` to the options. A mistyped value is an error, but must not prevent a cleanup.
fn dispatch_with_strict_variable(cli: Cli) -> Result<Exit> {
    let is_cleanup = matches!(cli.verb, Verb::Heal(_) | Verb::Lab(LabArgs { verb: LabVerb::Down { .. }, .. }));
    let mistake = match strict::read_variable() {
        Ok(is_on) => return dispatch(Cli { strict: cli.strict || is_on, ..cli }),
        Err(mistake) if is_cleanup => mistake,
        Err(mistake) => return Err(mistake.into()),
    };

    // Only a cleanup that has failed outranks the usage error, so no verdict is needed.
    if let Err(error) = dispatch(Cli { strict: false, ..cli }) {
        out::error(&mistake.to_string());
        return Err(error);
    }
    Err(mistake.into())
}

fn dispatch(Cli { json, verbose, strict: is_strict, mut verb }: Cli) -> Result<Exit> {
    if verbose {
        logging::enable();
    }
    verb.set_strict(is_strict);
    if let Some(args) = verb.fault_args_mut() {
        args.load_peers()?;
    }
    if let Some(tls) = verb.tls() {
        tls.files().use_for_etcd_urls();
    }
    let selection = Selection::of(&verb)?;
    match &verb {
        Verb::Partition(args) => inject::partition(selection, args, json),
        Verb::Heal(args) => heal::run(&selection, args, json),
        Verb::Renew(args) => renew::run(&selection, args, json),
        Verb::Status(args) => status::run(&selection, args.watch, json),
        Verb::Probe(args) => probe::run(&selection, args, json),
        Verb::Quorum(args) => quorum::run(selection, args, json),
        Verb::Lab(args) => lab::run(args, json),
        Verb::Explain { kind } => explain::run(kind, json),
        Verb::Doctor(_) => doctor::run(&selection, json),
        Verb::Generate { .. } if json => Err(Usage("generate has no JSON output; remove --json".into()).into()),
        Verb::Generate { what } => generate::run(what),
        Verb::Run(args) => run::run(&selection, args, json),
        Verb::Storm(args) => run::storm(&selection, args, json),
        Verb::Drill(args) => drill::run(&selection, args, json),
        Verb::Enter { socket } => enter::run(socket.as_deref()),
        // Without a socket, it only shows that sudo allows it.
        Verb::SudoDrill { socket: None } => Ok(Exit::Success),
        Verb::SudoDrill { socket: Some(socket) } => dispatch_with_strict_variable(sudo_drill::take_over(socket)?),
        Verb::Guard => Ok(run::guard()),
        Verb::Session(_) => session_server::run(&selection.cluster, &selection.selectors, is_strict, logging::enable),
        verb => {
            let no_kind = || Usage("flap needs a fault kind, e.g. flap dead-host db1 --up 10s --down 2s".into());
            inject::fault(&selection, &verb.fault().ok_or_else(no_kind)?, json)
        }
    }
}
