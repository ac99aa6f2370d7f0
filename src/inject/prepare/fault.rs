//! Takes a fault request to approved plans for namespaces of this host. Commits no rules.
//!
//! Nothing changes until the plans have passed the safety checks. Only then do processes get their own cgroups and a slow
//! fault its device, and the rules are compiled again with their IDs. Dropping the plans undoes that.

use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};

use super::{forwarded, itself, published};
use crate::error::Usage;
use crate::fault::{
    FaultRequest, Feature, FlapSchedule, HitCheck, Host, Kind, PeerSpec, ResolvedPeer, ResolvedRequest, SocketOwner,
};
use crate::inject::companion::Companions;
use crate::inject::fault_plan::{FaultPlan, FaultPlans, Naming, now};
use crate::inject::netns::localhost::missing_localhost;
use crate::inject::netns::machine_name::missing_machine_addresses;
use crate::inject::netns::sockets::Sockets;
use crate::inject::netns::target::{NetnsSelector, NetnsTarget, routable_addresses};
use crate::inject::netns::{kernel, processes};
use crate::inject::plan::process::include_moved;
use crate::inject::plan::{self, Namespace, Resolved, bad_link};
use crate::inject::preflight::{Approved, preflight};
use crate::inject::read::nftables::Nftables;
use crate::inject::read::survey::readable;
use crate::inject::scope::{MovedServers, Program};
use crate::linux::net::ssh_logins;
use crate::linux::netlink::nft::Nft;
use crate::linux::snapshot::Snapshot;

type ResolvePeer<'a> = &'a dyn Fn(&NetnsTarget, &PeerSpec) -> Result<Vec<ResolvedPeer>>;

/// How a plan will be used.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PlanOptions {
    /// The plan is only shown, so it must also work without privileges.
    pub(crate) dry_run: bool,
    pub(crate) flap: Option<FlapSchedule>,
    pub(crate) hit_check: HitCheck,
    /// See [`Fault::allows_no_hits`](crate::fault::Fault::allows_no_hits).
    pub(crate) allows_no_hits: bool,
}

/// Validates the request, plans it for each namespace and runs the safety checks. Then prepares its processes and devices.
pub(crate) fn plan_fault(
    targets: &[NetnsTarget],
    resolved: &ResolvedRequest,
    options: PlanOptions,
    sockets: &mut Sockets,
    resolve_peer: ResolvePeer,
) -> Result<Approved> {
    let request = &resolved.request;
    request.check().map_err(Usage)?;
    let program = request.scope.as_ref().map(Program::find).transpose()?.map(Arc::new);
    if let Some(program) = &program
        && !options.dry_run
    {
        program.check_movable()?;
    }

    // Only an attempt shows that a server cannot be moved. Its target then needs a plan that guesses its connections.
    let mut may_move = vec![true; targets.len()];
    loop {
        let mut parts = Vec::new();
        for (target, may_move) in targets.iter().zip(&may_move) {
            let mut part = Part::resolve(target, resolved, sockets, resolve_peer)?;
            part.resolved.may_move_servers = *may_move;
            parts.push(part);
        }
        divide_traffic(request, &mut parts)?;
        let plans = plan_parts(request, parts, program.as_ref(), options, sockets)?;
        let mut approved = preflight(plans, request.overrides())?;

        let unmovable = act(&mut approved, program.as_ref(), options.dry_run)?;
        if unmovable.is_empty() {
            return Ok(approved);
        }
        for index in unmovable {
            may_move[index] = false;
        }
    }
}

/// Makes the changes that the rules depend on. Returns the indices of the plans whose servers cannot be moved.
fn act(approved: &mut Approved, scope: Option<&Arc<Program>>, dry_run: bool) -> Result<Vec<usize>> {
    if let Some(found) = scope {
        let program = if dry_run { Arc::clone(found) } else { Arc::new(Program::prepare(&found.scope.program)?) };
        ensure!(program.scope == found.scope, "{} has restarted; try again", found.scope.program.subject());
        for plan in approved.plans_mut() {
            plan.limit_to(&program);
        }
    }

    let mut unmovable = Vec::new();
    for (index, plan) in approved.plans_mut().enumerate() {
        if !dry_run {
            plan.start_line()?;
        }
        if !matches!(plan.facts.processes, Some(SocketOwner::Moved { .. })) {
            continue;
        }
        match move_servers(plan, dry_run) {
            Ok(moved) => match_moved_servers(plan, moved)?,
            Err(error) => {
                log::debug!("{error:#}");
                unmovable.push(index);
            }
        }
    }
    Ok(unmovable)
}

/// A packet between two targets must be delayed or lost only once.
fn divide_traffic(request: &FaultRequest, parts: &mut [Part]) -> Result<()> {
    let snapshots: Vec<_> = parts.iter().map(|part| Snapshot::of(&part.target.ns)).collect();
    let peers: Vec<_> = parts.iter().map(|part| part.resolved.peers.as_slice()).collect();
    let divided = bad_link::divide(request, snapshots, &peers)?;
    for (part, left_to_others) in parts.iter_mut().zip(divided.unwrap_or_default()) {
        part.resolved.left_to_others = left_to_others;
    }
    Ok(())
}

fn plan_parts(
    request: &FaultRequest,
    parts: Vec<Part>,
    program: Option<&Arc<Program>>,
    options: PlanOptions,
    sockets: &mut Sockets,
) -> Result<FaultPlans> {
    let mut plans = FaultPlans::new();
    let mut companions = Companions::default();
    for part in parts {
        // Name lookups and earlier targets take time, so this is not the snapshot that resolved the peers.
        let snapshot = Snapshot::of(&part.target.ns);
        let nft = Arc::clone(&part.nft);
        let mut plan = part.plan(&snapshot, program.cloned(), options)?;
        if let Some((first, _)) = plans.first()
            && request.is_about_target()
        {
            // Default names depend on the peers, which here differ between the targets.
            plan.rename(first.fault.name.clone());
        }
        companions.attach(&mut plan, &snapshot, &nft, sockets)?;
        plans.push((plan, nft));
    }
    Ok(plans)
}

fn move_servers(plan: &FaultPlan, dry_run: bool) -> Result<MovedServers> {
    if !kernel::offers(&Snapshot::of(&plan.place.ns), Feature::Cgroup) {
        bail!("cannot match the peer's process by a cgroup: that needs {}", Feature::Cgroup.requirement());
    }
    let mut moved = MovedServers::move_to_own_cgroups(&plan.peer_pids, dry_run)
        .context("cannot give the peer's process its own cgroup")?;
    if !dry_run {
        moved.tag_sockets();
    }
    Ok(moved)
}

/// The servers may have forked and opened sockets since they were found.
fn match_moved_servers(plan: &mut FaultPlan, moved: MovedServers) -> Result<()> {
    let snapshot = Snapshot::of(&plan.place.ns);
    let found = processes::with_sockets(&snapshot, moved.with_forked(&plan.peer_pids)?)?;
    plan.facts.processes = Some(include_moved(&snapshot, &found, moved.sockets_in_rules(), &mut plan.fault)?);
    drop(snapshot);

    plan.peer_pids = found.pids;
    plan.peer_sockets = found.sockets;
    plan.notes.extend(moved.notes());
    plan.moved_servers = Some(Arc::new(moved));
    plan.recompile();
    Ok(())
}

/// A request as one target sees it.
struct Part<'a> {
    target: &'a NetnsTarget,
    nft: Arc<Nft>,
    request: FaultRequest,
    resolved: Resolved,
    /// The addresses of each host name among the peers.
    host_names: Vec<Vec<ResolvedPeer>>,
}

impl<'a> Part<'a> {
    fn resolve(
        target: &'a NetnsTarget,
        common: &ResolvedRequest,
        sockets: &mut Sockets,
        resolve_peer: ResolvePeer,
    ) -> Result<Self> {
        let snapshot = Snapshot::of(&target.ns);
        let request = itself::substitute(target, &snapshot, &common.request)?;
        let nft = sockets.open(target)?;
        let addresses_of = |peer: &PeerSpec| -> Result<_> {
            let mut addresses = resolve_peer(target, peer)?;
            addresses.extend(missing_localhost(&snapshot, &addresses)?);
            if let Host::Name(_) = peer.host {
                addresses.extend(missing_machine_addresses(&snapshot, &addresses)?);
            }
            Ok(addresses)
        };

        let mut resolved = Resolved {
            peers: Vec::with_capacity(request.peers.len()),
            machines: common.machines.clone(),
            names_processes: common.names_processes,
            left_to_others: common.left_to_others.clone(),
            ..Resolved::default()
        };
        let mut host_names = Vec::new();
        for peer in request.peers.iter() {
            let addresses = addresses_of(peer)?;
            if let Host::Name(_) = peer.host {
                host_names.push(addresses.clone());
            }
            // etcd members that are not whole hosts resolve to their ports.
            if let Host::Etcd { .. } = peer.host {
                resolved.names_processes |= addresses.iter().any(|address| address.ports.is_some());
            }
            resolved.peers.extend(addresses);
        }
        resolved.peers.sort_unstable();
        resolved.peers.dedup();

        for host in &request.with {
            resolved.with.extend(addresses_of(host)?.iter().map(|address| address.net));
        }
        request.check_families(&resolved.with).map_err(Usage)?;
        for exception in &request.except {
            resolved.except.extend(addresses_of(exception)?);
        }
        Ok(Self { target, nft, request, resolved, host_names })
    }

    fn plan(self, snapshot: &Snapshot, program: Option<Arc<Program>>, options: PlanOptions) -> Result<FaultPlan> {
        let Self { target, nft, request, mut resolved, host_names } = self;
        resolved.hit_check = options.hit_check;
        resolved.allows_no_hits = options.allows_no_hits;
        if request.kind == Kind::DeadHost {
            for login in ssh_logins::connections(snapshot)? {
                resolved.login_addresses.extend([login.local.ip(), login.remote.ip()]);
            }
        }
        let mut scope_note = None;
        if let Some(program) = &program {
            resolved.scope = Some(program.scope.clone());
            scope_note = program.check_namespace(target)?;
        }

        let nftables = Nftables(if options.dry_run { readable(&nft) } else { Some(&nft) });
        let namespace = Namespace { label: &target.label, snapshot, nftables };
        let draft = plan::plan(&request, resolved, now(), namespace)?;

        let mut plan = FaultPlan {
            host_names,
            needs_addresses: needs_addresses(target, snapshot, &draft.fault.peers)?,
            program,
            replace_by_name: request.replace_by_name,
            naming: Naming::of(request.name.as_ref(), request.replace || request.replace_by_name),
            separate: request.separate,
            ..FaultPlan::new(target.try_clone()?, draft)
        };
        // The same fault may also be active without flapping.
        if options.flap.is_some() && request.name.is_none() {
            plan.rename(format!("flap-{}", plan.fault.name).parse().map_err(Usage)?);
        }

        // These notes query container engines, so they are not part of planning.
        plan.notes.extend(forwarded::note(&plan, snapshot)?);
        plan.notes.extend(published::proxy_note(&plan, snapshot)?);
        plan.notes.splice(0..0, scope_note);
        Ok(plan)
    }
}

/// See [`FaultPlan::needs_addresses`].
fn needs_addresses(target: &NetnsTarget, snapshot: &Snapshot, peers: &[ResolvedPeer]) -> Result<bool> {
    let is_own_namespace = target.origin == NetnsSelector::Here;
    let has_outside_peer = peers.iter().any(|peer| !peer.net.addr().is_loopback());
    Ok(is_own_namespace && has_outside_peer && !routable_addresses(snapshot)?.is_empty())
}
