//! Finds the nodes that a partition names by their addresses.

use std::net::IpAddr;

use anyhow::{Result, bail};

use crate::cluster::{Cluster, Node, Presence};
use crate::error::{Missing, Usage, is_of};
use crate::fault::{PeerSpec, Ports, Sides, is_single, joined};

/// Replaces each address, `HOST:PORT` or URL by the name of its node. Other text is unchanged.
pub(super) fn with_node_names(cluster: &Cluster, sides: &Sides) -> Result<Sides> {
    let names = |group: &Vec<String>| -> Result<Vec<_>> {
        // A comma in a password splits it over several entries.
        let may_be_secret = group.iter().any(|text| may_hold_password(cluster, text));
        group.iter().map(|text| node_name(cluster, text, may_be_secret)).collect()
    };
    Ok(match sides {
        Sides::Groups(groups) => Sides::Groups(groups.iter().map(names).collect::<Result<_>>()?),
        Sides::Isolate(_) => Sides::Isolate(names(&sides.names())?.join(",")),
        Sides::Split(how) => Sides::Split(*how),
    })
}

/// Whether the sides may name a node with a `via` by something other than its name. Looks up no node.
pub(super) fn may_name_remote_node(cluster: &Cluster, sides: &Sides) -> bool {
    let may_be_remote = |text: &String| {
        let Some(peer) = as_peer(cluster, text) else { return false };
        let may_have = |node: &Node, address| node.addresses.is_empty() || node.addresses.contains(&address);
        match address(&peer) {
            Some(address) => cluster.nodes().iter().any(|node| node.via().is_some() && may_have(node, address)),
            None => peer.name().is_some_and(|name| cluster.is_remote_node(name)),
        }
    };
    sides.names().iter().any(may_be_remote)
}

/// The name of a node or group takes precedence, because it may look like an address.
fn as_peer(cluster: &Cluster, text: &str) -> Option<PeerSpec> {
    text.parse().ok().filter(|_| !cluster.has_name(text))
}

fn address(peer: &PeerSpec) -> Option<IpAddr> {
    peer.net().filter(is_single).map(|net| net.addr())
}

fn may_hold_password(cluster: &Cluster, text: &str) -> bool {
    !cluster.has_name(text) && (text.contains(['@', '=']) || text.contains("://"))
}

fn node_name(cluster: &Cluster, text: &str, may_be_secret: bool) -> Result<String> {
    let peer = as_peer(cluster, text);
    if let Some((address, ports)) = peer.as_ref().and_then(|peer| Some((address(peer)?, peer.ports))) {
        return node_at(cluster, address, ports);
    }
    let name = peer.as_ref().and_then(PeerSpec::name).filter(|name| cluster.has_name(name)).unwrap_or(text);
    if may_be_secret && !cluster.has_name(name) {
        bail!(Usage("invalid node (not shown, because it may contain a password); use its name or address".into()));
    }
    Ok(name.to_owned())
}

/// The ports select among nodes that share the address.
fn node_at(cluster: &Cluster, address: IpAddr, ports: Option<Ports>) -> Result<String> {
    let is_declared = |node: &Node| node.addresses.contains(&address);
    let has_declared = cluster.nodes().iter().any(is_declared);
    let nodes = cluster.resolve(|node| !has_declared || is_declared(node))?;
    let mut found: Vec<_> = nodes.iter().filter(|one| has_declared || one.facts.has_address(&address)).collect();
    let sharing = joined(found.iter().map(|one| &one.node.name), ", ");
    if let (Some(ports), 2..) = (ports, found.len()) {
        found.retain(|one| one.node.ports().into_iter().any(|port| ports.contains(port)));
    }
    if let [only] = found[..] {
        return Ok(only.node.name.clone());
    }
    if !sharing.is_empty() {
        bail!(Usage(format!("several nodes have the address {address}; name one of {sharing}")));
    }
    for node in &nodes {
        if matches!(&node.state, Presence::Unknown(error) if is_of::<Missing>(error)) {
            node.require_running()?;
        }
    }
    bail!(Usage(format!("no running node has the address {address}; nodes: {}", cluster.names().join(", "))))
}
