//! A host's part of a fault: how a share is sent, and how the receiving session plans it.

use anyhow::{Result, bail};

use crate::cluster::resolve_peer;
use crate::error::Usage;
use crate::fault::{
    Connections, Direction, Fault, FaultRequest, Host, Kind, Lifetime, Overrides, PartitionExtent, PeerSpec,
    ResolvedPeer, ResolvedRequest,
};
use crate::inject::{Approved, NetnsTarget, PlanOptions, Sockets, block_inbound, look_up, plan_fault, plan_share};
use crate::session::protocol::Part;

/// Expresses a share as an ordinary request, which hosts with an older release also understand.
pub(super) fn share_as_request(share: &Fault, overrides: Overrides) -> FaultRequest {
    let peer = |target: &ResolvedPeer| {
        let name = target.label.clone().unwrap_or_default();
        PeerSpec { text: name.clone(), host: Host::Node { name, addresses: vec![target.net.addr()] }, ports: None }
    };
    FaultRequest {
        direction: share.direction,
        proto: share.proto,
        name: Some(share.name.clone()),
        replace: overrides.replace,
        replace_by_name: false,
        allow_lockout: overrides.allow_lockout,
        ..FaultRequest::new(share.kind, share.peers.iter().map(peer).collect())
    }
}

/// Compiles a received part and runs the safety checks.
pub(crate) fn plan_part(target: NetnsTarget, part: &Part, sockets: &mut Sockets) -> Result<Approved> {
    let Some(request) = &part.fault else {
        let overrides = Overrides { replace: true, ..Overrides::default() };
        return plan_share(&target, block_inbound(Vec::new(), Lifetime::Open), overrides, sockets);
    };
    let request =
        FaultRequest { allow_host_network: part.allow_host_network, separate: part.separate, ..request.clone() };
    if !matches!(request.lifetime, Lifetime::Lease(_)) {
        bail!(Usage("a scheduled commit needs a lease".into()));
    }
    let partition = part.partition.filter(|extent| *extent != PartitionExtent::Unknown || resembles_share(&request));
    let (Some(_), Some(name)) = (partition, request.name.clone()) else {
        let needs_port = request.kind.needs_port();
        let resolve = |target: &NetnsTarget, peer: &PeerSpec| resolve_peer(target, peer, needs_port);
        let resolved = ResolvedRequest {
            request,
            machines: part.machines.clone(),
            names_processes: false,
            left_to_others: part.left_to_others.clone(),
        };
        let options = PlanOptions { allows_no_hits: part.allows_no_hits, ..PlanOptions::default() };
        return plan_fault(&[target], &resolved, options, sockets, &resolve).map(Approved::for_controller);
    };
    let peers = request.peers.iter().map(|peer| look_up(&target.ns, peer)).collect::<Result<Vec<_>>>()?.concat();
    let share = Fault {
        name,
        partition,
        proto: request.proto,
        macs: part.macs.clone(),
        allows_no_hits: part.allows_no_hits,
        ..block_inbound(peers, request.lifetime)
    };
    let approved = plan_share(&target, share, request.overrides(), sockets)?;
    Ok(if part.separate { approved.with_agreed_name() } else { approved })
}

/// An older controller does not mark its shares.
fn resembles_share(request: &FaultRequest) -> bool {
    let is_node = |peer: &PeerSpec| matches!(peer.host, Host::Node { .. }) && peer.ports.is_none();
    let is_unrestricted = request.proto.is_every()
        && request.with.is_empty()
        && request.except.is_empty()
        && request.connections == Connections::All;
    (request.kind, request.direction) == (Kind::DeadHost, Direction::From)
        && is_unrestricted
        && request.peers.iter().all(is_node)
}
