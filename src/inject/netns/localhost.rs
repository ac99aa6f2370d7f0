//! `localhost` has an address in each family. Clients such as curl try both, whatever the hosts file says (RFC 6761).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use anyhow::Result;

use crate::fault::ResolvedPeer;
use crate::linux::netlink::sockets::Protocol;
use crate::linux::snapshot::Snapshot;

pub(in crate::inject) const LOOPBACK: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];

/// The loopback addresses that `localhost` has although they are not among those `resolved`.
pub(in crate::inject) fn missing_localhost(
    snapshot: &Snapshot,
    resolved: &[ResolvedPeer],
) -> Result<Vec<ResolvedPeer>> {
    let Some(first) = resolved.first().filter(|first| is_localhost(first)) else { return Ok(Vec::new()) };
    let own = snapshot.ips()?;
    let mut missing = Vec::new();
    for address in LOOPBACK {
        let peer = ResolvedPeer { net: address.into(), ..first.clone() };
        if own.contains(&address) && !resolved.contains(&peer) {
            missing.push(peer);
        }
    }
    Ok(missing)
}

/// Like [`missing_localhost`], but only where a server listens on the peer's port.
pub(crate) fn served_missing_localhost(snapshot: &Snapshot, resolved: &[ResolvedPeer]) -> Result<Vec<ResolvedPeer>> {
    without_idle_localhost(snapshot, missing_localhost(snapshot, resolved)?)
}

/// Removes the addresses of `localhost` at which no server listens on the peer's port.
pub(crate) fn without_idle_localhost(snapshot: &Snapshot, mut peers: Vec<ResolvedPeer>) -> Result<Vec<ResolvedPeer>> {
    if !peers.iter().any(is_localhost) {
        return Ok(peers);
    }
    let served = snapshot.endpoints(&Protocol::ALL, |_| true)?;
    let is_served =
        |peer: &ResolvedPeer| served.iter().any(|endpoint| peer.names(endpoint.at.ip(), endpoint.at.port()));
    peers.retain(|peer| !is_localhost(peer) || is_served(peer));
    Ok(peers)
}

fn is_localhost(peer: &ResolvedPeer) -> bool {
    let top_level = peer.label.as_ref().and_then(|name| name.rsplit('.').next());
    top_level.is_some_and(|name| name.eq_ignore_ascii_case("localhost")) && LOOPBACK.contains(&peer.net.addr())
}
