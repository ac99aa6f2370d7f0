//! Answers the queries of a snapshot from the kernel. No other code lists a namespace's addresses or sockets.

use std::borrow::Borrow;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Result;

use super::ping::{self, HopCounts};
use super::source::{Namespaces, Source};
use super::{Identity, Snapshot, fill, multicast};
use crate::id::ProcessId;
use crate::linux::netlink::conntrack::{self, TrackedConnection};
use crate::linux::netlink::route::{Address, Interface, Neighbour, NextHop, Route, RouteSocket};
use crate::linux::netlink::sockets::{DiagSocket, Ends, Protocol, Served, Socket};
use crate::linux::netns::NetNs;
use crate::linux::process::table::ProcessTable;
use crate::linux::{namespaces, sysctl};

/// A namespace, owned or borrowed. Its netlink sockets stay open, because entering a namespace takes a thread.
pub(super) struct Live<N> {
    ns: N,
    route_socket: OnceLock<RouteSocket>,
    diag_socket: OnceLock<DiagSocket>,
}

impl<N: Borrow<NetNs>> Live<N> {
    pub(super) fn new(ns: N) -> Self {
        Self { ns, route_socket: OnceLock::new(), diag_socket: OnceLock::new() }
    }

    fn routes(&self) -> Result<&RouteSocket> {
        fill(&self.route_socket, || RouteSocket::open(self.ns.borrow()))
    }

    fn sockets(&self) -> Result<&DiagSocket> {
        fill(&self.diag_socket, || DiagSocket::open(self.ns.borrow()))
    }
}

impl<N: Borrow<NetNs> + Send + Sync> Source for Live<N> {
    fn ns(&self) -> Result<&NetNs> {
        Ok(self.ns.borrow())
    }

    fn interfaces(&self) -> Result<Vec<Interface>> {
        self.routes()?.interfaces()
    }

    fn addresses(&self) -> Result<Vec<Address>> {
        self.routes()?.addresses()
    }

    fn neighbours(&self) -> Result<Vec<Neighbour>> {
        self.routes()?.neighbours()
    }

    fn next_hops(&self) -> Result<Vec<NextHop>> {
        self.routes()?.next_hops()
    }

    fn route_to(&self, address: IpAddr) -> Result<Option<Route>> {
        Ok(self.routes()?.route_to(address))
    }

    fn hop_counts(&self, hosts: &[IpAddr], timeout: Duration) -> Result<HopCounts> {
        ping::hops(self.ns.borrow(), hosts, timeout)
    }

    fn sysctl(&self, key: &str) -> Result<Option<String>> {
        sysctl::get(self.ns.borrow(), key)
    }

    fn multicast_groups(&self) -> Result<BTreeSet<IpAddr>> {
        multicast::joined_groups(self.ns.borrow())
    }

    fn listeners(&self, protocol: Protocol) -> Result<Vec<Served>> {
        self.sockets()?.listeners(protocol)
    }

    fn tcp_sockets(&self) -> Result<Vec<Socket>> {
        self.sockets()?.tcp_sockets()
    }

    fn recent_sockets(&self) -> Result<Vec<Socket>> {
        self.sockets()?.recent_sockets()
    }

    fn look_up(&self, wanted: &[Ends]) -> Result<Vec<Socket>> {
        Ok(self.sockets()?.look_up(wanted))
    }

    fn connected_udp(&self) -> Result<Vec<Socket>> {
        self.sockets()?.connected_udp()
    }

    fn tracked(&self) -> Result<Vec<TrackedConnection>> {
        conntrack::established(self.ns.borrow())
    }

    fn tracked_in_any_state(&self) -> Result<Vec<TrackedConnection>> {
        conntrack::in_any_state(self.ns.borrow())
    }

    fn identify(&self, snapshot: &Snapshot, pids: &[ProcessId]) -> Result<Identity> {
        Identity::read(snapshot, pids)
    }

    fn namespaces(&self, processes: &Arc<ProcessTable>) -> Result<Namespaces> {
        let opened = namespaces::all(Arc::clone(processes))?.flatten();
        let processes = Arc::clone(processes);
        Ok(Box::new(opened.map(move |found| Snapshot::new(Box::new(Live::new(found.ns)), Arc::clone(&processes)))))
    }

    fn number_of(&self, other: &Snapshot) -> Option<u32> {
        self.routes().ok()?.number_of(other.ns().ok()?)
    }
}
