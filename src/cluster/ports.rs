//! Finds the ports of a member that the user did not set, from the listening sockets and the processes that own them.
//!
//! A refused connection proves that a member is down only if the port is the member's. So a port is either supported by
//! evidence, or the node gets a [`PortEvidence::uncertain_port`], or nothing in the node could be the member's server.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use super::check::Check;
use super::node::{Node, NodeLocation, PortEvidence, PortOrigin};
use super::server::{Server, Settings, SystemPorts};
use crate::fault::joined;
use crate::id::{Inode, ProcessId};
use crate::inject::{NetnsSelector, is_host_network};
use crate::linux::container::DOCKER_DNS;
use crate::linux::netlink::sockets::{Protocol, Served};
use crate::linux::netns::NetNs;
use crate::linux::process::{self, settings};
use crate::linux::snapshot::Snapshot;

/// What is known about the ports of one member. A port that was seen stays known after its process has been killed.
#[derive(Default, Clone)]
pub(super) struct PortFinder {
    seen: SystemPorts,
    port_evidence: PortEvidence,
    /// The addresses and inodes of the sockets from which `port_evidence` was derived.
    sockets: Option<Vec<(SocketAddr, Inode)>>,
    /// Other servers of the same system that ran beside the member's.
    other_server_pids: Vec<ProcessId>,
}

/// A process with listening TCP sockets.
struct Listener {
    pid: ProcessId,
    addresses: Vec<SocketAddr>,
    /// Whether it is known to belong to the node, and not only to be in its namespace.
    is_own: bool,
}

impl Listener {
    fn ports(&self) -> BTreeSet<u16> {
        self.addresses.iter().map(SocketAddr::port).collect()
    }

    fn has(&self, port: Option<u16>) -> bool {
        self.addresses.iter().any(|address| Some(address.port()) == port)
    }

    /// The addresses to which a port is bound, with loopback last. Empty if it is bound to all.
    fn bound(&self, port: Option<u16>) -> Vec<IpAddr> {
        let mut bound: Vec<_> =
            self.addresses.iter().filter(|at| Some(at.port()) == port).map(SocketAddr::ip).collect();
        bound.sort_by_key(IpAddr::is_loopback);
        if bound.iter().any(IpAddr::is_unspecified) { Vec::new() } else { bound }
    }
}

/// The listeners in the namespace of a member.
struct NamespaceListeners<'a> {
    node: &'a Node,
    listeners: Vec<Listener>,
    /// All open ports, including those of processes that playdead cannot inspect.
    open: BTreeSet<u16>,
    /// Whether only the node's own processes can be its server.
    is_exclusive: bool,
    is_on_host: bool,
}

impl PortFinder {
    /// Examines the namespace, unless its sockets are unchanged. `neighbours` are the other members in it.
    pub(super) fn update(&mut self, node: &Node, ns: &NetNs, neighbours: &[&Node]) {
        let Some(check) = node.check.as_ref().filter(|_| node.has_detectable_ports()) else { return };
        let snapshot = Snapshot::of(ns);
        let mut sockets = match snapshot.listeners(Protocol::Tcp) {
            Ok(sockets) => sockets.to_vec(),
            Err(error) => return log::debug!("cannot list the ports of node {}: {error:#}", node.name),
        };
        sockets.retain(|socket| socket.at.ip() != DOCKER_DNS);
        // A remote host remembers nothing between checks, so it examines its processes only if a port is closed.
        let is_open = |port: &u16| sockets.iter().any(|socket| socket.at.port() == *port);
        if node.location.is_none() && node.ports().iter().all(is_open) {
            return;
        }
        let identities: Vec<_> = sockets.iter().map(|socket| (socket.at, socket.inode)).collect();
        if self.sockets.as_ref() != Some(&identities) {
            self.identify_ports(
                check,
                &NamespaceListeners::new(node, ns, &snapshot, &sockets, !neighbours.is_empty()),
                neighbours,
            );
            log::debug!("node {} has {:?}, {:?}", node.name, self.seen, self.port_evidence);
            self.sockets = Some(identities);
        }
    }

    /// Keeps only the ports of a node that is not running.
    pub(super) fn forget_sockets(&mut self) {
        *self = Self { seen: self.seen, ..Self::default() };
    }

    /// Replaces the ports that the user did not set.
    pub(super) fn apply(&self, node: &mut Node) {
        if node.port_origins.client != PortOrigin::User {
            node.client_port = self.seen.client.or(node.client_port);
        }
        if node.port_origins.peer != PortOrigin::User {
            node.peer_port = self.seen.peer.or(node.peer_port);
        }
        node.port_evidence = self.port_evidence.clone();
    }

    fn identify_ports(&mut self, check: &Check, namespace: &NamespaceListeners, neighbours: &[&Node]) {
        let mut node = namespace.node.clone();
        let origins = namespace.node.port_origins;
        self.apply(&mut node);
        let claimed = neighbours.iter().filter(|other| other.port_origins.client == PortOrigin::User);
        let claimed: Vec<_> = claimed.map(|other| other.client_port).filter(|port| *port != node.client_port).collect();
        let is_server = |listener: &&Listener| {
            Server::run_by(&settings::arguments(listener.pid)).is_some_and(|server| server.check() == Some(check))
                && !self.other_server_pids.contains(&listener.pid)
                && !claimed.iter().any(|port| listener.has(*port))
        };
        let servers = namespace.eligible().filter(is_server);
        let servers: Vec<_> =
            servers.map(|one| (one, Settings::of_process(check, one.pid).among(&one.ports()))).collect();

        let own: Vec<_> = servers.iter().filter(|(server, _)| server.is_own).collect();
        let at_expected_port = servers.iter().find(|(server, _)| server.has(node.client_port));
        let chosen = match own[..] {
            [only] if origins.client != PortOrigin::User => Some(only),
            _ => at_expected_port,
        };
        self.port_evidence.has_server = chosen.is_some();
        if let Some((server, ports)) = chosen {
            self.seen = SystemPorts { client: ports.client.or(self.seen.client), peer: ports.peer.or(self.seen.peer) };
            self.other_server_pids
                .extend(servers.iter().filter(|(_, other)| other != ports).map(|(other, _)| other.pid));
            self.apply(&mut node);
            let client = server.bound(node.client_port);
            let peer = server.bound(node.peer_port);
            self.port_evidence.client_loopback = client.first().copied().filter(IpAddr::is_loopback);
            // The other addresses of the host may be those of other members.
            if namespace.is_on_host && server.is_own {
                self.port_evidence.peer_address = peer.first().copied();
                self.port_evidence.address = self.port_evidence.peer_address.filter(|address| client.contains(address));
            }
        } else {
            // An unknown program on the expected port is the member.
            self.seen.client = self.seen.client.or(node.client_port.filter(|port| namespace.serves(*port)));
            self.seen.peer = self.seen.peer.or(node.peer_port.filter(|port| namespace.serves(*port)));
        }

        let candidates = if servers.is_empty() {
            namespace.unidentified_ports(check)
        } else {
            servers.iter().flat_map(|(server, _)| server.ports()).collect()
        };
        // A running server outweighs the settings of its container.
        let is_guess = |origin, seen: Option<u16>| {
            seen.is_none() && (origin == PortOrigin::Default || (origin == PortOrigin::Settings && !servers.is_empty()))
        };
        self.port_evidence.is_peer_port_guessed = is_guess(origins.peer, self.seen.peer) && !candidates.is_empty();
        self.port_evidence.uncertain_port =
            node.client_port.filter(|_| origins.client != PortOrigin::User).and_then(|port| {
                // While a process exits, its sockets have no owner.
                let has_owner = self.seen.client.is_none() || namespace.listeners.iter().any(|one| one.has(Some(port)));
                let reason = if namespace.open.contains(&port) && !namespace.serves(port) && has_owner {
                    format!("port {port} belongs to a process outside the node")
                } else if is_guess(origins.client, self.seen.client) && !candidates.is_empty() {
                    let ports = joined(&candidates, ", ");
                    format!("the client port is unknown: the node listens on {ports}, not on {port}")
                } else {
                    return None;
                };
                let is_from_file = node.group.is_none() && node.pod.is_none();
                Some(format!(
                    "{reason}; {}",
                    if is_from_file { "set client-port" } else { "use --check NODE=CHECK:PORT" }
                ))
            });
    }
}

impl<'a> NamespaceListeners<'a> {
    fn new(node: &'a Node, ns: &NetNs, snapshot: &Snapshot, sockets: &[Served], has_neighbours: bool) -> Self {
        let is_on_host = is_host_network(ns).unwrap_or(true);
        let is_exclusive = node.container().is_some() && (is_on_host || node.group.is_some());
        // Process 1 stands for the host's namespace.
        let root = match &node.location {
            Some(NodeLocation::Local(NetnsSelector::Container(_) | NetnsSelector::Pid(ProcessId(2..)))) => ns.pid(),
            _ => None,
        };
        let mounts = if node.container().is_some() { root.and_then(settings::mount_namespace) } else { None };
        let is_own = |pid| {
            (!is_exclusive && !is_on_host && !has_neighbours)
                || (mounts.is_some() && settings::mount_namespace(pid) == mounts)
                || root.is_some_and(|root| process::ancestors(pid).any(|ancestor| ancestor == root))
        };
        let pids = if sockets.is_empty() { Vec::new() } else { snapshot.pids().unwrap_or_default() };
        let mut listeners = Vec::new();
        for pid in pids {
            let held = snapshot.processes().sockets(pid);
            let addresses: Vec<_> = sockets.iter().filter(|one| held.contains(&one.inode)).map(|one| one.at).collect();
            if !addresses.is_empty() {
                listeners.push(Listener { pid, addresses, is_own: is_own(pid) });
            }
        }
        // A child that has inherited the sockets is not another server.
        listeners.dedup_by(|child, parent| child.addresses == parent.addresses);
        Self { node, listeners, open: sockets.iter().map(|one| one.at.port()).collect(), is_exclusive, is_on_host }
    }

    fn eligible(&self) -> impl Iterator<Item = &Listener> {
        self.listeners.iter().filter(|listener| listener.is_own || !self.is_exclusive)
    }

    fn serves(&self, port: u16) -> bool {
        if self.is_exclusive { self.eligible().any(|one| one.has(Some(port))) } else { self.open.contains(&port) }
    }

    /// The ports that may be the member's although no process is recognized as its server. The check of a nodes file
    /// declares the default ports, so a program counts there only if it has the settings of such a server.
    fn unidentified_ports(&self, check: &Check) -> BTreeSet<u16> {
        let is_found_in_container = self.node.container().is_some() && self.node.file.is_none();
        if is_found_in_container || self.node.group.is_some() || self.node.pod.is_some() {
            self.eligible().flat_map(Listener::ports).collect()
        } else if self.listeners.is_empty() && !self.is_exclusive {
            self.open.clone()
        } else {
            let has_settings = |one: &&Listener| one.has(Settings::of_process(check, one.pid).declared().client);
            self.eligible().filter(has_settings).flat_map(Listener::ports).collect()
        }
    }
}
