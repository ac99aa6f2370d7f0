//! `playdead lab`: hosts in namespaces on this machine, with real etcd on them.

mod first_fault;
mod select;
mod show;

use std::io::ErrorKind;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};

use crate::cleanup::verb::Verb;
use crate::cli::args::{LabArgs, LabVerb, Nodes, UpArgs};
use crate::cli::out;
use crate::cluster;
use crate::error::{Exit, Missing, NOT_EXECUTABLE, NOT_FOUND};
use crate::lab::{self, DEFAULT_NAME, Layout, Node, Options};
use crate::linux::remedy;
use crate::linux::rights::{Capability, Rights};
use crate::linux::thread::at_once;

/// A member without a quorum takes a second to report it; `lab status` does not wait that long.
const STATUS_TIMEOUT: Duration = Duration::from_millis(900);

pub(in crate::cli) fn run(args: &LabArgs, json: bool) -> Result<Exit> {
    // Without `CAP_SYS_ADMIN`, every node would appear dead.
    if !Rights::read()?.has(Capability::SysAdmin) {
        let problem = "lab needs CAP_SYS_ADMIN to enter network namespaces";
        // Under an outer playdead, `privileges::advice` has a better remedy for `lab exec` than --privileged.
        if matches!(args.verb, LabVerb::Exec { .. }) && remedy::is_dropped(Capability::SysAdmin) {
            bail!(Missing::new(problem));
        }
        bail!(remedy::denied(problem, Capability::SysAdmin));
    }
    let lab = args.lab.as_deref();
    match &args.verb {
        LabVerb::Up(up) => run_up(up, lab.unwrap_or(DEFAULT_NAME), json),
        LabVerb::Down { purge } => run_down(lab.unwrap_or(DEFAULT_NAME), *purge, json),
        LabVerb::Status => run_status(lab, json),
        LabVerb::Exec { node, command } => exec(&lab::node(lab, node)?, command),
        LabVerb::Kill(nodes) => on_each(nodes, lab, json, Verb::Kill, "killed"),
        LabVerb::Stop(nodes) => on_each(nodes, lab, json, Verb::Stop, "stopped"),
        LabVerb::Start(nodes) => on_each(nodes, lab, json, Verb::Start, "started"),
        LabVerb::Pause(nodes) => on_each(nodes, lab, json, Verb::Pause, "paused"),
        LabVerb::Resume(nodes) => on_each(nodes, lab, json, Verb::Resume, "resumed"),
        LabVerb::Unplug(nodes) => on_each(nodes, lab, json, Verb::Unplug, "unplugged"),
        LabVerb::Plug(nodes) => on_each(nodes, lab, json, Verb::Plug, "plugged"),
    }
}

fn run_up(args: &UpArgs, name: &str, json: bool) -> Result<Exit> {
    let broken = args.etcd_flag.iter().find(|flag| flag.contains('\n'));
    ensure!(broken.is_none(), "--etcd-flag must not contain a newline");
    let options = Options {
        layout: Layout::new(name, args.etcd, args.routed)?,
        heartbeat: args.heartbeat_interval,
        etcd: args.etcd_binary.clone(),
        etcd_flags: args.etcd_flag.clone(),
    };
    let cancelled = Arc::new(AtomicBool::new(false));
    for signal in crate::linux::process::signals::terminating_signals() {
        signal_hook::flag::register(signal, Arc::clone(&cancelled)).context("cannot install signal handlers")?;
    }
    let made = lab::up(&options, &cancelled)?;
    let quorum_after = cluster::wait_for_lab(name, &made, &cancelled)?;
    if cancelled.load(Ordering::Relaxed) {
        return Err(made.undo(&anyhow!("interrupted")));
    }
    show::made(name, &made.nodes, &made.etcd, quorum_after).print(json)
}

/// Removes only the named or default lab, so that a second `down` cannot remove another.
fn run_down(name: &str, purge: bool, json: bool) -> Result<Exit> {
    let removed = lab::down(name, purge)?;
    show::removed(name, &removed).print(json)
}

fn run_status(lab: Option<&str>, json: bool) -> Result<Exit> {
    let labs = match lab {
        Some(name) => vec![lab::choose(Some(name))?],
        None => lab::labs(),
    };
    let look = |lab: String| {
        let nodes = lab::status(&lab)?;
        let seen = cluster::check_from_agent(&lab, STATUS_TIMEOUT).ok();
        Ok(show::Status { lab, nodes, seen })
    };
    let all = labs.into_iter().map(look).collect::<Result<Vec<_>>>()?;
    show::status(&all).print(json)
}

/// Replaces this process with the command. `execve` keeps the calling thread's namespaces, so signals and the exit code
/// need no forwarding.
fn exec(node: &Node, command: &[String]) -> Result<Exit> {
    let [program, arguments @ ..] = command else { bail!("lab exec needs a command after --") };
    let ns = node.namespace()?;
    let mut command = Command::new(program);
    lab::unset_proxies_in(&ns, command.args(arguments));
    let failed = ns.run_with_etc(|| command.exec())?;
    let (code, why) = match failed.kind() {
        ErrorKind::NotFound => (NOT_FOUND, "command not found".to_owned()),
        _ => (NOT_EXECUTABLE, failed.to_string()),
    };
    out::error(&format!("cannot run {program} on {}: {why}", node.name));
    Ok(Exit::PassedOn(code))
}

/// Acts on all nodes concurrently, so that a quorum is lost or regained at once. Continues after an error.
fn on_each(nodes: &Nodes, lab: Option<&str>, json: bool, verb: Verb, done: &str) -> Result<Exit> {
    let nodes = select::nodes(&nodes.nodes, lab, verb)?;
    if nodes.is_empty() {
        out::note(&format!("no node needs `lab {}`", verb.name()));
    }

    let results = at_once(nodes.iter().map(|node| move || verb.apply(node)).collect());
    let pids: Vec<_> =
        nodes.iter().zip(&results).filter_map(|(node, result)| Some((node, *result.as_ref().ok()?))).collect();
    let exit = show::done(done, &pids).print(json)?;
    let errors: Vec<_> = results.iter().filter_map(|result| Some(format!("{:#}", result.as_ref().err()?))).collect();
    ensure!(errors.is_empty(), "{}", errors.join("; "));
    Ok(exit)
}
