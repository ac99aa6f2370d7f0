//! The listening sockets of the peers at the start of `hush`. Only their end shows that a server has stopped.
//!
//! Packets do not show it. The host of a running server also sends FINs, resets connections that the server has
//! forgotten, and refuses clients at addresses that the server has not bound.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use anyhow::Result;

use super::processes::SocketProcesses;
use super::start::Start;
use crate::fault::{Fault, ResolvedPeer, is_single};
use crate::linux::netlink::sockets::Protocol;
use crate::linux::snapshot::{Snapshot, WantedPeer};

/// The inodes of the TCP and UDP sockets, by each address of their server.
#[derive(Debug, Default)]
pub(super) struct Listeners(BTreeMap<SocketAddr, BTreeSet<u32>>);

/// What has become of a server during the fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Server {
    Running,
    Stopped,
    /// It is on another machine, or had already stopped.
    Unseen,
}

impl Listeners {
    pub(super) fn read(fault: &Fault, target: &Snapshot, start: &Start) -> Result<Self> {
        let mut wanted = Vec::new();
        for peer in fault.peers.iter().filter(|peer| peer.is_named() && is_single(&peer.net)) {
            let address = peer.net.addr();
            if !address.is_loopback() && !start.addresses.contains(&address) {
                let clients = start.clients.iter().filter(|flow| flow.destination.ip() == address);
                wanted.push(WantedPeer::new(peer.net, clients.map(|flow| (flow.destination, flow.source))));
            }
        }

        let mut listeners = Self::default();
        listeners.add_namespace(target, fault)?;
        for located in target.locate(wanted)? {
            // The peer's namespace may be disappearing.
            let _ = listeners.add_namespace(&located.snapshot, fault);
        }
        Ok(listeners)
    }

    pub(super) fn inodes(&self) -> BTreeSet<u32> {
        self.0.values().flatten().copied().collect()
    }

    /// Drops the sockets whose processes playdead cannot inspect, because they would later seem to be closed.
    pub(super) fn keep_visible(&mut self, processes: &SocketProcesses) {
        for inodes in self.0.values_mut() {
            inodes.retain(|inode| processes.contains_key(inode));
        }
    }

    /// The server that a packet from `source` speaks for. `processes` are those of the [`inodes`](Self::inodes) now.
    pub(super) fn server_at(&self, source: SocketAddr, fault: &Fault, processes: &SocketProcesses) -> Server {
        let is_named = fault.peers.iter().any(|peer| peer.is_named() && peer.names(source.ip(), source.port()));
        // A related port, an outgoing connection or an ICMP error may belong to any of the servers.
        let inodes = if is_named { self.0.get(&source).cloned().unwrap_or_default() } else { self.inodes() };

        if inodes.is_empty() {
            Server::Unseen
        } else if inodes.iter().all(|inode| processes.contains_key(inode)) {
            Server::Running
        } else {
            Server::Stopped
        }
    }

    fn add_namespace(&mut self, namespace: &Snapshot, fault: &Fault) -> Result<()> {
        let own_addresses = namespace.ips()?;
        for served in namespace.endpoints(&Protocol::ALL, |served| has_peer_at(fault, served.at.port()))? {
            let port = served.at.port();
            for peer in fault.peers.iter().filter(|peer| peer.names(served.at.ip(), port)) {
                let mut addresses = addresses_of_same_name(peer, fault);
                addresses.retain(|address| own_addresses.contains(address));
                addresses.push(served.at.ip());
                for address in addresses {
                    self.0.entry(SocketAddr::new(address, port)).or_default().insert(served.inode);
                }
            }
        }
        Ok(())
    }
}

fn has_peer_at(fault: &Fault, port: u16) -> bool {
    fault.peers.iter().any(|peer| peer.ports.is_none_or(|ports| ports.contains(port)))
}

/// For example, `localhost` stands for 127.0.0.1 and `::1`, and a server may bind only one of them.
fn addresses_of_same_name(peer: &ResolvedPeer, fault: &Fault) -> Vec<IpAddr> {
    if !peer.is_named() || peer.label.is_none() {
        return Vec::new();
    }
    let namesakes = fault.peers.iter().filter(|other| other.label == peer.label && is_single(&other.net));
    namesakes.map(|other| other.net.addr()).collect()
}
