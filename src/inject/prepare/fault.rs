//! Plans a fault request for namespaces of this host.

use std::sync::Arc;

use anyhow::Result;
use ipnet::IpNet;

use super::{forwarded, itself, published};
use crate::error::Usage;
use crate::fault::{FaultRequest, FlapSchedule, Host, PeerSpec, ResolvedPeer};
use crate::inject::companion;
use crate::inject::fault_plan::FaultPlans;
use crate::inject::netns::families;
use crate::inject::netns::sockets::Sockets;
use crate::inject::netns::target::NetnsTarget;
use crate::inject::plan::{bad_link, plan};
use crate::inject::preflight::{Approved, preflight};
use crate::inject::read::survey::readable;
use crate::inject::scope::Program;
use crate::linux::netlink::nft::Nft;

type ResolvePeer<'a> = &'a dyn Fn(&NetnsTarget, &PeerSpec) -> Result<Vec<ResolvedPeer>>;

/// How a plan will be used.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PlanOptions {
    /// The plan is only shown, so it must also work without privileges.
    pub(crate) dry_run: bool,
    pub(crate) flap: Option<FlapSchedule>,
}

/// Validates the request, compiles it for each namespace and runs the safety checks. Commits no rules.
pub(crate) fn plan_fault(
    targets: Vec<NetnsTarget>,
    request: &FaultRequest,
    options: PlanOptions,
    sockets: &mut Sockets,
    resolve_peer: ResolvePeer,
) -> Result<Approved> {
    request.check().map_err(Usage)?;
    let (mut plans, is_about_target) = (FaultPlans::new(), request.is_about_target());
    let open = if options.dry_run { Program::find } else { Program::prepare };
    let program = request.scope.as_ref().map(open).transpose()?.map(Arc::new);
    let resolve = |target| resolve(target, request, sockets, resolve_peer);
    let resolved = targets.iter().map(resolve).collect::<Result<Vec<_>>>()?;
    let divided = bad_link::divide(request, &targets, &resolved.iter().map(|one| &one.peers[..]).collect::<Vec<_>>())?;
    for ((target, resolved), left_to_others) in targets.into_iter().zip(resolved).zip(divided) {
        let Resolved { request, nft, peers, with, except, host_names } = resolved;
        let request = &FaultRequest { left_to_others, ..request };
        let kernel = if options.dry_run { readable(&nft) } else { Some(&*nft) };
        let mut plan = plan(target, request, peers, with, except, program.clone(), kernel)?;
        plan.host_names = host_names;
        plan.notes.extend(forwarded::note(&plan)?.into_iter().chain(published::proxy_note(&plan)?));
        // The same fault may also be active without flapping.
        if options.flap.is_some() && request.name.is_none() {
            plan.rename(format!("flap-{}", plan.fault.name).parse().map_err(Usage)?);
        }
        // Default names depend on the peers, which here differ between the targets.
        if let Some((first, _)) = plans.first().filter(|_| is_about_target) {
            plan.rename(first.fault.name.clone());
        }
        if !options.dry_run {
            plan.start_line()?;
        }
        plans.push((plan, nft));
    }
    companion::attach(&mut plans, sockets)?;
    preflight(plans, request.overrides())
}

/// A request as one target sees it.
struct Resolved {
    request: FaultRequest,
    nft: Arc<Nft>,
    peers: Vec<ResolvedPeer>,
    with: Vec<IpNet>,
    except: Vec<ResolvedPeer>,
    /// The addresses of each host name among the peers.
    host_names: Vec<Vec<ResolvedPeer>>,
}

fn resolve(
    target: &NetnsTarget,
    request: &FaultRequest,
    sockets: &mut Sockets,
    resolve_peer: ResolvePeer,
) -> Result<Resolved> {
    let (request, nft) = (itself::substitute(target, request)?, sockets.open(target)?);
    let addresses_of = |peer: &PeerSpec| -> Result<_> {
        let mut resolved = resolve_peer(target, peer)?;
        resolved.extend(families::missing_localhost(&target.ns, &resolved)?);
        Ok(resolved)
    };
    let (mut peers, mut host_names) = (Vec::with_capacity(request.peers.len()), Vec::new());
    for peer in request.peers.iter() {
        let resolved = addresses_of(peer)?;
        host_names.extend(matches!(peer.host, Host::Name(_)).then(|| resolved.clone()));
        peers.extend(resolved);
    }
    peers.sort_unstable();
    peers.dedup();
    let resolve_all = |specs: &[PeerSpec]| specs.iter().map(addresses_of).collect::<Result<Vec<_>>>();
    let with: Vec<_> = resolve_all(&request.with)?.concat().iter().map(|host| host.net).collect();
    request.check_families(&with).map_err(Usage)?;
    let except = resolve_all(&request.except)?.concat();
    Ok(Resolved { request, nft, peers, with, except, host_names })
}
