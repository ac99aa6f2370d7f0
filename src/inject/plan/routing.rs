//! Planning step: finds the traffic that is routed through the peers of a fault.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::Result;

use crate::fault::{Fault, Gateway, NetnsFacts, Note, Routing, has_host};
use crate::linux::netlink::route::{Neighbour, NextHop};
use crate::linux::snapshot::Snapshot;

/// How long to wait for a host that is not in the neighbour cache.
pub(super) const RESOLVE_TIMEOUT: Duration = Duration::from_millis(150);

pub(super) fn read(snapshot: &Snapshot, fault: &Fault, facts: &NetnsFacts, may_ping: bool) -> Result<Routing> {
    let may_be_router = fault.stops_machines() && !facts.here.is_empty() && (facts.ports.len() > 1 || facts.forwards);
    let is_dead_router = may_be_router && !peers_on_links(snapshot, fault)?.is_empty();
    Ok(Routing { is_dead_router, gateways: gateways(snapshot, fault, may_ping)? })
}

/// The next hops that the fault stops. With `may_ping`, one that is missing from the neighbour cache is pinged to learn
/// its MAC address.
pub(in crate::inject) fn gateways(snapshot: &Snapshot, fault: &Fault, may_ping: bool) -> Result<Vec<Gateway>> {
    if !fault.stops_machines() {
        return Ok(Vec::new());
    }
    let next_hops: Vec<_> = snapshot.next_hops()?.iter().filter(|hop| has_host(&fault.peers, hop.ip)).collect();
    if next_hops.is_empty() {
        return Ok(Vec::new());
    }

    let gateways = with_macs(&next_hops, snapshot.neighbours()?);
    let unknown: Vec<_> = gateways.iter().filter(|one| one.mac.is_none()).map(|one| one.address).collect();
    if !may_ping || unknown.is_empty() {
        return Ok(gateways);
    }
    Ok(with_macs(&next_hops, &snapshot.resolve_neighbours(&unknown, RESOLVE_TIMEOUT)?))
}

/// The peers without ports that are addresses of this host's links. An alias on a loopback or dummy device stands for
/// a service rather than the machine.
pub(super) fn peers_on_links(snapshot: &Snapshot, fault: &Fault) -> Result<Vec<IpAddr>> {
    let interfaces = snapshot.interfaces()?;
    let mut peers = Vec::new();
    for address in snapshot.addresses()? {
        let is_on_link = interfaces.iter().any(|one| one.index == address.device && !one.loopback && !one.is_dummy);
        if is_on_link && has_host(&fault.peers, address.ip()) {
            peers.push(address.ip());
        }
    }
    Ok(peers)
}

fn with_macs(next_hops: &[&NextHop], neighbours: &[Neighbour]) -> Vec<Gateway> {
    let mut gateways = Vec::new();
    for hop in next_hops {
        let neighbour = neighbours.iter().find(|neighbour| neighbour.device == hop.device && neighbour.ip == hop.ip);
        let mac = neighbour.and_then(|neighbour| neighbour.mac.as_slice().try_into().ok());
        gateways.push(Gateway { address: hop.ip, mac });
    }
    gateways
}

/// Reports affected traffic that has no address of a peer.
pub(super) fn notes(fault: &Fault, facts: &NetnsFacts) -> Vec<Note> {
    let mut notes = Vec::new();
    if facts.routing.is_dead_router && facts.joins_devices() {
        notes.push(Note::caveat("the peer is this host, so it also stops forwarding traffic"));
    }
    for Gateway { address, mac } in &facts.routing.gateways {
        notes.push(if mac.is_none() && fault.direction.from() {
            Note::gap(format!(
                "{address} is a gateway whose MAC address is unknown, so packets that it forwards to this host still \
                 arrive"
            ))
        } else {
            Note::bystander(format!("{address} is a gateway, so traffic routed through it is blocked too"))
        });
    }
    notes
}
