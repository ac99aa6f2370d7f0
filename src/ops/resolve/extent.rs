//! Decides what a node stands for in a fault that is not about a port: its machine, its process or only its addresses.
//!
//! | The node | stands for |
//! | --- | --- |
//! | is on loopback, or shares its namespace with a node of the same kind | its process, and any address of its own |
//! | shares its namespace with a node that declares other addresses | its addresses |
//! | has any other layout | the devices that have its addresses |

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use anyhow::{Result, bail};

use crate::cluster::{Cluster, Node, NodeLocation, ResolvedNode};
use crate::error::Usage;
use crate::fault::partition::shares::is_routable;
use crate::fault::{FaultRequest, Host, Note, PeerSpec, Ports, ResolvedRequest};
use crate::inject::connects_from_other_address;
use crate::linux::snapshot::Snapshot;
use crate::ops::targets::Targets;

/// Every local program uses these addresses.
const LOCALHOST: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];

/// Adds the ports of the nodes that stand for processes, and lists those that stand for machines. Returns notes on the
/// other nodes that fail too.
pub(super) fn resolve(cluster: &Cluster, extent: &mut ResolvedRequest) -> Result<Vec<Note>> {
    let request = &mut extent.request;
    let is_whole_node =
        |peer: &PeerSpec| peer.ports.is_none() && peer.name().is_some_and(|name| cluster.has_name(name));
    if request.kind.needs_port() || !request.peers.iter().any(is_whole_node) {
        return Ok(Vec::new());
    }
    let named = cluster.expand_peers(&request.peers)?;
    let whole_nodes: Vec<_> = named.iter().filter_map(|peer| whole_node(cluster, peer)).collect();
    let resolved = cluster.resolve(|other| whole_nodes.iter().any(|node| may_share_namespace(node, other)))?;

    let mut notes = Vec::new();
    let mut peers = Vec::new();
    for peer in named.iter().cloned() {
        let Some(node) = whole_node(cluster, &peer) else {
            peers.push(peer);
            continue;
        };
        let layout = Layout::of(node, cluster, &resolved);

        if layout.is_process() {
            extent.names_processes = true;
            peers.extend(cluster.with_current_ports(node)?.ports().into_iter().map(|port| at_port(&peer, port)));
            if layout.has_own_addresses() {
                peers.push(peer);
            }
            continue;
        }
        if layout.is_machine() {
            extent.machines.insert(node.name.clone());
        }
        notes.extend(layout.bystander_note(&whole_nodes));
        peers.push(peer);
    }
    request.peers = peers.into();
    Ok(notes)
}

/// `--with` matches addresses, so it selects a server on loopback only if that has its own address and connects from it.
/// Refuses a node that is known not to, and returns notes on the others.
pub(super) fn check_with(cluster: &Cluster, targets: &Targets, request: &FaultRequest) -> Result<Vec<Note>> {
    let mut notes = Vec::new();
    for peer in cluster.expand_peers(&request.with)? {
        let Some(node) = whole_node(cluster, &peer) else { continue };
        if !is_on_loopback(node) || node.ports().is_empty() {
            continue;
        }

        let name = &node.name;
        if has_shared_address(cluster, node) || has_other_source(node, targets)? {
            bail!(Usage(format!(
                "--with cannot tell node {name} from other programs on loopback; use `playdead partition` to separate \
                 two nodes"
            )));
        }
        notes.push(Note::gap(format!(
            "--with matches only the address of node {name}, and misses connections that it opens from another; use \
             `playdead partition` to separate two nodes"
        )));
    }
    Ok(notes)
}

fn has_shared_address(cluster: &Cluster, node: &Node) -> bool {
    let mut others = cluster.nodes().iter().filter(|other| other.name != node.name);
    others.any(|other| other.addresses.iter().any(|address| node.addresses.contains(address)))
}

/// A program connects from localhost unless it chooses its source address.
fn has_other_source(node: &Node, targets: &Targets) -> Result<bool> {
    let Targets::Local(targets) = targets else { return Ok(false) };
    let mut listens_at = Vec::new();
    for port in node.ports() {
        listens_at.extend(node.addresses.iter().map(|address| SocketAddr::new(*address, port)));
    }
    for target in targets {
        if connects_from_other_address(&Snapshot::of(&target.ns), &listens_at)? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn is_on_loopback(node: &Node) -> bool {
    !node.addresses.is_empty() && node.addresses.iter().all(IpAddr::is_loopback)
}

fn whole_node<'a>(cluster: &'a Cluster, peer: &PeerSpec) -> Option<&'a Node> {
    match (&peer.host, peer.ports) {
        (Host::Name(name), None) => cluster.nodes().iter().find(|node| node.name == *name),
        _ => None,
    }
}

fn at_port(peer: &PeerSpec, port: u16) -> PeerSpec {
    PeerSpec { text: peer.text_with_port(port), host: peer.host.clone(), ports: Some(Ports::single(port)) }
}

/// Whether `other` is worth a lookup, which may query a container engine. Pods have their own namespaces.
fn may_share_namespace(node: &Node, other: &Node) -> bool {
    let are_local = [node, other].iter().all(|one| one.is_local() && one.pod.is_none());
    are_local && (other.check == node.check || !other.addresses.is_empty())
}

/// A node and the other nodes on its host.
struct Layout<'a> {
    node: &'a Node,
    colocated: Vec<&'a Node>,
}

impl<'a> Layout<'a> {
    fn of(node: &'a Node, cluster: &'a Cluster, resolved: &[ResolvedNode]) -> Self {
        let namespace_of = |name: &str| resolved.iter().find(|one| one.node.name == name)?.facts.namespace.clone();
        let namespace = namespace_of(&node.name);

        let mut colocated = Vec::new();
        for other in cluster.nodes().iter().filter(|other| other.name != node.name) {
            let mut common = other.addresses.iter().filter(|address| node.addresses.contains(address));
            let is_beside = match (&node.location, &other.location) {
                // Two prefixes may log in to one host.
                (Some(NodeLocation::Via(own)), Some(NodeLocation::Via(others))) => {
                    own == others || common.any(is_routable)
                }
                (Some(own), Some(others)) => {
                    own == others || (namespace.is_some() && namespace_of(&other.name) == namespace)
                }
                _ => common.next().is_some(),
            };
            if is_beside {
                colocated.push(other);
            }
        }
        Self { node, colocated }
    }

    /// Different servers on one host, such as Patroni and its etcd, fail together as they do on a real one.
    fn is_process(&self) -> bool {
        let Self { node, colocated } = self;
        let has_sibling = colocated.iter().any(|other| other.check == node.check && !other.ports().is_empty());
        (is_on_loopback(node) || has_sibling) && !node.ports().is_empty()
    }

    fn is_machine(&self) -> bool {
        self.colocated.iter().all(|other| self.shares_address_with(other))
    }

    fn has_own_addresses(&self) -> bool {
        let is_localhost = self.node.addresses.iter().any(|address| LOCALHOST.contains(address));
        !self.node.addresses.is_empty()
            && !is_localhost
            && !self.colocated.iter().any(|other| self.shares_address_with(other))
    }

    /// A node without declared addresses has all those of its namespace.
    fn shares_address_with(&self, other: &Node) -> bool {
        let own = &self.node.addresses;
        own.is_empty() || other.addresses.is_empty() || other.addresses.iter().any(|address| own.contains(address))
    }

    fn bystander_note(&self, named: &[&Node]) -> Option<Note> {
        let affected = self.colocated.iter().filter(|other| self.shares_address_with(other) && !named.contains(other));
        let affected: Vec<_> = affected.map(|other| other.name.as_str()).collect();
        if affected.is_empty() {
            return None;
        }
        let name = &self.node.name;
        Some(Note::bystander(format!(
            "node {name} shares its address with {}, which the fault affects too; use {name}:PORT to select a port",
            affected.join(", ")
        )))
    }
}
