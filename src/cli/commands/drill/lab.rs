//! What `drill --etcd` and `drill --server` do before their first lab: get root, and reach the container engine.

use std::sync::Arc;

use anyhow::{Result, bail};
use nix::unistd::geteuid;

use crate::cleanup::abandoned;
use crate::cleanup::work::WorkDirectory;
use crate::cli::args::DrillArgs;
use crate::cli::{out, sudo_drill};
use crate::drill::{Containers, EngineCall, EngineName, Judge, Launch, Options, Placement};
use crate::error::Exit;
use crate::lab;
use crate::linux::process::privilege::Privilege;
use crate::linux::remedy;
use crate::linux::rights::{Capability, Rights, has_no_new_privs};

/// `None` if this process has the privileges. Otherwise it repeats the drill through sudo, and returns the exit code.
/// `option` needs root for `purpose`.
pub(super) fn repeat_as_root(option: &str, purpose: &str) -> Result<Option<Exit>> {
    if Rights::read()?.has(Capability::SysAdmin) {
        return Ok(None);
    }
    if !geteuid().is_root() && !has_no_new_privs() {
        return sudo_drill::run_as_root(option, purpose).map(Some);
    }
    let needed = remedy::requirement(Capability::SysAdmin);
    bail!(remedy::denied(format!("{option} needs {needed} for {purpose}"), Capability::SysAdmin));
}

/// `seen` is the call that has ended the previous attempt of the drill.
pub(super) fn find_containers(
    args: &DrillArgs,
    seen: Option<EngineCall>,
    options: &Options,
    has_private_lab: bool,
    has_rounds_with_one_copy: bool,
) -> Result<Containers> {
    let command: Vec<_> = args.command.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    let placement = Placement {
        has_private_lab,
        has_target: !options.selectors.is_empty(),
        jobs: options.jobs,
        copies: if args.pair.leads.is_some() { 2 } else { 1 },
        is_judged_by_stream: has_rounds_with_one_copy
            && matches!(options.judge, None | Some(Judge::Lines))
            && options.patterns.ok.is_none(),
        is_server: false,
    };
    Containers::of_service(&command, args.engine, seen, placement)
}

pub(super) fn launch(privilege: Privilege, containers: &Containers) -> Result<Launch> {
    let engine_calls = Arc::clone(&containers.calls);
    let Some(command) = containers.command.clone() else {
        return Ok(Launch { privilege, container: None, engine_calls });
    };
    // Root's Podman needs its capabilities, and access to root's Docker is worth as much.
    let privilege = if privilege.user().is_none() && geteuid().is_root() { Privilege::Kept } else { privilege };
    Ok(Launch { container: Some(command.connect(privilege.user())?), privilege, engine_calls })
}

/// Removes what killed drills have left behind. The labs come first, because only their running processes lead to the
/// work directories.
pub(super) fn remove_abandoned(privilege: &Privilege, containers: &[&Containers]) {
    out::notes(&lab::remove_abandoned(WorkDirectory::of_command));

    let engines = containers.iter().copied().filter_map(Containers::engine).map(EngineName::program).collect();
    out::notes(&abandoned::remove_containers(engines, privilege.user()));
}

/// Settles on one job if the options show that several would share something.
pub(super) fn prepare_for_labs(args: &DrillArgs, options: &mut Options, containers: &[&Containers]) {
    let mut obstacle = containers.iter().copied().find_map(Containers::obstacle_to_jobs);
    if !args.own_server.forward.is_empty() {
        let advice = "use $PLAYDEAD_JOB to give each its own database";
        if options.jobs > Some(1) {
            out::note(&format!("all jobs share the servers of --forward; {advice}"));
        }
        obstacle = Some(format!("jobs would share the servers of --forward; with --jobs, {advice}"));
    }
    if options.jobs.is_none()
        && let Some(obstacle) = obstacle
    {
        out::note(&format!("running 1 job, because {obstacle}"));
        options.jobs = Some(1);
    }
}
