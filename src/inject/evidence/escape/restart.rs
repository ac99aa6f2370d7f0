//! Detects namespaces and processes that have started again outside the rules. Nothing escapes from one that has only
//! stopped.

use super::Finding;
use super::view::{FaultView, LocalView, Nodes};
use crate::error::NotRunning;
use crate::fault::{MatchedCgroups, ProgramScope, ResolvedPeer, ResolvedScope};
use crate::id::ProcessId;
use crate::inject::evidence::verdict::{Cause, EarlyEnd};
use crate::inject::netns::processes;
use crate::inject::netns::target::{NetnsSelector, NetnsTarget, routable_addresses};
use crate::inject::scope::{Program, cgroup_name, unique_process_key, with_descendants};
use crate::linux::netns::NetNs;
use crate::linux::process::Stat;
use crate::linux::process::caller::may_change;
use crate::linux::process::cgroup::{self, Cgroup};
use crate::linux::process::tool::is_timeout;
use crate::linux::snapshot::Snapshot;

fn restarted(text: impl Into<String>) -> Finding {
    Finding::escape(Cause::Restarted, text)
}

/// Targets whose selector no longer leads to the namespace that has the rules.
pub(super) fn replaced_namespaces(view: &FaultView) -> Vec<Finding> {
    let can_change_host = view.nodes.is_some_and(Nodes::can_change_host);
    view.plans().filter_map(|plan| find_departure(&plan.place, can_change_host)).collect()
}

/// The part of [`replaced_namespaces`] that makes the library's `heal` and any renewal fail.
pub(in crate::inject) fn restarted_containers(view: &FaultView) -> Vec<EarlyEnd> {
    let mut restarts = Vec::new();
    for plan in view.plans().filter(|plan| plan.place.origin.is_container()) {
        if let Some(Finding::Escape(end)) = find_departure(&plan.place, false) {
            restarts.push(end);
        }
    }
    restarts
}

/// The part of [`replaced_namespaces`] that is certain. While a target is restarting, its lookup can fail in any way.
pub(super) fn running_replacements(view: &FaultView) -> Vec<Finding> {
    let targets = view.plans().map(|plan| &plan.place).filter(|target| target.origin.can_restart());
    targets.filter(|target| matches!(target.is_replaced(), Ok(true))).map(replacement_of).collect()
}

fn replacement_of(target: &NetnsTarget) -> Finding {
    restarted(format!("{} restarted with a new network namespace", target.origin))
}

fn find_departure(target: &NetnsTarget, can_change_host: bool) -> Option<Finding> {
    let origin = &target.origin;
    // The current namespace depends on the calling thread.
    if *origin == NetnsSelector::Here {
        return None;
    }
    match target.is_replaced() {
        Ok(true) => Some(replacement_of(target)),
        Ok(false) => None,
        Err(error) if is_timeout(&error) => Some(Finding::unverified(&format!("{origin} has restarted"), &error)),
        Err(_) if !origin.is_container() => None,
        Err(error) if error.is::<NotRunning>() => {
            let text = format!("{origin} has stopped");
            Some(if can_change_host { restarted(text) } else { Finding::Harmless(text) })
        }
        Err(error) => Some(restarted(format!("{origin} has stopped and may have restarted ({error:#})"))),
    }
}

/// A sidecar keeps the namespace of a container alive, but the engine disconnects it when the container stops. After a
/// restart, the container has a new namespace, which the sidecar cannot see.
pub(super) fn lost_addresses(view: &FaultView) -> Vec<Finding> {
    let mut findings = Vec::new();
    for plan in view.plans().filter(|plan| plan.needs_addresses) {
        if routable_addresses(&Snapshot::of(&plan.place.ns)).is_ok_and(|addresses| addresses.is_empty()) {
            let text = "this network namespace lost its addresses, as when its container stops or restarts";
            findings.push(restarted(text));
        }
    }
    findings
}

/// Peers and partitioned nodes whose processes run in a cgroup that the rules do not match.
pub(super) fn restarted_processes(view: &FaultView) -> Vec<Finding> {
    view.local.iter().flat_map(restarted_processes_in).collect()
}

fn restarted_processes_in(part: &LocalView) -> Vec<Finding> {
    let ns = &part.target().ns;
    let cgroups = part.cgroups();
    let members = match part {
        LocalView::Planned(plan) => &plan.fault.members[..],
        LocalView::Listed(_) => &[],
    };

    if members.is_empty() {
        let Some(name) = find_unmatched_process(ns, part.peers(), &cgroups) else { return Vec::new() };
        let text = format!("{name} restarted in a new cgroup, so its outgoing connections are no longer blocked");
        return vec![restarted(text)];
    }

    let mut findings = Vec::new();
    for member in members {
        let peers: Vec<_> = member.serves.iter().copied().map(processes::implied).collect();
        if find_unmatched_process(ns, &peers, &cgroups).is_some() {
            findings.push(restarted(format!("node {} restarted in a new cgroup", member.name)));
        }
    }
    findings
}

/// The name of a process of the peers that runs outside `matched`. `None` if the rules match no cgroup.
fn find_unmatched_process(ns: &NetNs, peers: &[ResolvedPeer], matched: &MatchedCgroups) -> Option<String> {
    if matched.0.is_empty() {
        return None;
    }
    let root = Cgroup::root()?;
    let pids = processes::of_peers(&Snapshot::of(ns), peers).ok()?;
    let mut unmatched = pids.into_iter().filter(|pid| is_unmatched(*pid, &root, matched));
    unmatched.find_map(Stat::of).map(|stat| stat.name)
}

fn is_unmatched(pid: ProcessId, root: &Cgroup, matched: &MatchedCgroups) -> bool {
    let Some(cgroup) = cgroup::path_of(pid).and_then(|path| root.descendant(&path)) else { return false };
    // The cgroup of a process that is exiting may be gone.
    cgroup.id().is_some() && !cgroup.ancestors().filter_map(|one| one.id()).any(|id| matched.0.contains(&id))
}

/// A scope's program that has left the cgroup that the rules match.
pub(super) fn left_scope(view: &FaultView) -> Vec<Finding> {
    view.local.iter().filter_map(LocalView::scope).filter_map(find_scope_escape).collect()
}

fn find_scope_escape(scope: &ResolvedScope) -> Option<Finding> {
    match &scope.program {
        ProgramScope::Command(_) => None,
        &ProgramScope::Pid(pid) => {
            let name = cgroup_name(scope)?;
            if unique_process_key(pid) != Some(scope.id) {
                return None;
            }
            let escaped = with_descendants(&[pid]).into_iter().find(|pid| has_left(*pid, &name))?;
            Some(restarted(format!("process {escaped} moved to another cgroup")))
        }
        ProgramScope::Unit(unit) => {
            let current = cgroup::of_unit(&Cgroup::root()?, unit).ok().and_then(|cgroup| cgroup.id());
            if current == Some(scope.id) {
                return None;
            }
            Some(restarted(format!("unit {unit} has stopped or restarted")))
        }
    }
}

fn has_left(pid: ProcessId, cgroup_name: &str) -> bool {
    // The injection has already reported the processes of other users.
    may_change(pid)
        && cgroup::path_of(pid).is_some_and(|path| path.iter().all(|part| *part != *cgroup_name))
        && unique_process_key(pid).is_some()
}

/// A `pid:` scope whose process has exited, and that its supervisor has started again.
pub(super) fn restarted_scope(view: &FaultView) -> Vec<Finding> {
    // The plans for all targets share one program.
    let program = view.plans().find_map(|plan| plan.program.as_deref());
    Vec::from_iter(program.and_then(find_scope_restart))
}

fn find_scope_restart(program: &Program) -> Option<Finding> {
    let name = cgroup_name(&program.scope)?;
    let successors = program.successors.as_ref()?.find();
    if !successors.into_iter().any(|pid| has_left(pid, &name)) {
        return None;
    }
    Some(restarted(format!(
        "{} has restarted outside the fault; give --scope the PID of its supervisor, or omit the scope",
        program.scope.program.subject()
    )))
}

/// A `pid:` scope that has no process left. A holder does not report it, because its test may expect the exit. Without
/// a holder, nothing has watched for a restart outside the scope.
pub(super) fn exited_scope(view: &FaultView) -> Vec<Finding> {
    view.listed().filter_map(|listed| listed.fault.scope.as_ref()).filter_map(find_scope_exit).collect()
}

fn find_scope_exit(scope: &ResolvedScope) -> Option<Finding> {
    let ProgramScope::Pid(pid) = scope.program else { return None };
    let name = cgroup_name(scope)?;
    let cgroups = Cgroup::root()?.descendants();
    let mut own = cgroups.iter().filter(|cgroup| cgroup.name() == name);
    let is_empty = own.all(|cgroup| cgroup.members().is_ok_and(|members| members.is_empty()));
    if !is_empty {
        return None;
    }
    Some(Finding::escape(Cause::Unverified, format!("process {pid} has exited")))
}

/// Nodes that run now, but that a partition has left out because they were stopped.
pub(super) fn started_nodes(view: &FaultView) -> Vec<Finding> {
    let Some(nodes) = view.nodes else { return Vec::new() };
    let mut findings = Vec::new();
    for name in view.left_out {
        match nodes.is_running(name) {
            Ok(true) => {
                findings.push(restarted(format!("node {name} started after the partition and is not part of it")));
            }
            Ok(false) => {}
            Err(error) => findings.push(Finding::unverified(&format!("node {name} has started"), &error)),
        }
    }
    findings
}
