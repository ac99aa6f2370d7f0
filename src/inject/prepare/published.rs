//! Finds the addresses and ports of the host that lead to containers.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use anyhow::Result;

use crate::fault::partition::shares::{NodeFacts, is_routable};
use crate::fault::{ResolvedPeer, short_list};
use crate::inject::companion;
use crate::inject::netns::containers;
use crate::inject::netns::target::{NetnsTarget, Selector, routable_addresses};
use crate::inject::plan::FaultPlan;
use crate::linux::container::{Details, PublishedPort, proxied_ports};
use crate::linux::netlink::route;
use crate::linux::netns::NetNs;

/// Fills in [`NodeFacts::published`]. Returns warnings about the containers whose ports are unknown.
pub(super) fn add_to(nodes: &mut [NodeFacts], targets: &[Option<&NetnsTarget>]) -> Result<Vec<String>> {
    let containers = containers::in_targets(targets.iter().flatten().copied())?;
    let (mut warnings, mut ports, mut publishers) = (Vec::new(), Vec::new(), Vec::new());
    for (node, target) in nodes.iter_mut().zip(targets) {
        let Some(target) = target else { continue };
        let found = containers.get(&target.ns.id()?);
        if found.is_none() && matches!(target.origin, Selector::Container(_)) {
            warnings.push(format!("cannot list the published ports of {}, so they may stay reachable", target.origin));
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
    let mut host = BTreeSet::from_iter(routable_addresses(&NetNs::current()?)?);
    host.extend(companion::upstream_addresses(&publishers)?);
    let mut aliases: BTreeSet<_> = containers.values().flatten().flat_map(Details::host_aliases).collect();
    aliases.retain(|alias| !host.contains(alias));
    for (node, own) in ports {
        node.published = own.iter().flat_map(|port| endpoints(port, &host, &aliases)).collect();
    }
    Ok(warnings)
}

/// The remote protocol cannot describe published ports, so a partition that uses it leaves those of these targets open.
pub(crate) fn uncut_note<'a>(targets: impl IntoIterator<Item = &'a NetnsTarget>) -> Result<Option<String>> {
    let containers = containers::in_targets(targets)?;
    let publishers = containers.values().flatten().filter(|container| !container.published_ports().is_empty());
    let names = Vec::from_iter(publishers.map(Details::name).collect::<BTreeSet<_>>()).join(", ");
    Ok((!names.is_empty()).then(|| {
        format!(
            "with remote nodes, the published ports of {names} may stay reachable; if a node dials one, also run \
             `playdead dead-host HOST:PORT --node NODE`"
        )
    }))
}

/// Warns if a container can reach a peer through docker-proxy, where the rules see only the host's address.
pub(super) fn proxy_note(FaultPlan { place, fault, .. }: &FaultPlan) -> Result<Option<String>> {
    if !matches!(place.origin, Selector::Container(_) | Selector::Pid(_)) {
        return Ok(None);
    }
    let is_peer =
        |at: &SocketAddr| fault.peers.iter().any(|peer| peer.names(at.ip(), at.port())) && !fault.excepts(*at);
    let own = routable_addresses(&place.ns)?;
    let mut proxies = proxied_ports();
    proxies.retain(|(_, container)| is_peer(container) && !own.contains(&container.ip()));
    let gateways = if proxies.is_empty() { Vec::new() } else { route::gateways(&place.ns)? };
    let dialed = |(host, _): (SocketAddr, _)| {
        let gateway =
            || gateways.iter().map(|(_, address)| *address).find(|address| address.is_ipv4() == host.is_ipv4());
        let address = if host.ip().is_unspecified() { gateway()? } else { host.ip() };
        Some(SocketAddr::new(address, host.port())).filter(|at| is_routable(&at.ip()) && !is_peer(at))
    };
    let open: BTreeSet<_> = proxies.into_iter().filter_map(dialed).collect();
    Ok((!open.is_empty()).then(|| {
        let open = short_list(open);
        format!(
            "the peer is also published on the host at {open}; if the client connects there, add that address as a peer"
        )
    }))
}

/// `aliases` are addresses that the network stack of a rootless engine translates to one of the host's.
fn endpoints(port: &PublishedPort, host: &BTreeSet<IpAddr>, aliases: &BTreeSet<IpAddr>) -> Vec<ResolvedPeer> {
    let bound = port.address.map_or_else(|| host.clone(), |address| [address].into());
    let addresses = bound.union(aliases).copied().filter(is_routable);
    addresses.map(|address| ResolvedPeer::published(address, port.host_port)).collect()
}
