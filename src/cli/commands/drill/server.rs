//! `playdead drill --server`: the user's own server, with one copy of the service or with two.

use std::time::Duration;

use anyhow::{Result, bail};

use super::interrupt::cancel_on_signals;
use super::lab::{find_containers, launch, prepare_for_labs, remove_abandoned, repeat_as_root};
use super::peer::peer_options;
use super::run_and_report;
use crate::cli::args::DrillArgs;
use crate::cli::child;
use crate::cli::commands::run::dry_run::{self, Heading};
use crate::cli::commands::run::shell_command;
use crate::cli::selection::Selection;
use crate::drill::{
    Containers, DRILL_NAME, Drill, EngineCall, Labs, LeadersDrill, Options, ServerDrill, ServerOptions, service_node,
};
use crate::error::{Exit, Usage};
use crate::fault::{PeerSpec, ProgramScope};
use crate::id::ProcessId;
use crate::lab::Role;
use crate::ops::TargetSelector;
use crate::recorded_run::DryRun;

pub(super) fn run(
    selection: &Selection,
    args: &DrillArgs,
    command: &str,
    mut options: Options,
    seen: Option<EngineCall>,
    json: bool,
) -> Result<Exit> {
    if !options.selectors.is_empty() || selection.file.as_ref().is_some_and(|file| !file.is_found) {
        bail!(Usage("--server starts COMMAND in a private lab, so it takes neither a target nor nodes".into()));
    }
    let pair = args.pair_options(shell_command(&args.command)?)?;
    let mut service_containers = find_containers(args, seen, &options, true, pair.is_none())?;
    let mut server_containers = Containers::of_server(command)?;
    place_service(args, &mut options);
    options.check().map_err(Usage)?;

    let privilege = child::privilege(args.user.as_deref(), args.privileged)?;
    if args.dry_run {
        // A dry run calls no engine.
        (service_containers, server_containers) = Default::default();
    } else if let Some(exit) = repeat_as_root("--server", "a private lab")? {
        return Ok(exit);
    } else {
        remove_abandoned(&privilege, &[&service_containers, &server_containers]);
        prepare_for_labs(args, &mut options, &[&service_containers, &server_containers]);
    }
    let server = ServerOptions {
        command: command.to_owned(),
        ready: args.own_server.server_ready.clone(),
        launch: launch(privilege.clone(), &server_containers)?,
        forwards: args.own_server.forward.clone(),
    };
    let launch = launch(privilege, &service_containers)?;
    let drill = match pair {
        Some(pair) => Drill::Leaders(LeadersDrill { options, pair, launch, labs: Labs::Server(Box::new(server)) }),
        None => Drill::Server(ServerDrill { options, peer: peer_options(args)?, launch, server }),
    };
    if args.dry_run {
        return print_rounds(&drill, json);
    }

    // A signal must not end this process before it has removed the lab.
    let cancel = cancel_on_signals()?;
    run_and_report(drill, args, &cancel, json)
}

/// The service runs on its own host, and the server's whole host is the peer.
fn place_service(args: &DrillArgs, options: &mut Options) {
    options.selectors.push(TargetSelector::Node(service_node(args.copy_hosts())));
    options.is_inside = true;
    options.request.scope = Some(ProgramScope::Command(ProcessId::own()));
    options.request.peers = vec![PeerSpec::named(&Role::Server.to_string(), None)].into();
}

/// There are no rules to show, because the lab does not exist.
fn print_rounds(drill: &Drill, json: bool) -> Result<Exit> {
    let mut listing = DryRun::default();
    for title in drill.titles() {
        listing.add_round(title, Duration::ZERO);
    }
    dry_run::print(&Heading { title: DRILL_NAME, name: DRILL_NAME, seed: 0, nodes: &[] }, &listing, json)
}
