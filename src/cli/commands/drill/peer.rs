//! `playdead drill PEER`: gets the privileges for its targets, and validates its faults.

use std::time::Duration;

use anyhow::Result;

use super::interrupt::cancel_on_signals;
use super::lab::launch;
use super::run_and_report;
use crate::cli::args::DrillArgs;
use crate::cli::commands::run::dry_run::{self, Heading};
use crate::cli::selection::Selection;
use crate::cli::{child, privileges};
use crate::drill::{Containers, DRILL_NAME, Drill, Options, PeerDrill, PeerOptions, Setup};
use crate::error::{Exit, Usage};
use crate::ops::{self, Credentials};
use crate::session::sudo;

const DEFAULT_DELAY: Duration = Duration::from_millis(500);

pub(super) fn peer_options(args: &DrillArgs) -> Result<PeerOptions> {
    Ok(PeerOptions {
        kinds: args.peer_kinds()?,
        delay: args.delay.unwrap_or(DEFAULT_DELAY),
        has_server: args.has_server(),
    })
}

pub(super) fn run(selection: &Selection, args: &DrillArgs, options: Options, json: bool) -> Result<Exit> {
    let peer = peer_options(args)?;
    peer.check(&options, &selection.cluster).map_err(Usage)?;
    let privilege = child::privilege(args.user.as_deref(), args.privileged)?;
    let cluster = &selection.cluster;
    let is_remote = options.selectors.iter().any(|place| place.is_remote(cluster));
    if !args.dry_run && !is_remote && (args.privileged || args.user.is_some() || args.inside) {
        sudo::require_privileges("a drill with --inside, --user or --privileged")?;
    }
    if !args.inside && !args.privileged {
        let serial_only =
            || Usage("--jobs needs the fault in the network namespace where COMMAND runs; add --inside".into());
        child::check_scope_target(cluster, options.request.scope.as_ref(), &options.selectors)
            .map_err(|error| if options.jobs > Some(1) { serial_only() } else { error })?;
    }
    let has_roles = !ops::roles(cluster, &options.request, &options.selectors).is_empty();
    let credentials = Credentials { of_nodes: has_roles, of_etcd_urls: options.request.is_live() };
    let executor = if args.dry_run {
        let nodes = privileges::nodes_behind(cluster, options.request.peers_and_filters(), &options.selectors);
        privileges::for_entering(cluster, &[options.selectors.clone(), nodes].concat(), credentials)?
    } else {
        privileges::for_rules(cluster, is_remote, credentials)?
    };

    let nodes = executor.cluster.names();
    let drill = PeerDrill { setup: Setup::new(options, executor, launch(privilege, &Containers::default())?)?, peer };
    let listing = drill.rehearse(args.dry_run)?;
    if args.dry_run {
        let heading = Heading { title: DRILL_NAME, name: DRILL_NAME, seed: 0, nodes: &nodes };
        return dry_run::print(&heading, &listing, json);
    }
    run_and_report(Drill::Peer(drill), args, &cancel_on_signals()?, json)
}
