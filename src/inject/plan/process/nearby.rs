//! Finds the processes of remote peers in other namespaces of this machine.
//!
//! An address alone does not identify a namespace, because separate networks reuse addresses. The namespace must also
//! be at the far end of a veth device, or hold the other end of most connections to that address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use anyhow::Result;

use super::traffic::is_internal;
use crate::fault::{NetnsFacts, Ports, ResolvedPeer, is_single};
use crate::inject::netns::processes;
use crate::inject::netns::processes::{Listener, Processes};
use crate::inject::netns::target::everywhere;
use crate::inject::netns::transit::{linked, passes_traffic};
use crate::linux::net::veth::Links;
use crate::linux::netlink::sockets;
use crate::linux::netlink::sockets::{Connection, Ends, HeldSocket, TcpState};
use crate::linux::netlink::{conntrack, route};
use crate::linux::netns::NetNs;

/// Maximum number of connections that are looked up to identify the namespace of an address.
const MAX_SAMPLED_CONNECTIONS: usize = 3;

/// The namespace of some peers.
pub(super) struct Host {
    pub(super) peers: Vec<ResolvedPeer>,
    pub(super) processes: Processes,
    pub(super) sockets: Vec<HeldSocket>,
}

impl Host {
    fn is_named(&self, port: u16) -> bool {
        self.peers.iter().any(|peer| peer.ports.is_some_and(|ports| ports.contains(port)))
    }

    /// The other ports on which the processes listen at the peers' addresses.
    pub(super) fn unnamed_ports(&self) -> BTreeSet<u16> {
        let served = self.processes.serve.iter().filter(|at| self.peers.iter().any(|peer| peer.net == at.net));
        served.filter_map(|at| Some(at.ports?.first)).filter(|port| !self.is_named(*port)).collect()
    }
}

/// Which outgoing connections of remote peers can reach the namespace with the rules.
pub(super) struct Surroundings<'a> {
    ns: &'a NetNs,
    open: &'a [Connection],
    /// Its listening TCP sockets that other hosts can reach, with wildcards expanded.
    listeners: BTreeSet<SocketAddr>,
    /// The addresses at which it has TCP sockets.
    addresses: BTreeSet<IpAddr>,
    /// Whether it routes or bridges.
    passes: bool,
}

impl<'a> Surroundings<'a> {
    pub(super) fn read(ns: &'a NetNs, facts: &NetnsFacts, open: &'a [Connection]) -> Result<Self> {
        let listeners = listeners(ns, |_| true)?;
        let addresses = open.iter().map(|one| &one.local).chain(&listeners).map(SocketAddr::ip).collect();
        Ok(Self { ns, open, listeners, addresses, passes: passes_traffic(facts) })
    }

    /// Whether the rules can see any new connection from another host.
    pub(super) fn is_reachable(&self) -> bool {
        self.passes || !self.listeners.is_empty()
    }

    /// Whether the rules can see connections to these ports.
    pub(super) fn sees_traffic_to(&self, ports: Option<Ports>) -> bool {
        self.passes || self.listeners.iter().any(|at| ports.is_some_and(|ports| ports.contains(at.port())))
    }

    /// Whether the rules can see this connection of a remote host.
    pub(super) fn sees(&self, socket: &HeldSocket) -> bool {
        !is_internal(socket) && (self.passes || self.addresses.contains(&socket.remote.ip()))
    }

    /// Removes the peers whose listener is visible from `peers`, and returns their namespaces. To keep the common case
    /// fast, this does not look for peers whose outgoing connections cannot matter.
    pub(super) fn take_visible(&self, peers: &mut Vec<ResolvedPeer>) -> Result<Vec<Host>> {
        let mut wanted = self.wanted(peers)?;
        if wanted.is_empty() {
            return Ok(Vec::new());
        }
        let links = Links::find(self.ns, true)?;
        if links.is_none() && wanted.values().all(Vec::is_empty) {
            return Ok(Vec::new());
        }
        let mut hosts = Vec::new();
        for other in everywhere()?.filter_map(Result::ok) {
            let is_linked = links.as_ref().is_some_and(|links| links.lead_to(&other.ns));
            let Some(addresses) = identify(&other.ns, is_linked, &wanted) else { continue };
            wanted.retain(|address, _| !addresses.contains(address));
            let is_there = |peer: &ResolvedPeer| is_single(&peer.net) && addresses.contains(&peer.net.addr());
            if let Some(host) = inspect(&other.ns, peers.iter().filter(|peer| is_there(peer)).cloned().collect()) {
                peers.retain(|peer| !is_there(peer));
                hosts.push(host);
            }
            if wanted.is_empty() {
                break;
            }
        }
        Ok(hosts)
    }

    /// The addresses to look for, each with the peer's ends of a few connections to or through this namespace.
    fn wanted(&self, peers: &[ResolvedPeer]) -> Result<BTreeMap<IpAddr, Vec<Ends>>> {
        let mut connected: BTreeMap<_, Vec<Ends>> = BTreeMap::new();
        for Connection { local, remote, .. } in self.open.iter().filter(|one| one.state == TcpState::Established) {
            connected.entry(remote.ip()).or_default().push((*remote, *local));
        }
        if self.passes {
            let tracked = conntrack::established(self.ns)?;
            for ends in tracked.iter().flat_map(|one| [(one.server, one.client), (one.from, one.to)]) {
                connected.entry(ends.0.ip()).or_default().push(ends);
            }
        }
        let is_named = |at: &SocketAddr| peers.iter().any(|peer| peer.names(at.ip(), at.port()));
        let want = |peer: &ResolvedPeer| {
            let ends = connected.get(&peer.net.addr()).map_or(&[][..], Vec::as_slice);
            // The process may have opened any connection that does not lead to a named port.
            let matters = self.sees_traffic_to(peer.ports) || !ends.iter().all(|(theirs, _)| is_named(theirs));
            matters.then(|| (peer.net.addr(), ends.iter().copied().take(MAX_SAMPLED_CONNECTIONS).collect()))
        };
        Ok(peers.iter().filter(|peer| is_single(&peer.net)).filter_map(want).collect())
    }

    /// The other servers that listen on a named port of `host`, in this namespace or behind its veth devices.
    pub(super) fn same_port_servers(&self, host: &Host) -> Result<BTreeSet<SocketAddr>> {
        let is_named = |port| host.is_named(port);
        let mut servers: BTreeSet<_> = self.listeners.iter().copied().filter(|at| is_named(at.port())).collect();
        if self.passes
            && let Some(links) = Links::find(self.ns, true)?
        {
            servers.extend(linked(&links)?.flat_map(|other| listeners(&other.ns, is_named).unwrap_or_default()));
        }
        servers.retain(|at| !host.processes.serve.iter().any(|own| own.names(at.ip(), at.port())));
        Ok(servers)
    }
}

/// Returns all addresses of `other` if it is the namespace of a wanted address.
fn identify(other: &NetNs, is_linked: bool, wanted: &BTreeMap<IpAddr, Vec<Ends>>) -> Option<Vec<IpAddr>> {
    let ends: Vec<_> = wanted.values().flatten().copied().collect();
    if !is_linked {
        let found = if ends.is_empty() { Vec::new() } else { sockets::ends(other, &ends).ok()? };
        // An unrelated network can have one identical connection, and the peer can have closed one since the listing.
        let has_most = |(address, sample): (&IpAddr, &Vec<Ends>)| {
            2 * found.iter().filter(|socket| socket.local.ip() == *address).count() > sample.len()
        };
        wanted.iter().any(has_most).then_some(())?;
    }
    let addresses: Vec<_> = route::addresses(other).ok()?.iter().map(|(_, net)| net.addr()).collect();
    addresses.iter().any(|address| wanted.contains_key(address)).then_some(addresses)
}

/// `None` if the listener is not visible, or if the namespace has disappeared.
fn inspect(ns: &NetNs, peers: Vec<ResolvedPeer>) -> Option<Host> {
    let addresses: Vec<_> = peers.iter().map(|peer| peer.net).collect();
    let processes = processes::find(ns, &peers, &addresses).ok()?;
    matches!(processes.listener, Listener::Found | Listener::Exempt).then_some(())?;
    Some(Host { peers, processes, sockets: sockets::held(ns).ok()? })
}

/// The addresses at which other hosts can reach a TCP listener of `ns` on a wanted port.
fn listeners(ns: &NetNs, is_wanted: impl Fn(u16) -> bool) -> Result<BTreeSet<SocketAddr>> {
    let mut bound = sockets::listeners(ns)?;
    bound.retain(|at| is_wanted(at.port()) && !at.ip().is_loopback());
    if bound.is_empty() {
        return Ok(BTreeSet::new());
    }
    let addresses = route::addresses(ns)?.into_iter().map(|(_, net)| net.addr());
    let mut reachable = BTreeSet::new();
    for ip in addresses.filter(|ip| !ip.is_loopback() && !route::is_link_local(ip)) {
        let has_ip = |at: &&SocketAddr| at.ip() == ip || (at.ip().is_unspecified() && at.is_ipv4() == ip.is_ipv4());
        reachable.extend(bound.iter().filter(has_ip).map(|at| SocketAddr::new(ip, at.port())));
    }
    Ok(reachable)
}
