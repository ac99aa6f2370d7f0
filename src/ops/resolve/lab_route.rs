//! Notes a fault on a lab node that the target cannot reach. Such a fault affects none of the lab's traffic.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use anyhow::Result;

use crate::fault::{ResolvedPeer, in_place, joined};
use crate::inject::NetnsTarget;
use crate::lab;
use crate::linux::netlink::route::Way;
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;

/// Documentation addresses, to which only a default route leads. No packet is sent to them.
const ELSEWHERE_V4: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 1);
const ELSEWHERE_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1);

pub(super) fn note(target: &NetnsTarget, peers: &[ResolvedPeer]) -> Result<Option<String>> {
    let mut unreachable = Vec::new();
    for label in peers.iter().filter_map(|peer| peer.label.as_deref()).collect::<BTreeSet<_>>() {
        let Ok(Some(node)) = lab::find(None, label) else { continue };
        // A host outside the lab can have the same name.
        let is_peer = peers.iter().any(|peer| node.addresses.contains(&peer.net.addr()));
        if is_peer && lacks_lab_route(&target.ns, &node)? {
            unreachable.push((label, node.lab));
        }
    }
    let Some((_, lab)) = unreachable.first() else { return Ok(None) };
    let names = joined(unreachable.iter().map(|(label, _)| *label), ", ");
    Ok(Some(format!(
        "there is no route to {names} {}, so the fault does not affect the lab; inject it there, e.g. with --node \
         {lab}/agent",
        in_place(&target.label)
    )))
}

/// Whether `ns` is outside the node's lab, and has no route to the node.
pub(crate) fn lacks_lab_route(ns: &NetNs, node: &lab::Node) -> Result<bool> {
    if is_in_lab(ns, &node.lab)? {
        return Ok(false);
    }
    let snapshot = Snapshot::of(ns);
    for address in &node.addresses {
        if has_own_route(&snapshot, *address)? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn is_in_lab(ns: &NetNs, lab: &str) -> Result<bool> {
    let id = ns.id()?;
    Ok(lab::nodes(lab).iter().any(|node| node.namespace().and_then(|ns| ns.id()).is_ok_and(|other| other == id)))
}

/// A lab has no link to the outside, so a default route does not lead there.
fn has_own_route(snapshot: &Snapshot, address: IpAddr) -> Result<bool> {
    let elsewhere = if address.is_ipv4() { ELSEWHERE_V4.into() } else { ELSEWHERE_V6.into() };
    let Some(route) = snapshot.route_to(address)? else { return Ok(false) };
    Ok(route.way == Way::Here || Some(route) != snapshot.route_to(elsewhere)?)
}
