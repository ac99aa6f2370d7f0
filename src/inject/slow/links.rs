//! Chooses the devices at which a slow fault diverts packets.

use std::collections::HashSet;

use anyhow::{Result, ensure};
use ipnet::IpNet;

use crate::fault::{DelayLine, Fault, Link, LinkKind, NetnsFacts};
use crate::inject::read::facts::{device, nft_can_name};
use crate::linux::netlink::route::Interface;
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;

/// Plans a line for the fault's peers, without its TAP device.
pub(in crate::inject) fn read(snapshot: &Snapshot, fault: &Fault, facts: &NetnsFacts) -> Result<DelayLine> {
    let has_peer = |net: &IpNet| {
        fault.peers.iter().any(|peer| peer.net.contains(net) || net.contains(&peer.net))
            || fault.opened_connections.iter().any(|(own, _)| net.contains(&own.ip()))
    };
    let local: Vec<_> = facts.addresses.iter().copied().filter(has_peer).collect();
    let links = links(snapshot.interfaces()?);
    ensure!(links.len() <= DelayLine::MAX_LINKS, "slow supports at most {} devices", DelayLine::MAX_LINKS);
    Ok(DelayLine { links, local, ..DelayLine::default() })
}

/// The names of the devices that were added after the line was planned. Their traffic is not slowed.
pub(in crate::inject) fn late_devices(ns: &NetNs, line: &DelayLine) -> Result<Vec<String>> {
    let is_late = |link: &Link| link.kind != LinkKind::Loopback && !line.links.contains(link);
    Ok(links(Snapshot::of(ns).interfaces()?).into_iter().filter(is_late).map(|link| link.device.name).collect())
}

/// A packet must cross only one of the devices on its way in or out. That is a port rather than its bridge or VRF,
/// and a bond rather than its members.
fn links(interfaces: &[Interface]) -> Vec<Link> {
    let is_bonded = |interface: &Interface| interface.sends_for_master && !interface.master_is_bridge;
    let masters: HashSet<_> = interfaces.iter().filter(|one| !is_bonded(one)).filter_map(|one| one.master).collect();
    let is_link = |one: &&Interface| {
        let is_tap = DelayLine::number_in(&one.name).is_some();
        !is_tap && !is_bonded(one) && !masters.contains(&one.index) && nft_can_name(&one.name)
    };
    let kind = |interface: &Interface| match interface {
        Interface { loopback: true, .. } => LinkKind::Loopback,
        Interface { master_is_bridge: true, .. } => LinkKind::BridgePort,
        Interface { ethernet: true, .. } => LinkKind::Ethernet,
        Interface { .. } => LinkKind::Ip,
    };
    interfaces.iter().filter(is_link).map(|one| Link { device: device(one), kind: kind(one) }).collect()
}
