//! `playdead drill --etcd`: chooses the cluster, and where the service and its checks run.
//!
//! The rounds kill members, so only a URL or an explicit option names a cluster. A nodes file that playdead has merely
//! found never does.

use std::sync::Arc;

use anyhow::Result;

use super::interrupt::cancel_on_signals;
use super::lab::{find_containers, launch, prepare_for_labs, remove_abandoned, repeat_as_root};
use super::run_and_report;
use crate::cleanup::cancel::CancelToken;
use crate::cli::args::{DrillArgs, TlsArgs};
use crate::cli::commands::run::dry_run::{self, Heading};
use crate::cli::commands::run::shell_command;
use crate::cli::selection::Selection;
use crate::cli::{child, privileges};
use crate::cluster::{Cluster, TlsFiles};
use crate::drill::{
    Containers, DRILL_NAME, Drill, EngineCall, EngineName, Etcd, EtcdDrill, EtcdOptions, Labs, LeadersDrill, Options,
    PairOptions, PrivateLabs, RequestNamespace, check_space_for_labs, service_node,
};
use crate::error::{Exit, Usage};
use crate::fault::ProgramScope;
use crate::id::ProcessId;
use crate::inject::NetnsSelector;
use crate::ops::{Credentials, Executor, TargetSelector, Targets};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Source<'a> {
    PrivateLab,
    /// The `HOST:PORT` of a member.
    Url(&'a str),
    Nodes,
}

pub(super) fn run(
    selection: &Selection,
    args: &DrillArgs,
    mut options: Options,
    seen: Option<EngineCall>,
    json: bool,
) -> Result<Exit> {
    let source = choose_source(selection, args, &options)?;
    args.lab.check()?;
    let plans = args.plans(source == Source::PrivateLab)?;
    let pair = args.pair_options(shell_command(&args.command)?)?;
    let containers = find_containers(args, seen, &options, source == Source::PrivateLab, !plans.is_empty())?;
    let conditions = args.lab_conditions();
    if source == Source::PrivateLab {
        options.selectors.push(TargetSelector::Node(service_node(args.copy_hosts())));
    }
    place_service(&mut options)?;
    let etcd = EtcdOptions { plans, always: args.always.clone(), when_alone: args.when_alone.clone() };
    check(&options, &etcd).map_err(Usage)?;
    let privilege = child::privilege(args.user.as_deref(), args.privileged)?;
    let pair_rounds = pair.as_ref().map_or_default(PairOptions::round_names);
    if args.dry_run {
        let heading = Heading { title: DRILL_NAME, name: DRILL_NAME, seed: 0, nodes: &selection.cluster.names() };
        return dry_run::print(&heading, &etcd.list_rounds(&options, &pair_rounds)?, json);
    }

    if let Some(purpose) = need_for_root(args, &options, source, &containers)
        && let Some(exit) = repeat_as_root("--etcd", purpose)?
    {
        return Ok(exit);
    }
    remove_abandoned(&privilege, &[&containers]);
    let launch = launch(privilege, &containers)?;

    let mut labs = None;
    if source == Source::PrivateLab {
        prepare_for_labs(args, &mut options, &[&containers]);
        let version = conditions.etcd_version()?;
        check_space_for_labs(options.jobs.unwrap_or(1).min(etcd.max_jobs(&options).max(pair_rounds.len())))?;
        labs = Some(PrivateLabs { conditions: conditions.clone(), copies: args.copy_hosts(), version });
    }

    // A signal must not end this process before it has removed the lab.
    let cancel = cancel_on_signals()?;
    let with_one_copy = EtcdDrill::new(options.clone(), etcd, launch.clone(), labs, |options| {
        connect(selection, args, options, source, &cancel)
    })?;
    let drill = match pair {
        Some(pair) => {
            let labs = Labs::Etcd { conditions, with_one_copy: Box::new(with_one_copy) };
            Drill::Leaders(LeadersDrill { options, pair, launch, labs })
        }
        None => Drill::Etcd(with_one_copy),
    };
    run_and_report(drill, args, &cancel, json)
}

fn check(options: &Options, etcd: &EtcdOptions) -> Result<(), String> {
    if options.command.is_none()
        && let Some(plan) = etcd.plans.iter().find(|plan| plan.starts_service())
    {
        return Err(format!("{} starts the service, so it needs a COMMAND", plan.name));
    }
    options.check()?;
    let has_check = etcd.always.is_some() || etcd.when_alone.is_some();
    if has_check && etcd.plans.is_empty() && !options.gate.has_kinds {
        return Err("--always and --when-alone run only in the rounds with one copy; add --request".into());
    }
    Ok(())
}

/// The part of this drill that a root session cannot provide, if any.
fn need_for_root(args: &DrillArgs, options: &Options, source: Source, containers: &Containers) -> Option<&'static str> {
    match source {
        Source::PrivateLab => Some("a private cluster"),
        Source::Nodes => Some("a nodes file"),
        Source::Url(_) if !options.selectors.is_empty() => Some("a target"),
        Source::Url(_) if args.privileged || args.user.is_some() => Some("--user or --privileged"),
        Source::Url(_) if containers.engine() == Some(EngineName::Docker) => Some("Docker"),
        Source::Url(_) => None,
    }
}

fn choose_source<'a>(selection: &Selection, args: &'a DrillArgs, options: &Options) -> Result<Source<'a>, Usage> {
    let has_nodes = selection.file.as_ref().is_some_and(|file| !file.is_found);
    let source = match (args.etcd.as_ref().and_then(Option::as_deref), has_nodes) {
        (Some(_), true) => return Err(Usage("name the cluster with either a URL or --nodes, not both".into())),
        (Some(contact), false) => Source::Url(contact),
        (None, true) => Source::Nodes,
        (None, false) => Source::PrivateLab,
    };

    let forward = (!args.own_server.forward.is_empty()).then_some("--forward");
    if source != Source::PrivateLab
        && let Some(option) = forward.or(args.lab.first_given())
    {
        return Err(Usage(format!("{option} applies only to the private cluster, not to a URL or --nodes")));
    }
    if source != Source::PrivateLab && args.pair.leads.is_some() {
        return Err(Usage(
            "--leads runs its copies in a private cluster, so it cannot be used with a URL or --nodes".into(),
        ));
    }
    if source != Source::PrivateLab && options.jobs > Some(1) {
        return Err(Usage(
            "--jobs needs a private cluster for each job, so it cannot be used with a URL or --nodes".into(),
        ));
    }
    if source == Source::PrivateLab && (options.command.is_none() || !options.selectors.is_empty()) {
        return Err(Usage(
            "plain --etcd starts COMMAND in a private cluster, and takes no target; for a running service or another \
             namespace, name the cluster with --etcd=etcd://HOST:2379 or --nodes FILE"
                .into(),
        ));
    }
    Ok(source)
}

/// Faults must spare the checks. So they are limited to the service's scope, and the checks run beside it. Or they
/// affect the whole target, and the checks run outside.
fn place_service(options: &mut Options) -> Result<(), Usage> {
    if options.selectors.len() > 1 {
        return Err(Usage("--etcd tests one service, so it takes at most one target".into()));
    }

    let has_target = !options.selectors.is_empty();
    match (&options.command, &options.request.scope) {
        (Some(_), None) => options.request.scope = Some(ProgramScope::Command(ProcessId::own())),
        (Some(_), Some(ProgramScope::Pid(_) | ProgramScope::Unit(_))) => {
            return Err(Usage("--scope names a service that is already running; remove either it or COMMAND".into()));
        }
        (None, None) if !has_target || options.is_inside => {
            let container = if has_target { "" } else { ", --container NAME" };
            return Err(Usage(format!(
                "name the service with --scope unit:NAME, --scope pid:PID{container} or -- COMMAND"
            )));
        }
        _ => {}
    }
    options.is_inside = has_target && options.request.scope.is_some();
    Ok(())
}

fn connect(
    selection: &Selection,
    args: &DrillArgs,
    options: &Options,
    source: Source,
    cancel: &CancelToken,
) -> Result<(Etcd, Executor)> {
    let cluster = &selection.cluster;
    let (mut etcd, cluster) = match source {
        Source::PrivateLab => Etcd::in_private_lab(&args.lab_conditions(), args.copy_hosts(), cancel)?,
        Source::Url(contact) => (Etcd::at_url(contact, &request_namespace(cluster, options)?)?, Arc::clone(cluster)),
        Source::Nodes => {
            // etcdctl's variables alone may describe another cluster than the nodes.
            let tls_files = if args.tls == TlsArgs::default() { TlsFiles::default() } else { args.tls.files() };
            (Etcd::of_nodes(cluster, &tls_files, &request_namespace(cluster, options)?, cancel)?, Arc::clone(cluster))
        }
    };
    if args.kinds.is_empty() {
        etcd.protect_volatile_data()?;
    }
    Ok((etcd, privileges::for_rules(&cluster, false, Credentials::default())?))
}

fn request_namespace(cluster: &Cluster, options: &Options) -> Result<RequestNamespace> {
    let target = Targets::open(cluster, &options.selectors)?.into_single("drill")?;
    if options.is_inside {
        return Ok(RequestNamespace { target, has_service: true });
    }
    Ok(RequestNamespace { target: NetnsSelector::Here.open()?, has_service: options.selectors.is_empty() })
}
