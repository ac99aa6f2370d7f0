//! Finds the processes of remote peers in other namespaces of this machine, if the rules can see their connections.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::net::{IpAddr, SocketAddr};

use anyhow::Result;

use super::traffic::is_internal;
use crate::fault::partition::shares::is_link_local;
use crate::fault::{NetnsFacts, Ports, ResolvedPeer, has_endpoint, is_single};
use crate::inject::netns::processes::{self, Listener, Processes};
use crate::linux::netlink::sockets::{Ends, Protocol, Socket, TcpState};
use crate::linux::snapshot::{Located, Snapshot, WantedPeer};

/// The namespace of some peers.
pub(super) struct Host {
    pub(super) peers: Vec<ResolvedPeer>,
    pub(super) processes: Processes,
    pub(super) sockets: Vec<Socket>,
    pub(super) snapshot: Snapshot<'static>,
}

impl Host {
    /// `None` if the listener is not visible, or if the namespace has disappeared.
    fn inspect(located: Located, all_peers: &[ResolvedPeer]) -> Option<Self> {
        let peers: Vec<_> = all_peers.iter().filter(|peer| located.peers.contains(&peer.net)).cloned().collect();
        let processes = processes::find(&located.snapshot, &peers, &located.peers).ok()?;
        if !matches!(processes.listener, Listener::Found | Listener::Exempt) {
            return None;
        }
        let sockets = located.snapshot.writable_tcp().ok()?.copied().collect();
        Some(Self { peers, processes, sockets, snapshot: located.snapshot })
    }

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
    snapshot: &'a Snapshot<'a>,
    /// Its listening TCP sockets that other hosts can reach.
    listeners: BTreeSet<SocketAddr>,
    /// The addresses at which it has TCP sockets.
    addresses: BTreeSet<IpAddr>,
    /// Whether it routes or bridges.
    passes_traffic: bool,
}

impl<'a> Surroundings<'a> {
    pub(super) fn read(snapshot: &'a Snapshot<'a>, facts: &NetnsFacts) -> Result<Self> {
        let listeners = public_listeners(snapshot, |_| true)?;
        let mut addresses: BTreeSet<_> = listeners.iter().map(SocketAddr::ip).collect();
        addresses.extend(snapshot.connections()?.map(|connection| connection.local.ip()));
        Ok(Self { snapshot, listeners, addresses, passes_traffic: facts.passes_traffic() })
    }

    /// Whether the rules can see any new connection from another host.
    pub(super) fn is_reachable(&self) -> bool {
        self.passes_traffic || !self.listeners.is_empty()
    }

    /// Whether the rules can see connections to these ports.
    pub(super) fn sees_traffic_to(&self, ports: Option<Ports>) -> bool {
        self.passes_traffic || self.listeners.iter().any(|at| ports.is_some_and(|ports| ports.contains(at.port())))
    }

    /// Whether the rules can see this connection of a remote host.
    pub(super) fn sees(&self, socket: &Socket) -> bool {
        !is_internal(socket) && (self.passes_traffic || self.addresses.contains(&socket.remote.ip()))
    }

    /// Removes the peers whose listener is visible from `peers`, and returns their namespaces.
    pub(super) fn take_visible(&self, peers: &mut Vec<ResolvedPeer>) -> Result<Vec<Host>> {
        let mut hosts = Vec::new();
        for mut located in self.snapshot.locate(self.worth_locating(peers)?)? {
            // A peer that was not worth a search may have another address of the same namespace.
            let ips = located.snapshot.ips().unwrap_or_default();
            located.peers.extend(ips.into_iter().map(ipnet::IpNet::from));
            if let Some(host) = Host::inspect(located, peers) {
                peers.retain(|peer| !host.peers.contains(peer));
                hosts.push(host);
            }
        }
        Ok(hosts)
    }

    /// To keep the common case fast, this omits the peers whose outgoing connections cannot matter.
    fn worth_locating(&self, peers: &[ResolvedPeer]) -> Result<Vec<WantedPeer>> {
        let connections = self.connections_by_address()?;
        let is_named = |at: &SocketAddr| has_endpoint(peers, *at);
        let mut wanted = BTreeMap::new();
        for peer in peers.iter().filter(|peer| is_single(&peer.net)) {
            let known = connections.get(&peer.net.addr()).map_or_default(Vec::as_slice);
            // The process may have opened any connection that does not lead to a named port.
            let may_connect_out = || known.iter().any(|(peers_end, _)| !is_named(peers_end));
            if self.sees_traffic_to(peer.ports) || may_connect_out() {
                wanted.insert(peer.net, WantedPeer::new(peer.net, known.iter().copied()));
            }
        }
        Ok(wanted.into_values().collect())
    }

    /// The connections to or through the namespace, as the other hosts see them.
    fn connections_by_address(&self) -> Result<BTreeMap<IpAddr, Vec<Ends>>> {
        let mut all = Vec::new();
        for connection in self.snapshot.connections()? {
            if connection.state == TcpState::Established {
                all.push((connection.remote, connection.local));
            }
        }
        if self.passes_traffic {
            for tracked in self.snapshot.tracked()? {
                all.extend([(tracked.server, tracked.client), (tracked.from, tracked.to)]);
            }
        }

        let mut by_address = BTreeMap::<_, Vec<_>>::new();
        for (hosts_end, other_end) in all {
            by_address.entry(hosts_end.ip()).or_default().push((hosts_end, other_end));
        }
        Ok(by_address)
    }

    /// The other servers that listen on a named port of `host`, in this namespace or behind its veth devices.
    pub(super) fn same_port_servers(&self, host: &Host) -> Result<BTreeSet<SocketAddr>> {
        let mut servers = self.listeners.clone();
        if self.passes_traffic {
            for other in self.snapshot.linked()? {
                servers.extend(public_listeners(&other, |port| host.is_named(port)).unwrap_or_default());
            }
        }
        let is_own = |at: &SocketAddr| has_endpoint(&host.processes.serve, *at);
        servers.retain(|at| host.is_named(at.port()) && !is_own(at));
        Ok(servers)
    }
}

/// The endpoints at which other hosts can reach a TCP listener on a wanted port. A standby server can be bound to a
/// virtual address that the namespace does not have.
fn public_listeners(snapshot: &Snapshot, is_wanted: impl Fn(u16) -> bool) -> Result<BTreeSet<SocketAddr>> {
    let endpoints = snapshot.endpoints(&[Protocol::Tcp], |listener| is_wanted(listener.at.port()))?;
    if endpoints.is_empty() {
        return Ok(BTreeSet::new());
    }
    let public: HashSet<_> = snapshot.ips()?.into_iter().filter(|ip| !ip.is_loopback() && !is_link_local(ip)).collect();
    Ok(endpoints.iter().map(|endpoint| endpoint.at).filter(|at| public.contains(&at.ip())).collect())
}
