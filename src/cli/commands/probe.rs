//! `playdead probe`.

use std::ffi::OsString;
use std::io;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use indicatif::{ProgressBar, ProgressFinish};

use crate::cli::args::ProbeArgs;
use crate::cli::selection::Selection;
use crate::cli::{child, out, privileges};
use crate::cluster::suggest_nodes;
use crate::error::{Exit, Usage, shell_code};
use crate::fault::Host;
use crate::fault::time::ms;
use crate::inject::NetnsSelector;
use crate::ops::{self, Credentials, ProbeCall, SearchSelector, TargetSelector};
use crate::probe::{Ran, may_ping};
use crate::render::probe::{render, render_verdicts};

pub(in crate::cli) fn run(selection: &Selection, args: &ProbeArgs, json: bool) -> Result<Exit> {
    let Selection { cluster, selectors, .. } = selection;
    let mut request = args.request();
    if args.strict && !args.command.is_empty() && request.expect.is_none() {
        bail!(Usage("a strict probe with a COMMAND needs --expect KIND, the failure that COMMAND causes".into()));
    }
    request.imply_expectation(args.strict);
    let call = ProbeCall { request: request.clone(), from: args.from.clone() };
    let credentials = Credentials {
        of_nodes: request.peers.iter().any(|peer| peer.name().and_then(|name| cluster.role(name)).is_some()),
        of_etcd_urls: request.peers.iter().any(|peer| matches!(peer.host, Host::Etcd { .. })),
    };
    if request.verifies_faults() {
        let search = selection.search(SearchSelector::Everywhere);
        let executor = privileges::for_rules(cluster, search.is_remote(cluster), credentials)?;
        let report = with_spinner(|| executor.verify(search, call))?;
        return out::print_partial(&render_verdicts(&report), !report.faults.is_empty(), report.errors, json);
    }
    let report = if args.command.is_empty() {
        let from = args.from.iter().map(|name| TargetSelector::Namespace(NetnsSelector::NetNs(name.clone())));
        let mut entered = [selectors.clone(), from.collect()].concat();
        entered.extend(privileges::nodes_behind(cluster, request.peers.iter(), &entered));
        // Only a ping tells some failures apart, such as a dead host and a hushed process.
        let executor = if entered.is_empty() && request.expect.is_some() && !may_ping() {
            privileges::if_available(cluster, selectors, credentials)?
        } else {
            privileges::for_entering(cluster, &entered, credentials)?
        };
        with_spinner(|| executor.probe(selectors.clone(), call))
    } else {
        let (target, request) = ops::prepare_single_probe(cluster, selectors, call)?;
        ops::probe_once(&target, &request, || {
            let ran = run_command(&args.command);
            sleep(args.settle);
            Some(ran)
        })
    };
    render(&request, &report.map_err(|error| suggest_nodes(error, cluster.nodes()))?).print(json)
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
        Err(error) => child::not_started(&argv[0], &error),
    };
    let argv = argv.iter().map(|arg| arg.to_string_lossy().into_owned()).collect();
    Ran { argv, ended_ms: ms(started.elapsed()), exit_code }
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
