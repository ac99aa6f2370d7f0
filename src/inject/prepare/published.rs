//! Finds the addresses and ports of the host that lead to the containers of a partition.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::Result;

use crate::fault::ResolvedPeer;
use crate::fault::partition::shares::{NodeFacts, is_routable};
use crate::inject::companion;
use crate::inject::netns::containers;
use crate::inject::netns::target::{NetnsTarget, Selector, routable_addresses};
use crate::linux::container::{Details, PublishedPort};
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

/// `aliases` are addresses that the network stack of a rootless engine translates to one of the host's.
fn endpoints(port: &PublishedPort, host: &BTreeSet<IpAddr>, aliases: &BTreeSet<IpAddr>) -> Vec<ResolvedPeer> {
    let bound = port.address.map_or_else(|| host.clone(), |address| [address].into());
    let addresses = bound.union(aliases).copied().filter(is_routable);
    addresses.map(|address| ResolvedPeer::published(address, port.host_port)).collect()
}
