//! Takes a fault request to approved plans for namespaces of this host. Commits no rules.

use std::sync::Arc;

use anyhow::Result;

use super::{forwarded, itself, published};
use crate::error::Usage;
use crate::fault::{FaultRequest, Feature, FlapSchedule, Host, Kind, PeerSpec, ResolvedPeer};
use crate::inject::companion::Companions;
use crate::inject::fault_plan::{FaultPlan, FaultPlans, Naming, now};
use crate::inject::netns::kernel;
use crate::inject::netns::localhost::missing_localhost;
use crate::inject::netns::sockets::Sockets;
use crate::inject::netns::target::{NetnsSelector, NetnsTarget, routable_addresses};
use crate::inject::plan::{self, Draft, Namespace, Resolved, bad_link};
use crate::inject::preflight::{Approved, preflight};
use crate::inject::read::nftables::Nftables;
use crate::inject::read::survey::readable;
use crate::inject::scope::{MovedServers, Program};
use crate::linux::netlink::nft::Nft;
use crate::linux::snapshot::Snapshot;

type ResolvePeer<'a> = &'a dyn Fn(&NetnsTarget, &PeerSpec) -> Result<Vec<ResolvedPeer>>;

/// How a plan will be used.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PlanOptions {
    /// The plan is only shown, so it must also work without privileges.
    pub(crate) dry_run: bool,
    pub(crate) flap: Option<FlapSchedule>,
}

/// Validates the request, plans it for each namespace and runs the safety checks.
pub(crate) fn plan_fault(
    targets: &[NetnsTarget],
    request: &FaultRequest,
    options: PlanOptions,
    sockets: &mut Sockets,
    resolve_peer: ResolvePeer,
) -> Result<Approved> {
    request.check().map_err(Usage)?;
    let program = open_program(request, options)?;

    let mut parts = Vec::new();
    for target in targets {
        parts.push(Part::resolve(target, request, sockets, resolve_peer)?);
    }
    divide_traffic(request, &mut parts)?;

    let mut plans = FaultPlans::new();
    let mut companions = Companions::default();
    for part in parts {
        // Name lookups and earlier targets take time, so this is not the snapshot that resolved the peers.
        let snapshot = Snapshot::of(&part.target.ns);
        let nft = Arc::clone(&part.nft);
        let mut plan = part.plan(&snapshot, program.clone(), options)?;
        if let Some((first, _)) = plans.first()
            && request.is_about_target()
        {
            // Default names depend on the peers, which here differ between the targets.
            plan.rename(first.fault.name.clone());
        }
        if !options.dry_run {
            plan.start_line()?;
        }
        companions.attach(&mut plan, &snapshot, &nft, sockets)?;
        plans.push((plan, nft));
    }

    preflight(plans, request.overrides())
}

/// The program of a scoped fault. Unless this is a dry run, it gets its own cgroup.
fn open_program(request: &FaultRequest, options: PlanOptions) -> Result<Option<Arc<Program>>> {
    let Some(scope) = &request.scope else { return Ok(None) };
    let program = if options.dry_run { Program::find(scope)? } else { Program::prepare(scope)? };
    Ok(Some(Arc::new(program)))
}

/// A packet between two targets must be delayed or lost only once.
fn divide_traffic(request: &FaultRequest, parts: &mut [Part]) -> Result<()> {
    let snapshots: Vec<_> = parts.iter().map(|part| Snapshot::of(&part.target.ns)).collect();
    let peers: Vec<_> = parts.iter().map(|part| part.resolved.peers.as_slice()).collect();
    let divided = bad_link::divide(request, snapshots, &peers)?;
    for (part, left_to_others) in parts.iter_mut().zip(divided) {
        part.request.left_to_others = left_to_others;
    }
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
        request: &FaultRequest,
        sockets: &mut Sockets,
        resolve_peer: ResolvePeer,
    ) -> Result<Self> {
        let snapshot = Snapshot::of(&target.ns);
        let mut request = itself::substitute(target, &snapshot, request)?;
        let nft = sockets.open(target)?;
        let addresses_of = |peer: &PeerSpec| -> Result<_> {
            let mut addresses = resolve_peer(target, peer)?;
            addresses.extend(missing_localhost(&snapshot, &addresses)?);
            Ok(addresses)
        };

        let mut resolved = Resolved { peers: Vec::with_capacity(request.peers.len()), ..Resolved::default() };
        let mut host_names = Vec::new();
        for peer in request.peers.iter() {
            let addresses = addresses_of(peer)?;
            if let Host::Name(_) = peer.host {
                host_names.push(addresses.clone());
            }
            // etcd members that are not whole hosts resolve to their ports.
            if let Host::Etcd { .. } = peer.host {
                request.names_processes |= addresses.iter().any(|address| address.ports.is_some());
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
        let mut scope_notes = Vec::new();
        if let Some(program) = &program {
            resolved.scope = Some(program.scope.clone());
            resolved.program = program.sockets_in_rules();
            scope_notes.clone_from(&program.notes);
            scope_notes.extend(program.check_namespace(target)?);
        }

        let nftables = Nftables(if options.dry_run { readable(&nft) } else { Some(&nft) });
        let namespace = Namespace { label: &target.label, snapshot, nftables };
        let (draft, moved_servers) = plan_with_cgroups(&request, resolved, namespace, options)?;

        let mut plan = FaultPlan {
            host_names,
            needs_addresses: needs_addresses(target, snapshot, &draft.fault.peers)?,
            program,
            moved_servers: moved_servers.map(Arc::new),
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
        plan.notes.splice(0..0, scope_notes);
        Ok(plan)
    }
}

/// Plans the fault. If that finds local processes that share their cgroup, moves them to their own and plans again.
fn plan_with_cgroups(
    request: &FaultRequest,
    mut resolved: Resolved,
    namespace: Namespace,
    options: PlanOptions,
) -> Result<(Draft, Option<MovedServers>)> {
    // The rules of a slow fault cannot see a socket's cgroup.
    if !request.is_about_processes() || matches!(request.kind, Kind::Slow(_)) {
        return Ok((plan::plan(request, resolved, now(), namespace)?, None));
    }
    let guessed = plan::plan(request, resolved.clone(), now(), namespace)?;
    if !guessed.processes.lack_own_cgroup() {
        return Ok((guessed, None));
    }
    if !kernel::offers(namespace.snapshot, Feature::Cgroup) {
        log::debug!("cannot match the peer's process by a cgroup: that needs {}", Feature::Cgroup.requirement());
        return Ok((guessed, None));
    }

    let mut moved = match MovedServers::move_to_own_cgroups(&guessed.processes.pids, options.dry_run) {
        Ok(moved) => moved,
        Err(error) => {
            log::debug!("cannot give the peer's process its own cgroup: {error:#}");
            return Ok((guessed, None));
        }
    };

    if !options.dry_run {
        moved.tag_sockets();
    }

    // Every socket that this snapshot lacks is newer than the cgroups.
    let snapshot = Snapshot::of(namespace.snapshot.ns()?);
    resolved.moved_servers = Some(moved.sockets_in_rules());
    let mut draft = plan::plan(request, resolved, now(), Namespace { snapshot: &snapshot, ..namespace })?;
    draft.notes.extend(moved.notes());
    Ok((draft, Some(moved)))
}

/// See [`FaultPlan::needs_addresses`].
fn needs_addresses(target: &NetnsTarget, snapshot: &Snapshot, peers: &[ResolvedPeer]) -> Result<bool> {
    let is_own_namespace = target.origin == NetnsSelector::Here;
    let has_outside_peer = peers.iter().any(|peer| !peer.net.addr().is_loopback());
    Ok(is_own_namespace && has_outside_peer && !routable_addresses(snapshot)?.is_empty())
}
