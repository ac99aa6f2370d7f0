//! Planning step: lets the nodes on this side of a partition take over a blocked address.
//!
//! A frame from a connected node may then have that address as its source. The rules must not let a node *forward* the
//! blocked side's packets in that way, so this applies only to the addresses on the target's own links.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::Result;
use ipnet::IpNet;

use super::routing::RESOLVE_TIMEOUT;
use crate::fault::partition::shares::is_routable;
use crate::fault::{Fault, NetnsFacts, Note, has_host, short_list};
use crate::linux::snapshot::Snapshot;

/// The start of VRRP's virtual MAC addresses for IPv4 and IPv6 (RFC 5798, 7.3).
const VIRTUAL_MAC_PREFIXES: [[u8; 5]; 2] = [[0, 0, 0x5e, 0, 1], [0, 0, 0x5e, 0, 2]];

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

/// Warns if a blocked node has a MAC address that moves together with its virtual IP address.
pub(super) fn virtual_mac_note(share: &Fault) -> Option<Note> {
    if !share.macs.blocked.iter().any(|mac| VIRTUAL_MAC_PREFIXES.iter().any(|prefix| mac.starts_with(prefix))) {
        return None;
    }
    Some(Note::gap(
        "a virtual address with VRRP's virtual MAC address stays blocked on the side that takes it over; turn off \
         keepalived's use_vmac",
    ))
}

/// Warns if one of the dead `nodes` is another host with several addresses on one link. One of them may be virtual.
pub(super) fn stays_blocked_note(
    snapshot: &Snapshot,
    nodes: &BTreeSet<String>,
    fault: &Fault,
    facts: &NetnsFacts,
) -> Result<Option<Note>> {
    for node in nodes {
        let of_node = fault.peers.iter().filter(|peer| peer.label.as_ref() == Some(node));
        let elsewhere: Vec<_> = of_node.map(|peer| peer.net).filter(|net| !facts.here.contains(net)).collect();
        for link in snapshot.addresses()?.iter().filter(|own| is_routable(&own.ip())) {
            let on_link: Vec<_> = elsewhere.iter().map(IpNet::addr).filter(|ip| link.net.contains(ip)).collect();
            if on_link.len() > 1 {
                return Ok(Some(Note::difference(format!(
                    "the addresses {} stay blocked even if another host takes one over; to allow that, inject the \
                     fault only on {node}",
                    short_list(on_link)
                ))));
            }
        }
    }
    Ok(None)
}

/// Those of a share's `addresses` that this side of the partition has now. Pings the ones whose owner is unknown.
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
