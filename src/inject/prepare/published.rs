//! Finds the addresses and ports of the host that lead to containers.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use anyhow::Result;

use crate::fault::partition::shares::{NodeFacts, is_routable};
use crate::fault::{Fault, Note, ResolvedPeer, has_endpoint, short_list};
use crate::inject::companion;
use crate::inject::fault_plan::FaultPlan;
use crate::inject::netns::containers;
use crate::inject::netns::target::{NetnsSelector, NetnsTarget, routable_addresses};
use crate::linux::container::{Details, Proxy, PublishedPort, proxied_ports};
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;

/// Fills in [`NodeFacts::published`]. Returns warnings about the containers whose ports are unknown.
pub(super) fn read_ports(nodes: &mut [NodeFacts], targets: &[Option<&NetnsTarget>]) -> Result<Vec<Note>> {
    let containers = containers::in_targets(targets.iter().flatten().copied())?;
    let mut warnings = Vec::new();
    let mut ports = Vec::new();
    let mut publishers = Vec::new();
    for (node, target) in nodes.iter_mut().zip(targets) {
        let Some(target) = target else { continue };
        let found = containers.get(&target.ns.id()?);
        if found.is_none() && matches!(target.origin, NetnsSelector::Container(_)) {
            warnings.push(Note::gap(format!(
                "cannot list the published ports of {}, so they may stay reachable",
                target.origin
            )));
        }
        let own: Vec<_> = found.into_iter().flatten().flat_map(Details::published_ports).collect();
        if !own.is_empty() {
            publishers.push(&target.ns);
            ports.push((node, own));
        }
    }
    if ports.is_empty() {
        return Ok(warnings);
    }
    // A rootless engine has a namespace of its own between the host and its containers.
    let mut host = BTreeSet::from_iter(routable_addresses(&Snapshot::of(&NetNs::current()?))?);
    host.extend(companion::upstream_addresses(&publishers)?);
    let mut aliases: BTreeSet<_> = containers.values().flatten().flat_map(Details::host_aliases).collect();
    aliases.retain(|alias| !host.contains(alias));
    for (node, own) in ports {
        node.published = own.iter().flat_map(|port| endpoints(port, &host, &aliases)).collect();
    }
    Ok(warnings)
}

/// The remote protocol cannot describe published ports, so a partition that uses it leaves those of these targets open.
pub(crate) fn unblocked_ports_note<'a>(targets: impl IntoIterator<Item = &'a NetnsTarget>) -> Result<Option<Note>> {
    let containers = containers::in_targets(targets)?;
    let publishers = containers.values().flatten().filter(|container| !container.published_ports().is_empty());
    let names = Vec::from_iter(publishers.map(Details::name).collect::<BTreeSet<_>>()).join(", ");
    if names.is_empty() {
        return Ok(None);
    }
    Ok(Some(Note::gap(format!(
        "a partition with remote nodes does not block the published ports of {names}; if NODE connects to one at \
             HOST:PORT, also run `playdead dead-host HOST:PORT --node NODE`"
    ))))
}

/// Warns if a container's traffic can bypass the fault through docker-proxy, where the rules see the host's address.
pub(super) fn proxy_note(FaultPlan { place, fault, .. }: &FaultPlan, snapshot: &Snapshot) -> Result<Option<Note>> {
    let is_container = matches!(place.origin, NetnsSelector::Container(_) | NetnsSelector::Pid(_));
    let proxies = if is_container { proxied_ports() } else { Vec::new() };
    if proxies.is_empty() {
        return Ok(None);
    }
    let own = routable_addresses(snapshot)?;
    let gateways: Vec<_> = snapshot.next_hops()?.iter().map(|hop| hop.ip).collect();
    Ok(published_peer_note(fault, &proxies, &own, &gateways).or_else(|| with_note(fault, &proxies, &own, &gateways)))
}

fn is_peer(fault: &Fault, at: SocketAddr) -> bool {
    has_endpoint(&fault.peers, at) && !fault.excepts(at)
}

/// For a fault in a client, which has the addresses `own`.
fn published_peer_note(fault: &Fault, proxies: &[Proxy], own: &[IpAddr], gateways: &[IpAddr]) -> Option<Note> {
    let dialed = |Proxy { host, .. }: &Proxy| {
        let gateway = gateways.iter().copied().find(|address| address.is_ipv4() == host.is_ipv4());
        let address = if host.ip().is_unspecified() { gateway? } else { host.ip() };
        Some(SocketAddr::new(address, host.port())).filter(|at| is_routable(&at.ip()) && !is_peer(fault, *at))
    };
    let to_peers = proxies.iter().filter(|one| is_peer(fault, one.container) && !own.contains(&one.container.ip()));
    let open = short_list(to_peers.filter_map(dialed).collect::<BTreeSet<_>>());
    if open.is_empty() {
        return None;
    }
    Some(Note::gap(format!(
        "the peer is also published on the host, for example at {open}; add each such address that the client \
             connects to as a peer"
    )))
}

/// For a fault in the peer, which has the addresses `own`.
fn with_note(fault: &Fault, proxies: &[Proxy], own: &[IpAddr], gateways: &[IpAddr]) -> Option<Note> {
    let is_in_with = |address: &IpAddr| fault.with.iter().any(|with| with.contains(address));
    let is_own_peer = own.iter().any(|address| fault.peers.iter().any(|peer| peer.net.contains(address)));
    if fault.with.is_empty() || !is_own_peer || gateways.iter().any(is_in_with) {
        return None;
    }
    let bypasses = proxies.iter().filter(|one| is_peer(fault, one.container) || is_in_with(&one.container.ip()));
    let ports = short_list(bypasses.map(|one| one.host.port()).collect::<BTreeSet<_>>());
    if ports.is_empty() {
        return None;
    }
    Some(Note::gap(format!(
        "--with does not match connections through the published ports {ports}; `playdead partition` cuts them"
    )))
}

/// `aliases` are addresses that the network stack of a rootless engine translates to one of the host's.
fn endpoints(port: &PublishedPort, host: &BTreeSet<IpAddr>, aliases: &BTreeSet<IpAddr>) -> Vec<ResolvedPeer> {
    let bound = port.address.map_or_else(|| host.clone(), |address| [address].into());
    let addresses = bound.union(aliases).copied().filter(is_routable);
    addresses.map(|address| ResolvedPeer::published(address, port.host_port)).collect()
}
