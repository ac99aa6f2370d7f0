//! A server that listens on IPv4 and IPv6 stays reachable in the family that a fault omits.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use anyhow::Result;

use super::processes::listening_at;
use super::target::routable_addresses;
use super::transit::linked;
use crate::fault::partition::shares::is_routable;
use crate::fault::{Fault, NetnsFacts, Proto, ResolvedPeer, is_single, short_list};
use crate::linux::net::veth::Links;
use crate::linux::netlink::route;
use crate::linux::netns::NetNs;

pub(in crate::inject) const LOOPBACK: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];
/// Maximum number of peers that are checked for a second address.
const MAX_CHECKED: usize = 64;

/// The loopback addresses that `localhost` has although they are not among those `resolved`. Clients such as curl try
/// both, whatever the hosts file says (RFC 6761).
pub(in crate::inject) fn missing_localhost(ns: &NetNs, resolved: &[ResolvedPeer]) -> Result<Vec<ResolvedPeer>> {
    let Some(first) = resolved.first().filter(|first| is_localhost(first)) else { return Ok(Vec::new()) };
    let own = route::addresses(ns)?;
    let exists = |address: &IpAddr| own.iter().any(|(_, net)| net.addr() == *address);
    let all = LOOPBACK.into_iter().filter(exists).map(|address| ResolvedPeer { net: address.into(), ..first.clone() });
    Ok(all.filter(|one| !resolved.contains(one)).collect())
}

/// Like [`missing_localhost`], but only where a server listens on the peer's port.
pub(crate) fn served_missing_localhost(ns: &NetNs, resolved: &[ResolvedPeer]) -> Result<Vec<ResolvedPeer>> {
    without_idle_localhost(ns, missing_localhost(ns, resolved)?)
}

/// Removes the addresses of `localhost` at which no server listens on the peer's port.
pub(crate) fn without_idle_localhost(ns: &NetNs, mut peers: Vec<ResolvedPeer>) -> Result<Vec<ResolvedPeer>> {
    let served = if peers.iter().any(is_localhost) { listening_at(ns, |_| true)? } else { Vec::new() };
    peers.retain(|peer| !is_localhost(peer) || served.iter().any(|(_, at)| peer.names(at.ip(), at.port())));
    Ok(peers)
}

fn is_localhost(peer: &ResolvedPeer) -> bool {
    let top_level = peer.label.as_ref().and_then(|name| name.rsplit('.').next());
    top_level.is_some_and(|name| name.eq_ignore_ascii_case("localhost")) && LOOPBACK.contains(&peer.net.addr())
}

/// A note if a peer's port also listens in the other IP family, where the fault does not affect it. This finds the
/// servers in `ns` and behind its veth devices.
pub(in crate::inject) fn note(ns: &NetNs, fault: &Fault, facts: &NetnsFacts) -> Result<Option<String>> {
    // `machine` has a note for the other addresses of a whole host.
    let has_own_note = |peer: &ResolvedPeer| fault.stops_machines() && peer.ports.is_none() && !is_loopback(peer);
    let peers = fault.peers.iter().filter(|peer| peer.is_named() && is_single(&peer.net) && !has_own_note(peer));
    let (local, remote): (Vec<_>, Vec<_>) = peers.take(MAX_CHECKED).partition(|peer| facts.here.contains(&peer.net));
    let mut open = open_in_other_family(ns, fault, &local)?;
    if !remote.is_empty()
        && is_dual_stack(ns)?
        && let Some(links) = Links::find(ns, true)?
    {
        open.extend(linked(&links)?.flat_map(|other| open_in_other_family(&other.ns, fault, &remote)).flatten());
    }
    let listed = short_list(&open);
    Ok((!open.is_empty()).then(|| {
        format!("a server also listens on {listed}, which the fault does not affect; add that address as a peer")
    }))
}

fn is_dual_stack(ns: &NetNs) -> Result<bool> {
    let own = routable_addresses(ns)?;
    Ok(own.iter().any(IpAddr::is_ipv4) && own.iter().any(IpAddr::is_ipv6))
}

/// The endpoints of `ns` that the fault misses, and that have the port of a listening peer in the other family.
fn open_in_other_family(ns: &NetNs, fault: &Fault, peers: &[&ResolvedPeer]) -> Result<BTreeSet<SocketAddr>> {
    if peers.is_empty() {
        return Ok(BTreeSet::new());
    }
    let is_affected = |proto: Proto| fault.proto.is_every() || fault.proto == proto;
    let served = listening_at(ns, |_| true)?.into_iter().filter(|(proto, _)| is_affected(*proto)).map(|(_, at)| at);
    // 127.0.1.1 is only another name for 127.0.0.1.
    let is_in_use = |ip: IpAddr| LOOPBACK.contains(&ip) || is_routable(&ip);
    let served: Vec<_> = served.filter(|at| is_in_use(at.ip())).collect();
    let kind = |at: &SocketAddr, is_ipv4: bool| (at.port(), at.ip().is_loopback(), is_ipv4);
    let named = served.iter().filter(|at| peers.iter().any(|peer| peer.names(at.ip(), at.port())));
    let wanted: BTreeSet<_> = named.map(|at| kind(at, !at.is_ipv4())).collect();
    let is_missed = |at: &SocketAddr| !fault.peers.iter().any(|peer| peer.names(at.ip(), at.port()));
    Ok(served.into_iter().filter(|at| wanted.contains(&kind(at, at.is_ipv4())) && is_missed(at)).collect())
}

fn is_loopback(peer: &ResolvedPeer) -> bool {
    peer.net.addr().is_loopback()
}
