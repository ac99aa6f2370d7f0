//! Prepares a fault whose roles are resolved. Nodes become addresses here, because `inject` knows no cluster.

use std::sync::Arc;

use anyhow::Result;

use super::{extent, lab_route};
use crate::cluster::{Cluster, Node, resolve_peer, suggest_nodes};
use crate::error::Usage;
use crate::fault::{FaultRequest, Note, PeerSpec, ResolvedRequest};
use crate::inject::{NetnsTarget, PlanOptions, Sockets, plan_fault};
use crate::ops::nodes::context_of;
use crate::ops::prepared::{Plans, Prepared};
use crate::ops::remote;
use crate::ops::targets::Targets;

/// Resolves the peers, compiles the fault for each target and runs the safety checks. Commits no rules.
pub(crate) fn prepare_fault(
    cluster: &Arc<Cluster>,
    targets: Targets,
    request: &FaultRequest,
    options: PlanOptions,
    sockets: &mut Sockets,
) -> Result<Prepared> {
    request.check().map_err(Usage)?;
    if options.flap.is_some() {
        targets.require_local("flapping")?;
    }
    if request.scope.is_some() {
        targets.require_local("--scope")?;
    }

    let remote_nodes = if let Targets::Remote(nodes) = &targets { &nodes[..] } else { &[] };
    let mut context = context_of(cluster);
    context.notes.extend(extent::check_with(cluster, &targets, request)?);
    let mut resolved = ResolvedRequest::without_nodes(request.clone());
    context.notes.extend(extent::resolve(cluster, &mut resolved)?);
    resolved.request = substitute_nodes(cluster, resolved.request, remote_nodes)?;

    let plans = match targets {
        Targets::Remote(nodes) => Plans::Remote(remote::prepare_fault(&nodes, resolved, options.allows_no_hits)?),
        Targets::Local(targets) => {
            // A flap runs on its own thread, and two threads cannot share a netlink socket.
            let sockets = if options.flap.is_some() { &mut Sockets::default() } else { sockets };
            let resolve = |target: &NetnsTarget, peer: &PeerSpec| {
                resolve_peer(target, peer, request.kind.needs_port())
                    .map_err(|error| suggest_nodes(error, cluster.nodes()))
            };
            let approved = plan_fault(&targets, &resolved, options, sockets, &resolve)?;
            for plan in approved.plans() {
                context.notes.extend(lab_route::note(&plan.place, &plan.fault.peers)?.map(Note::gap));
            }
            Plans::Local(approved)
        }
    };
    Ok(Prepared { plans, flap: options.flap, replaces: request.replace, context })
}

/// Replaces the names of nodes and groups by their addresses.
fn substitute_nodes(cluster: &Cluster, request: FaultRequest, remote_nodes: &[Node]) -> Result<FaultRequest> {
    if request.peers_and_filters().all(|peer| peer.name().is_none()) {
        return Ok(request);
    }
    let peers = cluster.expand_peers(&request.peers)?;
    let with = cluster.expand_peers(&request.with)?;

    let mut substituted = cluster.substitute_nodes(&[&peers[..], &with, &request.except].concat(), remote_nodes)?;
    let except = substituted.split_off(peers.len() + with.len());
    let with = substituted.split_off(peers.len());
    Ok(FaultRequest { peers: substituted.into(), with, except, ..request })
}
