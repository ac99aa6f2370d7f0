//! Decides which nodes a fault is about when it names them indirectly: by role, or by being injected on them.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{Result, bail};

use super::roles::{expand_roles, peer_roles};
use super::targets::TargetSelector;
use crate::cluster::{Aliases, Cluster, Node, Role};
use crate::error::Usage;
use crate::fault::{FaultRequest, Host, PeerSpec, Ports};

/// Replaces aliases, and peers that mean the target itself, by node names, and adds the ports of nodes.
pub(crate) fn resolve_subjects(
    cluster: &Cluster,
    request: &FaultRequest,
    selectors: &[TargetSelector],
    aliases: &Aliases,
) -> Result<(FaultRequest, Vec<TargetSelector>)> {
    let mut request = request.clone();
    let mut selectors = selectors.to_vec();
    expand_aliases(aliases, &mut request, &mut selectors);
    if !selectors.is_empty() {
        let needs_port = request.kind.needs_port();
        if request.is_about_target() {
            request.peers = without_itself(cluster, request.peers_or_target(), &selectors, needs_port)?.into();
        }
        request.except = without_itself(cluster, request.except, &selectors, needs_port)?;
    }
    add_node_ports(cluster, &mut request, |_| true)?;
    Ok((request, selectors))
}

/// The targets of a fault that names none: the nodes that are its peers. Empty if no peer is a node.
pub(crate) fn peer_selectors(cluster: &Cluster, peers: &[PeerSpec]) -> Result<Vec<TargetSelector>> {
    let roles = peer_roles(cluster, peers, &[]);
    let has_location = |name: &&str| match Role::parse(name).filter(|role| roles.contains(role)) {
        Some(_) => cluster.has_located_member(),
        None => cluster.named(name).any(|node| node.location.is_some()),
    };
    let nodes = peers.iter().filter_map(PeerSpec::name).filter(has_location);
    let mut selectors: Vec<_> = nodes.map(|name| TargetSelector::Node(name.to_owned())).collect();
    if !selectors.is_empty() && selectors.len() < peers.len() {
        bail!(Usage("only some of the peers are nodes; choose where to inject the fault with --node NODE".into()));
    }

    selectors.dedup();
    Ok(selectors)
}

/// In a process fault, a node without a port means its client and peer ports. Changes only the `wanted` nodes.
pub(super) fn add_node_ports(
    cluster: &Cluster,
    request: &mut FaultRequest,
    wanted: impl Fn(&str) -> bool,
) -> Result<()> {
    if !request.kind.needs_port() || request.peers.iter().all(|peer| peer.ports.is_some()) {
        return Ok(());
    }
    let with_ports = |peer: &PeerSpec| {
        let ports = match (&peer.host, peer.ports) {
            (Host::Name(name) | Host::Node { name, .. }, None) if wanted(name) => cluster.ports_of(name)?,
            _ => BTreeSet::new(),
        };
        let at_port = |port| {
            let ports = Some(Ports::single(port));
            PeerSpec { text: peer.text_with_port(port), host: peer.host.clone(), ports }
        };
        Ok(if ports.is_empty() { vec![peer.clone()] } else { ports.into_iter().map(at_port).collect() })
    };
    request.peers = Arc::new(request.peers.iter().map(with_ports).collect::<Result<Vec<_>>>()?.concat());
    Ok(())
}

/// Replaces the aliases among the peers, filters and places of a fault by their nodes.
pub(crate) fn expand_aliases(aliases: &Aliases, request: &mut FaultRequest, selectors: &mut Vec<TargetSelector>) {
    if aliases.is_empty() {
        return;
    }
    request.peers = aliases.expand_peers(&request.peers).into();
    request.with = aliases.expand_peers(&request.with);
    request.except = aliases.expand_peers(&request.except);
    *selectors = expand_selectors(aliases, selectors);
}

pub(crate) fn expand_selectors(aliases: &Aliases, selectors: &[TargetSelector]) -> Vec<TargetSelector> {
    let expand = |place: &TargetSelector| match place {
        TargetSelector::Node(name) => aliases.expand(name).into_iter().map(TargetSelector::Node).collect(),
        TargetSelector::Namespace(_) => vec![place.clone()],
    };
    selectors.iter().flat_map(expand).collect()
}

/// Resolves the addresses and roles of remote nodes in the caller, because the root session must not log in to them.
pub(super) fn resolve_remote_peers(
    cluster: &Cluster,
    peers: &mut Vec<PeerSpec>,
    selectors: &[TargetSelector],
    seed: u64,
) -> Result<()> {
    if !cluster.has_remote_nodes() {
        return Ok(());
    }
    if cluster.has_remote_members() {
        *peers = expand_roles(cluster, peers, selectors, seed)?;
    }
    *peers = cluster.expand_peers(peers)?;
    let mut remote = peers.clone();
    remote.retain(|peer| matches!(&peer.host, Host::Name(name) if cluster.is_remote_node(name)));
    let resolved = cluster.substitute_nodes(&remote, &[])?;
    for (peer, resolved) in peers.iter_mut().filter(|peer| remote.contains(peer)).zip(resolved) {
        *peer = resolved;
    }
    Ok(())
}

/// A node may declare its addresses and ports, share its namespace or be remote, so it is named as a peer. Other
/// targets are left to the planner.
fn without_itself(
    cluster: &Cluster,
    peers: Vec<PeerSpec>,
    selectors: &[TargetSelector],
    needs_port: bool,
) -> Result<Vec<PeerSpec>> {
    let mut replaced = Vec::new();
    for peer in peers {
        if peer.host != Host::Itself {
            replaced.push(peer);
            continue;
        }
        let mut is_needed = false;
        for place in selectors {
            let names = place.node().map(|name| cluster.expand_to_running(name)).transpose()?.unwrap_or_default();
            let nodes: Vec<_> = names.iter().filter_map(|name| cluster.node(name).ok()).collect();
            is_needed |= nodes.is_empty();
            for node in nodes {
                let found = as_peers(cluster, node, peer.ports, needs_port)?;
                is_needed |= found.is_empty();
                replaced.extend(found);
            }
        }
        if is_needed {
            replaced.push(peer);
        }
    }
    Ok(replaced)
}

/// Empty if the node's ports have to be looked up in its namespace.
fn as_peers(cluster: &Cluster, node: &Node, ports: Option<Ports>, needs_port: bool) -> Result<Vec<PeerSpec>> {
    if ports.is_some() || !needs_port {
        return Ok(vec![PeerSpec::named(&node.name, ports)]);
    }
    if node.ports().is_empty() && node.via().is_some() {
        bail!(Usage(format!("cannot list the ports of remote node {}; name the port as :PORT", node.name)));
    }
    Ok(cluster
        .with_current_ports(node)?
        .ports()
        .into_iter()
        .map(|port| PeerSpec::named(&node.name, Some(Ports::single(port))))
        .collect())
}
