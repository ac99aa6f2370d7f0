//! The fault subcommands and `partition`. This file checks the arguments, and `invocation` does the rest.

mod dry_run;
mod held;
mod invocation;
mod notes;
mod with_command;

use anyhow::{Result, bail};

use self::invocation::Invocation;
use crate::cli::args::{CommitArgs, FaultCommand, PartitionArgs, TlsArgs};
use crate::cli::child;
use crate::cli::selection::Selection;
use crate::cluster::{Cluster, Role};
use crate::error::{Exit, Usage};
use crate::fault::{FaultRequest, Kind, Loss, LossScope, ProgramScope};
use crate::ops::{self, Subject, TargetSelector};

pub(in crate::cli) fn fault(
    selection: &Selection,
    &FaultCommand { kind, args, then }: &FaultCommand,
    json: bool,
) -> Result<Exit> {
    let mut args = args.clone();
    if kind.needs_holder() {
        args.commit.imply_hold();
    }
    let request = args.request(kind);
    let commit = &args.commit;
    let cluster = &selection.cluster;

    // A usage error takes precedence over a namespace that cannot be opened.
    cluster.check_request(&request).map_err(Usage)?;
    let selectors = selection.fault_selectors(&request.peers)?;
    if selectors.is_empty() && request.peers.is_empty() {
        bail!(Usage(FaultRequest::NO_PEER.into()));
    }
    check_scope(cluster, &request, &selectors, commit)?;

    let roles = ops::roles(cluster, &request, &selectors);
    let seed = commit.new_seed(uses_seed(kind, &roles, commit))?;
    let local_only = if then.is_some() {
        Some("--then")
    } else if request.is_live() && args.tls != TlsArgs::default() {
        Some("etcd:// with certificates")
    } else {
        None
    };
    let inside = if commit.run.inside { Some(child::inside_target(cluster, &selectors)?) } else { None };

    let subject = Subject::Fault { request, selectors, seed: commit.seed() };
    Invocation { seed, then, local_only, ..Invocation::new(cluster, subject, commit, inside, json)? }.run()
}

fn check_scope(
    cluster: &Cluster,
    request: &FaultRequest,
    selectors: &[TargetSelector],
    commit: &CommitArgs,
) -> Result<()> {
    if matches!(request.scope, Some(ProgramScope::Command(_))) && commit.run.command.is_empty() {
        bail!(Usage("--scope command needs a COMMAND; add one after `--`".into()));
    }
    // A privileged command can enter the target.
    if !commit.run.privileged && !commit.run.inside {
        child::check_scope_target(cluster, request.scope.as_ref(), selectors)?;
    }
    Ok(())
}

/// A script may pass the same --seed for any role.
fn uses_seed(kind: Kind, roles: &[Role], commit: &CommitArgs) -> bool {
    matches!(kind, Kind::Lossy(Loss { scope: LossScope::Connection { .. }, .. }))
        || roles.contains(&Role::Follower)
        || (!roles.is_empty() && commit.seed.is_some())
}

pub(in crate::cli) fn partition(selection: Selection, args: &PartitionArgs, json: bool) -> Result<Exit> {
    if args.tls != TlsArgs::default() && !args.kube.is_given() {
        bail!(Usage("--cacert, --cert and --key apply only to --kube; for nodes, set them in the nodes file".into()));
    }
    // A script may pass the same --seed whether it isolates a-follower, the leader or a named node.
    let seed = args.commit.new_seed(args.is_random() || (args.isolate.is_some() && args.commit.seed.is_some()))?;
    let cluster = selection.into_cluster(args.lab.as_deref())?;
    let inside = match (&args.node, args.commit.run.inside) {
        (Some(node), true) => Some(child::inside_target(&cluster, &[TargetSelector::Node(node.clone())])?),
        (None, false) => None,
        _ => bail!(Usage("a partition has several targets; to run COMMAND on a node, use --node NODE --inside".into())),
    };
    let subject = Subject::Partition(args.request());
    Invocation { seed, ..Invocation::new(&cluster, subject, &args.commit, inside, json)? }.run()
}
