//! Decides which nodes a fault is about when it names them indirectly: by role, or by being injected on them.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{Result, bail};

use super::targets::Place;
use crate::cluster::{Cluster, HEALTH_TIMEOUT, Node, Role, check_health};
use crate::error::Usage;
use crate::fault::{FaultRequest, Host, PeerSpec, Ports};

/// Replaces roles, and peers that mean the target itself, by node names, and adds the ports of nodes.
pub(crate) fn resolve_subjects(
    cluster: &Cluster,
    request: &FaultRequest,
    places: &[Place],
    seed: u64,
) -> Result<(FaultRequest, Vec<Place>)> {
    let (mut request, mut places) = (request.clone(), places.to_vec());
    if !roles(cluster, &request, &places).is_empty() {
        resolve_roles(cluster, request.peers_and_filters_mut(), &mut places, seed)?;
    }
    if !places.is_empty() {
        let needs_port = request.kind.needs_port();
        if request.is_about_target() {
            request.peers = without_itself(cluster, request.peers_or_target(), &places, needs_port)?.into();
        }
        request.except = without_itself(cluster, request.except, &places, needs_port)?;
    }
    add_node_ports(cluster, &mut request);
    Ok((request, places))
}

/// In a process fault, a node without a port means its client and peer ports.
pub(super) fn add_node_ports(cluster: &Cluster, request: &mut FaultRequest) {
    if !request.kind.needs_port() || request.peers.iter().all(|peer| peer.ports.is_some()) {
        return;
    }
    let with_ports = |peer: &PeerSpec| {
        let ports = match (&peer.host, peer.ports) {
            (Host::Name(name) | Host::Node { name, .. }, None) => cluster.ports_of(name),
            _ => BTreeSet::new(),
        };
        let at_port = |port| {
            let ports = Some(Ports { first: port, last: port });
            PeerSpec { text: peer.text_with_port(port), host: peer.host.clone(), ports }
        };
        if ports.is_empty() { vec![peer.clone()] } else { ports.into_iter().map(at_port).collect() }
    };
    request.peers = Arc::new(request.peers.iter().flat_map(with_ports).collect());
}

/// Replaces each role by one node that has it now, which is the same for all peers and places.
pub(crate) fn resolve_roles<'a>(
    cluster: &Cluster,
    peers: impl IntoIterator<Item = &'a mut PeerSpec>,
    places: &mut [Place],
    seed: u64,
) -> Result<()> {
    let mut chosen: Vec<(Role, String)> = Vec::new();
    let mut holder_of = |name: Option<&str>| -> Result<Option<String>> {
        let Some(role) = name.and_then(|name| cluster.role(name)) else { return Ok(None) };
        if chosen.iter().all(|(known, _)| *known != role) {
            chosen.push((role, holder(cluster, role, seed)?));
        }
        Ok(chosen.iter().find(|(known, _)| *known == role).map(|(_, name)| name.clone()))
    };
    for peer in peers {
        if let Some(name) = holder_of(peer.name())? {
            *peer = PeerSpec::named(&name, peer.ports);
        }
    }
    for place in places {
        if let Some(name) = holder_of(place.node())? {
            *place = Place::Node(name);
        }
    }
    Ok(())
}

/// Resolves the addresses and roles of remote nodes in the caller, because the root session must not log in to them.
pub(super) fn resolve_remote_peers(cluster: &Cluster, peers: &mut Vec<PeerSpec>, seed: u64) -> Result<()> {
    if !cluster.has_remote_nodes() {
        return Ok(());
    }
    if cluster.has_remote_members() {
        resolve_roles(cluster, &mut *peers, &mut [], seed)?;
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

/// The roles among the peers and places of a fault.
pub(crate) fn roles(cluster: &Cluster, request: &FaultRequest, places: &[Place]) -> Vec<Role> {
    let peers = request.peers_and_filters().filter_map(PeerSpec::name);
    peers.chain(places.iter().filter_map(Place::node)).filter_map(|name| cluster.role(name)).collect()
}

/// One of the nodes that have the role now.
pub(super) fn holder(cluster: &Cluster, role: Role, seed: u64) -> Result<String> {
    role.choose(cluster, seed, || check_health(cluster, &[], HEALTH_TIMEOUT))
}

/// A node may declare its addresses and ports, share its namespace or be remote, so it is named as a peer. Other
/// targets are left to the planner.
fn without_itself(
    cluster: &Cluster,
    peers: Vec<PeerSpec>,
    places: &[Place],
    needs_port: bool,
) -> Result<Vec<PeerSpec>> {
    let mut replaced = Vec::new();
    for peer in peers {
        if peer.host != Host::Itself {
            replaced.push(peer);
            continue;
        }
        let mut is_needed = false;
        for place in places {
            let names = place.node().map(|name| cluster.expand_to_running(name)).transpose()?.unwrap_or_default();
            let nodes: Vec<_> = names.iter().filter_map(|name| cluster.node(name).ok()).collect();
            is_needed |= nodes.is_empty();
            for node in nodes {
                let found = as_peers(node, peer.ports, needs_port)?;
                is_needed |= found.is_empty();
                replaced.extend(found);
            }
        }
        replaced.extend(is_needed.then_some(peer));
    }
    Ok(replaced)
}

/// Empty if the node's ports have to be looked up in its namespace.
fn as_peers(node: &Node, ports: Option<Ports>, needs_port: bool) -> Result<Vec<PeerSpec>> {
    if ports.is_some() || !needs_port {
        return Ok(vec![PeerSpec::named(&node.name, ports)]);
    }
    if node.ports().is_empty() && node.via().is_some() {
        bail!(Usage(format!("cannot list the ports of remote node {}; name the port as :PORT", node.name)));
    }
    Ok(node
        .ports()
        .into_iter()
        .map(|port| PeerSpec::named(&node.name, Some(Ports { first: port, last: port })))
        .collect())
}
