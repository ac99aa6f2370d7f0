//! `playdead heal`.

use std::process::ExitCode;

use anyhow::Result;

use super::args::{HealArgs, entries};
use super::moment;
use super::out::{self, Outcome};
use super::selection::Selection;
use crate::fault::in_place;
use crate::linux::machine::allow_more_files;
use crate::ops::{self, FaultLocation, HealReport, HealRequest, Place, Scope, Targets};

pub(super) fn run(selection: &Selection, args: &HealArgs, json: bool) -> Result<ExitCode> {
    moment::check_and_wait(args.at)?;
    allow_more_files();
    let names = entries(&args.names).into_iter().map(|name| expand_service(selection, name));
    let request =
        HealRequest { names: names.collect::<Result<Vec<_>>>()?.concat(), wait: args.wait, ..HealRequest::default() };
    // With remote nodes, `--everywhere` must not heal this host instead.
    let is_everywhere = args.everywhere && !matches!(selection.targets(), Ok(Targets::Remote(_)));
    let mut report =
        ops::heal(if is_everywhere { Scope::Everywhere } else { selection.scope(Scope::Nearby)? }, &request)?;
    if let Some(socket) = report.socket.take() {
        socket.close_in_background();
    }
    out::print_partial(&render(&request, &report), !report.healed.is_empty(), report.errors, json)
}

/// The name of a service stands for its replicas as peers, unless a fault has that name.
fn expand_service(selection: &Selection, name: String) -> Result<Vec<String>> {
    let cluster = &selection.cluster;
    if cluster.replicas(&name).next().is_none() {
        return Ok(vec![name]);
    }
    let nodes = cluster.nodes().iter().filter(|node| cluster.require_present(node).is_ok());
    let places: Vec<_> = nodes.map(|node| Place::Node(node.name.clone())).collect();
    let faults = ops::status(cluster, Scope::AllNodes(selection.locate(&places)?))?.faults;
    if faults.iter().any(|status| status.fault.name == name) {
        Ok(vec![name])
    } else {
        cluster.expand_to_running(&name)
    }
}

pub(super) fn render(request: &HealRequest, report: &HealReport) -> Outcome {
    let line = |healed: &FaultLocation| format!("healed {} {}\n", healed.name, in_place(&healed.shown_place()));
    let has_nothing = report.healed.is_empty() && request.names.is_empty();
    Outcome {
        text: if has_nothing { "nothing to heal\n".into() } else { report.healed.iter().map(line).collect() },
        document: out::document(report),
        notes: report.notes.clone(),
        code: if report.is_incomplete { 3 } else { 0 },
    }
}
