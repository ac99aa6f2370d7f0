//! Resolves PEER arguments to addresses, inside the namespace that uses them.

use std::net::{IpAddr, SocketAddr};
use std::{fmt, io};

use anyhow::{Error, Result, bail};

use super::node::Node;
use super::source::{EtcdCluster, lab_nodes, look_up_host};
use crate::error::Usage;
use crate::fault::{FaultRequest, Host, Members, PeerSpec, Ports, ResolvedPeer, in_place, is_single};
use crate::inject::{NetnsSelector, NetnsTarget, node_facts, served_missing_localhost, server_addresses};
use crate::linux::container::pod;
use crate::linux::process::table::ProcessTable;
use crate::linux::snapshot::Snapshot;
use crate::linux::{container, process};
use crate::shell;

/// A peer name that is not a node and does not resolve as a host name.
#[derive(Debug)]
struct UnknownPeer {
    name: String,
    /// Where the name was looked up, unless that is the current namespace.
    target: Option<String>,
    nodes: Vec<String>,
    /// The arguments that select the running container of that name.
    container_command: Option<String>,
    is_in_pod: bool,
}

impl fmt::Display for UnknownPeer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let place = self.target.as_deref().map_or_default(|label| format!(" {}", in_place(label)));
        if let Some(command) = &self.container_command {
            write!(f, "{:?} is a container, not a host name{place}; use `playdead {command}`", self.name)
        } else if self.nodes.is_empty() && self.is_in_pod {
            write!(f, "cannot resolve host {:?}{place}; check the name (a pod on another node needs --kube)", self.name)
        } else if self.nodes.is_empty() {
            write!(f, "cannot resolve host {:?}{place}; check the name or use an IP address", self.name)
        } else {
            write!(f, "unknown node or host {:?}{place}; nodes: {}", self.name, self.nodes.join(", "))
        }
    }
}

impl std::error::Error for UnknownPeer {}

/// Makes an error about an unknown peer list `nodes` instead of the default lab's. Other errors are unchanged.
pub(crate) fn suggest_nodes(mut error: Error, nodes: &[Node]) -> Error {
    if let Some(unknown) = error.downcast_mut::<UnknownPeer>().filter(|_| !nodes.is_empty()) {
        unknown.nodes = nodes.iter().map(|node| node.name.clone()).collect();
    }
    error
}

/// Makes an error about an unknown peer suggest `--container`, if a running container or Compose service has that name.
pub(crate) fn suggest_container(mut error: Error, request: &FaultRequest) -> Error {
    let Some(unknown) = error.downcast_mut::<UnknownPeer>() else { return error };
    let Some(peer) = request.peers.iter().find(|peer| peer.name() == Some(&unknown.name)) else { return error };
    // The engines are slow to query.
    let running = if ProcessTable::default().pids().iter().copied().any(process::has_own_root) {
        container::running().unwrap_or_default()
    } else {
        Vec::new()
    };
    let by_name =
        running.iter().find(|one| one.name() == unknown.name).map(|one| shell::option("--container", one.name()));
    let by_service = || {
        let found = running.iter().find(|one| one.compose_label("service") == Some(&unknown.name))?;
        let project = shell::option("--compose", found.compose_label("project.working_dir")?);
        Some(format!("--node {} {project}", unknown.name))
    };
    let ports = peer.ports.map_or_default(|ports| format!(" :{ports}"));
    unknown.container_command =
        by_name.or_else(by_service).map(|target| format!("{}{ports} {target}", request.kind.verb()));
    error
}

/// An `etcd://` peer means the ports of the members if `as_process` is set or they share a host, and else their hosts.
pub(crate) fn resolve_peer(target: &NetnsTarget, peer: &PeerSpec, as_process: bool) -> Result<Vec<ResolvedPeer>> {
    let found = match &peer.host {
        Host::Etcd { endpoint, which } => etcd_members(target, endpoint, *which, as_process),
        _ => look_up_host(&target.ns, peer).or_else(|error| look_up_pod(target, peer).unwrap_or(Err(error))),
    };
    found.map_err(|error| lookup_error(error, target, peer))
}

/// A pod's name is not in the DNS. From another pod, it means the pod of this host in the same Kubernetes namespace.
fn look_up_pod(target: &NetnsTarget, peer: &PeerSpec) -> Option<Result<Vec<ResolvedPeer>>> {
    let (NetnsSelector::Pod(client), Host::Name(name)) = (&target.origin, &peer.host) else { return None };
    let addresses = node_facts(name, &pod::sibling(client, name).ok()?).ok()?.detected();
    if addresses.is_empty() {
        return None;
    }
    let host = Host::Node { name: name.clone(), addresses };
    Some(look_up_host(&target.ns, &PeerSpec { host, ..peer.clone() }))
}

fn lookup_error(error: Error, target: &NetnsTarget, peer: &PeerSpec) -> Error {
    // getaddrinfo reports a failed lookup without an errno, unlike a failure to enter the namespace.
    let is_unresolved = error.downcast_ref::<io::Error>().is_some_and(|cause| cause.raw_os_error().is_none());
    match &peer.host {
        Host::Name(name) if is_unresolved => {
            log::debug!("{error:#}");
            Error::new(UnknownPeer {
                name: name.clone(),
                target: if target.origin == NetnsSelector::Here { None } else { Some(target.label.clone()) },
                nodes: lab_nodes(None).unwrap_or_default().into_iter().map(|node| node.name).collect(),
                container_command: None,
                is_in_pod: matches!(target.origin, NetnsSelector::Pod(_)),
            })
        }
        _ if target.origin == NetnsSelector::Here => error.context(format!("peer {}", peer.text)),
        _ => error.context(format!("peer {} {}", peer.text, in_place(&target.label))),
    }
}

/// The addresses to probe. Each peer needs exactly one port.
pub(crate) fn socket_addresses(target: &NetnsTarget, peers: &[PeerSpec]) -> Result<Vec<SocketAddr>> {
    let mut found = Vec::new();
    for peer in peers {
        let text = &peer.text;
        if peer.finds_ports() {
            bail!(Usage(format!("cannot probe {text}, which may have several addresses and ports; use HOST:PORT")));
        }
        let Some(ports) = peer.ports else {
            bail!(Usage(format!("probe needs a port, e.g. {}", peer.text_with_port("PORT"))));
        };
        if ports.first != ports.last {
            let single = text.trim_end_matches(&format!("-{}", ports.last));
            bail!(Usage(format!("cannot probe the port range {text}; use a single port, e.g. {single}")));
        }
        if peer.host == Host::Itself && target.origin.is_plain() {
            found.extend(
                server_addresses(&target.label, &Snapshot::of(&target.ns), ports)?
                    .into_iter()
                    .map(|ip| SocketAddr::new(ip, ports.first)),
            );
            continue;
        }
        let mut addresses = resolve_peer(target, peer, true)?;
        addresses.extend(served_missing_localhost(&Snapshot::of(&target.ns), &addresses)?);
        for resolved in addresses {
            if !is_single(&resolved.net) {
                bail!(Usage(format!("cannot probe the prefix {text}; use a single address")));
            }
            found.push(SocketAddr::new(resolved.net.addr(), ports.first));
        }
    }
    found.dedup();
    Ok(found)
}

fn etcd_members(target: &NetnsTarget, contact: &str, which: Members, as_process: bool) -> Result<Vec<ResolvedPeer>> {
    let cluster = EtcdCluster::discover(&target.ns, contact)?;
    let (selected, others) = cluster.nodes(&cluster.select(which)?);
    for node in &selected {
        if let Some(error) = node.listing.as_ref().and_then(|listing| listing.error.as_ref()) {
            bail!("member {} advertises an unusable URL: {error}", node.name);
        }
    }
    let own_addresses = node_facts("", &target.ns)?.detected();
    let is_here = |node: &Node| node.addresses.iter().any(|address| own_addresses.contains(address));

    let mut peers = Vec::new();
    for node in &selected {
        let is_beside = |other: &Node| {
            (is_here(node) && is_here(other)) || other.addresses.iter().any(|address| node.addresses.contains(address))
        };
        if as_process || node.addresses.iter().any(IpAddr::is_loopback) || others.iter().any(is_beside) {
            peers.extend(port_targets(node));
        } else {
            peers.extend(host_targets(node));
        }
    }
    Ok(peers)
}

fn host_targets(node: &Node) -> impl Iterator<Item = ResolvedPeer> {
    let label = Some(node.name.clone());
    node.addresses.iter().map(move |address| ResolvedPeer { net: (*address).into(), ports: None, label: label.clone() })
}

fn port_targets(node: &Node) -> impl Iterator<Item = ResolvedPeer> {
    node.client_addresses().into_iter().chain(node.peer_addresses()).map(|address| ResolvedPeer {
        net: address.ip().into(),
        ports: Some(Ports { first: address.port(), last: address.port() }),
        label: Some(node.name.clone()),
    })
}
