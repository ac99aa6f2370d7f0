//! Planning step: a server that listens on IPv4 and IPv6 stays reachable in the family that a fault omits.
//!
//! On loopback the fault covers both, because clients of `localhost` try both. Elsewhere, the other address is a gap.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use anyhow::Result;

use super::missed::{self, OtherAddresses};
use crate::fault::partition::shares::is_routable;
use crate::fault::{Fault, Kind, NetnsFacts, Note, Proto, ResolvedPeer, has_endpoint, is_single, short_list};
use crate::inject::netns::localhost::LOOPBACK;
use crate::inject::netns::processes::{are_one_server, implied};
use crate::inject::netns::target::routable_addresses;
use crate::linux::netlink::sockets::{Protocol, Served};
use crate::linux::snapshot::{Snapshot, WantedPeer};

/// Maximum number of peers that are checked for a second address.
const MAX_CHECKED: usize = 64;

/// Adds the other loopback address of each server whose port is a peer at 127.0.0.1 or `::1`.
pub(super) fn include_other_loopback(snapshot: &Snapshot, fault: &mut Fault) -> Result<()> {
    let named: Vec<_> = fault.peers.iter().filter(|peer| is_loopback_port(peer)).cloned().collect();
    // `unreachable` spares all traffic within a host.
    if named.is_empty() || matches!(fault.kind, Kind::Unreachable(_)) {
        return Ok(());
    }
    let has_peers_port = |listener: &Served| named.iter().any(|peer| peer.includes_port(listener.at.port()));
    let mut served = snapshot.endpoints(&protocols(fault.proto), has_peers_port)?;
    served.retain(|one| LOOPBACK.contains(&one.at.ip()) && fault.includes(one.at));

    for failed in served.iter().filter(|one| has_endpoint(&named, one.at)) {
        for other in served.iter().filter(|other| other.at.port() == failed.at.port()) {
            if !has_endpoint(&fault.peers, other.at) && are_one_server(snapshot, failed, other) {
                fault.peers.push(implied(other.at));
            }
        }
    }
    Ok(())
}

fn is_loopback_port(peer: &ResolvedPeer) -> bool {
    peer.ports.is_some() && is_single(&peer.net) && LOOPBACK.contains(&peer.net.addr())
}

/// Reports if a peer's port also listens in the other IP family, where the fault does not affect it. This finds the
/// servers in the namespace and behind its veth devices.
pub(super) fn find_open(snapshot: &Snapshot, fault: &Fault, facts: &NetnsFacts) -> Result<OtherAddresses> {
    let peers = fault.peers.iter().filter(|peer| is_checked(fault, peer)).take(MAX_CHECKED);
    let (local, remote): (Vec<_>, Vec<_>) = peers.partition(|peer| facts.here.contains(&peer.net));

    let mut found = OtherAddresses::default();
    let mut open = open_in_other_family(snapshot, fault, &local)?;
    if !open.is_empty() {
        found.missed = missed::of_failed_servers(snapshot, fault, |at| open.contains(&at))?;
    }
    if !remote.is_empty() && is_dual_stack(snapshot)? {
        let wanted = remote.iter().map(|peer| WantedPeer::by_address(peer.net)).collect();
        for located in snapshot.locate(wanted)? {
            let open_there = open_in_other_family(&located.snapshot, fault, &remote).unwrap_or_default();
            let missed = missed::of_failed_servers(&located.snapshot, fault, |at| open_there.contains(&at));
            found.missed.extend(missed.unwrap_or_default());
            open.extend(open_there);
        }
    }

    if !open.is_empty() {
        found.notes.push(Note::gap(format!(
            "a server also listens on {}, which the fault does not affect; add that address as a peer",
            short_list(&open)
        )));
    }
    Ok(found)
}

fn is_checked(fault: &Fault, peer: &ResolvedPeer) -> bool {
    // `machine` has a note for the other addresses of a whole host.
    let is_machine = fault.stops_machines() && peer.ports.is_none() && !peer.net.addr().is_loopback();
    peer.is_named() && is_single(&peer.net) && !is_machine
}

fn is_dual_stack(snapshot: &Snapshot) -> Result<bool> {
    let own = routable_addresses(snapshot)?;
    Ok(own.iter().any(IpAddr::is_ipv4) && own.iter().any(IpAddr::is_ipv6))
}

/// The endpoints that the fault misses, and that have the port of a listening peer in the other family.
fn open_in_other_family(snapshot: &Snapshot, fault: &Fault, peers: &[&ResolvedPeer]) -> Result<BTreeSet<SocketAddr>> {
    if peers.is_empty() {
        return Ok(BTreeSet::new());
    }
    let has_peers_port = |listener: &Served| peers.iter().any(|peer| peer.includes_port(listener.at.port()));
    let endpoints = snapshot.endpoints(&protocols(fault.proto), has_peers_port)?;
    let mut served: Vec<_> = endpoints.iter().map(|endpoint| endpoint.at).collect();
    // 127.0.1.1 is only another name for 127.0.0.1.
    served.retain(|at| LOOPBACK.contains(&at.ip()) || is_routable(&at.ip()));

    let named = served.iter().filter(|at| peers.iter().any(|peer| peer.names(at.ip(), at.port())));
    let counterparts: BTreeSet<_> = named.map(|at| Class { is_ipv4: !at.is_ipv4(), ..Class::of(at) }).collect();
    let is_missed = |at: &SocketAddr| !has_endpoint(&fault.peers, *at) && !fault.excepts(*at);
    Ok(served.into_iter().filter(|at| counterparts.contains(&Class::of(at)) && is_missed(at)).collect())
}

fn protocols(affected: Proto) -> Vec<Protocol> {
    match affected {
        _ if affected.is_every() => Protocol::ALL.into(),
        Proto::Tcp => vec![Protocol::Tcp],
        Proto::Udp => vec![Protocol::Udp],
        _ => Vec::new(),
    }
}

/// Endpoints that serve the same clients.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Class {
    port: u16,
    is_loopback: bool,
    is_ipv4: bool,
}

impl Class {
    fn of(at: &SocketAddr) -> Self {
        Self { port: at.port(), is_loopback: at.ip().is_loopback(), is_ipv4: at.is_ipv4() }
    }
}
