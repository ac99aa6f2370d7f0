//! The listening sockets of the peers at the start of `hush`. A server has stopped once one of them is closed.
//!
//! Packets do not show that. The host of a running server also sends FINs, resets connections that the server has
//! forgotten, and refuses clients at addresses that the server has not bound.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use super::process::SocketProcesses;
use crate::fault::{Fault, ResolvedPeer, is_single};
use crate::id::{Inode, NetnsId};
use crate::linux::netlink::sockets::Served;

#[derive(Debug, Default)]
pub(crate) struct Listeners {
    /// The TCP and UDP sockets, by each address of their server.
    by_address: BTreeMap<SocketAddr, BTreeSet<Inode>>,
    /// The servers' namespaces other than the target.
    pub(crate) namespaces: BTreeSet<NetnsId>,
}

/// What has become of a server during the fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ServerState {
    Running,
    /// It may have restarted since.
    Stopped,
    /// It had no visible socket at the start: it is on another machine, was not running, or cannot be inspected.
    Unseen,
}

impl Listeners {
    /// Adds those `endpoints` of a namespace that the fault names. `own_addresses` are the namespace's.
    pub(crate) fn add(&mut self, fault: &Fault, endpoints: &[Served], own_addresses: &[IpAddr]) {
        for served in endpoints {
            let port = served.at.port();
            for peer in fault.peers.iter().filter(|peer| peer.names(served.at.ip(), port)) {
                let mut addresses = addresses_of_same_name(peer, fault);
                addresses.retain(|address| own_addresses.contains(address));
                addresses.push(served.at.ip());
                for address in addresses {
                    self.by_address.entry(SocketAddr::new(address, port)).or_default().insert(served.inode);
                }
            }
        }
    }

    pub(crate) fn inodes(&self) -> BTreeSet<Inode> {
        self.by_address.values().flatten().copied().collect()
    }

    /// Drops the sockets whose processes playdead cannot inspect, because they would later seem to be closed.
    pub(crate) fn keep_visible(&mut self, processes: &SocketProcesses) {
        for inodes in self.by_address.values_mut() {
            inodes.retain(|inode| processes.contains_key(inode));
        }
    }

    /// The state of the server whose host sent a packet from `source`. `processes` are the current holders of the
    /// [`inodes`](Self::inodes).
    pub(super) fn state_at(&self, source: SocketAddr, fault: &Fault, processes: &SocketProcesses) -> ServerState {
        let inodes = self.inodes_behind(source, fault);
        if inodes.is_empty() {
            ServerState::Unseen
        } else if inodes.iter().all(|inode| processes.contains_key(inode)) {
            ServerState::Running
        } else {
            ServerState::Stopped
        }
    }

    /// A related port or an outgoing connection does not identify one server. Neither does an ICMP error, whose
    /// recorded port is its type and code.
    fn inodes_behind(&self, source: SocketAddr, fault: &Fault) -> BTreeSet<Inode> {
        let is_at_source = |peer: &&ResolvedPeer| peer.is_named() && peer.net.contains(&source.ip());
        let named: Vec<_> = fault.peers.iter().filter(is_at_source).collect();
        if named.is_empty() {
            return self.inodes();
        }
        if named.iter().any(|peer| peer.names(source.ip(), source.port())) {
            return self.by_address.get(&source).cloned().unwrap_or_default();
        }
        let at_address = self.by_address.iter().filter(|(at, _)| at.ip() == source.ip());
        at_address.flat_map(|(_, inodes)| inodes).copied().collect()
    }
}

/// The addresses that the peer's name resolved to. A server at `localhost` may bind only 127.0.0.1 or only `::1`.
fn addresses_of_same_name(peer: &ResolvedPeer, fault: &Fault) -> Vec<IpAddr> {
    if !peer.is_named() || peer.label.is_none() {
        return Vec::new();
    }
    let namesakes = fault.peers.iter().filter(|other| other.label == peer.label && is_single(&other.net));
    namesakes.map(|other| other.net.addr()).collect()
}
