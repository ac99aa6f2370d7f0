//! One view of a network namespace: its devices, addresses, routes, sockets and processes.
//!
//! Each list is read when it is first needed, and never again. Decisions that share a snapshot therefore agree with
//! each other, and pay only for the lists that they use. Take a new snapshot after a commit and for each poll. Single
//! lookups, such as a route or a sysctl, are not stored.

#[cfg(test)]
pub(crate) mod description;
mod identity;
mod live;
mod locate;
mod multicast;
mod ping;
mod source;

use std::collections::{BTreeSet, HashSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Result;
use ipnet::IpNet;

pub(crate) use self::identity::{Identity, Service};
use self::live::Live;
pub(crate) use self::locate::{KnownConnection, Located, WantedPeer};
use self::ping::HopCounts;
use self::source::Source;
use super::netlink::conntrack::TrackedConnection;
use super::netlink::route::{Address, Interface, Neighbour, NextHop, Route};
use super::netlink::sockets::{Ends, Protocol, Served, Socket};
use super::netns::NetNs;
use super::process::table::ProcessTable;
use crate::id::ProcessId;

/// Debian's `/etc/hosts` maps the host name to this address, which no device has.
pub(crate) const HOST_NAME_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 1, 1);

/// A lazily filled view of one namespace. Its methods fail if the namespace cannot be entered or the kernel refuses a
/// listing.
pub struct Snapshot<'a> {
    source: Box<dyn Source + 'a>,
    /// Shared with the snapshots of other namespaces that this one leads to.
    processes: Arc<ProcessTable>,
    interfaces: OnceLock<Vec<Interface>>,
    addresses: OnceLock<Vec<Address>>,
    neighbours: OnceLock<Vec<Neighbour>>,
    next_hops: OnceLock<Vec<NextHop>>,
    tcp_listeners: OnceLock<Vec<Served>>,
    udp_listeners: OnceLock<Vec<Served>>,
    tcp: OnceLock<Vec<Socket>>,
    /// Both addresses of each socket with its position in `tcp`, sorted.
    tcp_by_address: OnceLock<Vec<(IpAddr, usize)>>,
    connected_udp: OnceLock<Vec<Socket>>,
    tracked: OnceLock<Vec<TrackedConnection>>,
    tracked_in_any_state: OnceLock<Vec<TrackedConnection>>,
}

impl<'a> Snapshot<'a> {
    /// Reads nothing yet.
    pub fn of(ns: &'a NetNs) -> Self {
        Self::new(Box::new(Live::new(ns)), Arc::default())
    }

    /// Like [`of`](Self::of), for a snapshot that outlives the caller's handle.
    pub(crate) fn owning(ns: NetNs) -> Self {
        Self::new(Box::new(Live::new(ns)), Arc::default())
    }

    fn new(source: Box<dyn Source + 'a>, processes: Arc<ProcessTable>) -> Self {
        Self {
            source,
            processes,
            interfaces: OnceLock::new(),
            addresses: OnceLock::new(),
            neighbours: OnceLock::new(),
            next_hops: OnceLock::new(),
            tcp_listeners: OnceLock::new(),
            udp_listeners: OnceLock::new(),
            tcp: OnceLock::new(),
            tcp_by_address: OnceLock::new(),
            connected_udp: OnceLock::new(),
            tracked: OnceLock::new(),
            tracked_in_any_state: OnceLock::new(),
        }
    }

    /// The namespace itself, for acting on it. A snapshot that a test describes has none.
    pub(crate) fn ns(&self) -> Result<&NetNs> {
        self.source.ns()
    }

    /// Runs a series of queries on one thread inside the namespace. Each query would otherwise start its own.
    pub(crate) fn batch<T: Send>(&self, queries: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        match self.ns() {
            Ok(ns) => ns.run(queries)?,
            Err(_) => queries(),
        }
    }

    /// The devices, in the kernel's order.
    pub fn interfaces(&self) -> Result<&[Interface]> {
        Ok(fill(&self.interfaces, || self.source.interfaces())?)
    }

    /// The addresses of all devices.
    pub fn addresses(&self) -> Result<&[Address]> {
        Ok(fill(&self.addresses, || self.source.addresses())?)
    }

    /// The [`addresses`](Self::addresses) without their devices and prefix lengths.
    pub(crate) fn ips(&self) -> Result<Vec<IpAddr>> {
        Ok(self.addresses()?.iter().map(Address::ip).collect())
    }

    /// The prefixes that are local. An IPv4 address on the loopback device makes its whole prefix local.
    pub(crate) fn local_prefixes(&self, loopback: u32) -> Result<Vec<IpNet>> {
        let prefix = |address: &Address| match address.net {
            IpNet::V4(_) if address.device == loopback => address.net.trunc(),
            _ => address.ip().into(),
        };
        Ok(self.addresses()?.iter().map(prefix).collect())
    }

    /// The resolved entries of the neighbour cache.
    pub(crate) fn neighbours(&self) -> Result<&[Neighbour]> {
        Ok(fill(&self.neighbours, || self.source.neighbours())?)
    }

    /// The gateways of all routes in all tables.
    pub(crate) fn next_hops(&self) -> Result<&[NextHop]> {
        Ok(fill(&self.next_hops, || self.source.next_hops())?)
    }

    /// `None` if there is no route.
    pub(crate) fn route_to(&self, address: IpAddr) -> Result<Option<Route>> {
        self.source.route_to(address)
    }

    /// `None` if the address is reached directly, or not at all.
    pub(crate) fn gateway_to(&self, address: IpAddr) -> Result<Option<IpAddr>> {
        Ok(self.route_to(address)?.and_then(|route| route.gateway))
    }

    /// Pings the hosts to count the routers on the way. Only this and [`resolve_neighbours`](Self::resolve_neighbours)
    /// send packets.
    pub fn hop_counts(&self, hosts: &[IpAddr], timeout: Duration) -> Result<HopCounts> {
        self.source.hop_counts(hosts, timeout)
    }

    /// Pings the hosts, and returns the neighbour cache as it is afterwards.
    pub(crate) fn resolve_neighbours(&self, hosts: &[IpAddr], timeout: Duration) -> Result<Vec<Neighbour>> {
        self.source.hop_counts(hosts, timeout)?;
        self.source.neighbours()
    }

    /// A setting below `/proc/sys/net`. `None` if the kernel lacks it or does not show it.
    pub(crate) fn sysctl(&self, key: &str) -> Result<Option<String>> {
        self.source.sysctl(key)
    }

    /// The multicast groups that programs have joined.
    pub(crate) fn multicast_groups(&self) -> Result<BTreeSet<IpAddr>> {
        self.source.multicast_groups()
    }

    /// The listening TCP sockets or the unconnected UDP sockets, as they are bound, IPv4 first. A socket on `[::]`
    /// that accepts IPv4 too is listed with both wildcards.
    pub fn listeners(&self, protocol: Protocol) -> Result<&[Served]> {
        let cell = match protocol {
            Protocol::Tcp => &self.tcp_listeners,
            Protocol::Udp => &self.udp_listeners,
        };
        Ok(fill(cell, || self.source.listeners(protocol))?)
    }

    /// The TCP ports with a listener at any address.
    pub fn listening_ports(&self) -> Result<HashSet<u16>> {
        Ok(self.listeners(Protocol::Tcp)?.iter().map(|listener| listener.at.port()).collect())
    }

    /// The selected [`listeners`](Self::listeners), with each wildcard replaced by the namespace's addresses of its
    /// family. Select few, because a Kubernetes node can have thousands of addresses.
    pub(crate) fn endpoints(
        &self,
        protocols: &[Protocol],
        is_selected: impl Fn(&Served) -> bool,
    ) -> Result<Vec<Served>> {
        let mut endpoints = Vec::new();
        for protocol in protocols {
            for listener in self.listeners(*protocol)?.iter().filter(|listener| is_selected(listener)) {
                for ip in self.reachable_at(listener.at.ip())? {
                    endpoints.push(Served { at: SocketAddr::new(ip, listener.at.port()), ..*listener });
                }
            }
        }
        Ok(endpoints)
    }

    fn reachable_at(&self, bound: IpAddr) -> Result<Vec<IpAddr>> {
        if !bound.is_unspecified() {
            return Ok(vec![bound]);
        }
        let mut ips = self.ips()?;
        if ips.contains(&Ipv4Addr::LOCALHOST.into()) {
            ips.push(HOST_NAME_ADDRESS.into());
        }
        ips.retain(|ip| ip.is_ipv4() == bound.is_ipv4());
        Ok(ips)
    }

    /// The TCP sockets that neither listen nor are in TIME-WAIT, once for each end that is in the namespace.
    pub(crate) fn tcp_sockets(&self) -> Result<&[Socket]> {
        Ok(fill(&self.tcp, || self.source.tcp_sockets())?)
    }

    /// The [`tcp_sockets`](Self::tcp_sockets) that have either end in one of these prefixes.
    pub(crate) fn tcp_sockets_with(&self, hosts: impl IntoIterator<Item = IpNet>) -> Result<Vec<&Socket>> {
        let sockets = self.tcp_sockets()?;
        let sorted = self.tcp_by_address.get_or_init(|| sort_by_address(sockets));
        let mut positions = BTreeSet::new();
        for net in hosts.into_iter().collect::<BTreeSet<_>>() {
            let first = sorted.partition_point(|(address, _)| *address < net.network());
            let inside = sorted[first..].iter().take_while(|(address, _)| net.contains(address));
            positions.extend(inside.map(|(_, position)| *position));
        }
        Ok(positions.into_iter().map(|position| &sockets[position]).collect())
    }

    /// The [open](Socket::is_open) TCP sockets.
    pub fn connections(&self) -> Result<impl Iterator<Item = &Socket>> {
        Ok(self.tcp_sockets()?.iter().filter(|socket| socket.is_open()))
    }

    /// The [writable](Socket::is_writable) TCP sockets.
    pub(crate) fn writable_tcp(&self) -> Result<impl Iterator<Item = &Socket>> {
        Ok(self.tcp_sockets()?.iter().filter(|socket| socket.is_writable()))
    }

    /// The [`tcp_sockets`](Self::tcp_sockets) and those in TIME-WAIT. The list is not stored, and can be long.
    pub(crate) fn recent_sockets(&self) -> Result<Vec<Socket>> {
        self.source.recent_sockets()
    }

    /// Those of the `wanted` [`connections`](Self::connections) that exist. A few lookups are faster than a listing,
    /// which walks the kernel's whole hash table.
    pub(crate) fn look_up(&self, wanted: &[Ends]) -> Result<Vec<Socket>> {
        const MAX_LOOKUPS: usize = 100;
        if wanted.is_empty() {
            return Ok(Vec::new());
        }
        if wanted.len() <= MAX_LOOKUPS && self.tcp.get().is_none() {
            return self.source.look_up(wanted);
        }
        let wanted: HashSet<_> = wanted.iter().collect();
        Ok(self.connections()?.filter(|socket| wanted.contains(&socket.ends())).copied().collect())
    }

    /// The UDP sockets that a process holds and has connected.
    pub(crate) fn connected_udp(&self) -> Result<&[Socket]> {
        Ok(fill(&self.connected_udp, || self.source.connected_udp())?)
    }

    /// The established TCP connections that conntrack tracks, both local and forwarded.
    pub(crate) fn tracked(&self) -> Result<&[TrackedConnection]> {
        Ok(fill(&self.tracked, || self.source.tracked())?)
    }

    /// Like [`tracked`](Self::tracked), with the connections that are opening or closing.
    pub(crate) fn tracked_in_any_state(&self) -> Result<&[TrackedConnection]> {
        Ok(fill(&self.tracked_in_any_state, || self.source.tracked_in_any_state())?)
    }

    /// The processes of the whole host, because a process can hold a socket of any namespace.
    pub(crate) fn processes(&self) -> &ProcessTable {
        &self.processes
    }

    /// The processes that run in the namespace.
    pub(crate) fn pids(&self) -> Result<Vec<ProcessId>> {
        Ok(self.processes.in_netns(self.ns()?.id()?))
    }

    /// What distinguishes these processes of the namespace from other programs.
    pub(crate) fn identify(&self, pids: &[ProcessId]) -> Result<Identity> {
        self.source.identify(self, pids)
    }
}

fn sort_by_address(sockets: &[Socket]) -> Vec<(IpAddr, usize)> {
    let mut sorted = Vec::new();
    for (position, socket) in sockets.iter().enumerate() {
        sorted.push((socket.local.ip(), position));
        sorted.push((socket.remote.ip(), position));
    }
    sorted.sort_unstable();
    sorted
}

/// A failed read is not stored.
fn fill<T>(cell: &OnceLock<T>, read: impl FnOnce() -> Result<T>) -> Result<&T> {
    if let Some(value) = cell.get() {
        return Ok(value);
    }
    let value = read()?;
    Ok(cell.get_or_init(|| value))
}

#[cfg(test)]
mod tests {
    use super::description::Description;
    use super::*;

    #[test]
    fn a_wildcard_stands_for_the_addresses_of_its_family() {
        for (bound, expected) in [
            ("0.0.0.0:80", "127.0.0.1:80 10.0.0.1:80 127.0.1.1:80"),
            ("[::]:80", "[::1]:80 [fd00::1]:80"),
            ("127.0.0.9:80", "127.0.0.9:80"),
        ] {
            let host = Description::host("10.0.0.1/24 fd00::1/64").listener(ProcessId(7), bound);
            let endpoints = host.snapshot().endpoints(&[Protocol::Tcp], |_| true).unwrap();
            let endpoints: Vec<_> = endpoints.iter().map(|endpoint| endpoint.at.to_string()).collect();
            assert_eq!(endpoints.join(" "), expected);
        }
    }
}
