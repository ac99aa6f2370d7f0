//! Planning step: lets the nodes on this side of a partition take over a blocked address.
//!
//! A frame from a connected node may then have that address as its source. The rules must not let a node *forward* the
//! blocked side's packets in that way, so this applies only to the addresses on the target's own links.

use std::net::IpAddr;

use anyhow::Result;
use ipnet::IpNet;

use super::routing::RESOLVE_TIMEOUT;
use crate::fault::{Fault, has_host};
use crate::linux::snapshot::Snapshot;

/// See [`NetnsFacts::movable`](crate::fault::NetnsFacts::movable).
pub(super) fn movable_addresses(snapshot: &Snapshot, share: &Fault) -> Result<Vec<IpNet>> {
    if share.macs.connected.is_empty() {
        return Ok(Vec::new());
    }
    let own = snapshot.addresses()?;
    let blocked = share.peers.iter().filter(|peer| peer.ports.is_none() && peer.is_named()).map(|peer| peer.net);
    Ok(blocked.filter(|net| own.iter().any(|address| address.net.contains(net))).collect())
}

/// A connected node that already answers for a blocked address is a proxy for ARP or NDP, and so forwards packets.
pub(super) fn exclude_proxies(snapshot: &Snapshot, share: &mut Fault) -> Result<()> {
    if share.macs.connected.is_empty() {
        return Ok(());
    }
    for neighbour in snapshot.neighbours()?.iter().filter(|neighbour| has_host(&share.peers, neighbour.ip)) {
        share.macs.connected.retain(|mac| neighbour.mac != mac);
    }
    Ok(())
}

/// Those of a share's `addresses` that this side of the partition has now. Pings the ones whose holder is unknown.
pub(crate) fn taken_over(snapshot: &Snapshot, share: &Fault, addresses: &[IpAddr]) -> Result<Vec<IpAddr>> {
    let mut taken = snapshot.ips()?;

    let mut neighbours = snapshot.neighbours()?.to_vec();
    let movable = movable_addresses(snapshot, share)?;
    let is_unknown = |address: &IpAddr| {
        movable.contains(&(*address).into()) && neighbours.iter().all(|neighbour| neighbour.ip != *address)
    };
    let unknown: Vec<_> = addresses.iter().copied().filter(is_unknown).collect();
    if !unknown.is_empty() {
        neighbours = snapshot.resolve_neighbours(&unknown, RESOLVE_TIMEOUT)?;
    }

    let on_this_side = neighbours.iter().filter(|neighbour| share.macs.is_connected(&neighbour.mac));
    taken.extend(on_this_side.map(|neighbour| neighbour.ip));
    taken.retain(|address| addresses.contains(address));
    Ok(taken)
}
