//! Searches a long list of peers, so that two lists need no comparison of every pair.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use ipnet::IpNet;

use super::{Ports, ResolvedPeer, has_endpoint};

/// A list of peers, with or without an index.
pub(in crate::fault) trait Endpoints {
    /// Whether a peer includes this address and port.
    fn has(&self, endpoint: SocketAddr) -> bool;
}

impl Endpoints for Vec<ResolvedPeer> {
    fn has(&self, endpoint: SocketAddr) -> bool {
        has_endpoint(self, endpoint)
    }
}

impl Endpoints for PeerIndex {
    fn has(&self, endpoint: SocketAddr) -> bool {
        self.covers(&ResolvedPeer {
            net: endpoint.ip().into(),
            ports: Some(Ports::single(endpoint.port())),
            label: None,
        })
    }
}

/// The addresses and ports of a list of peers.
pub(crate) struct PeerIndex {
    /// Sorted. Two prefixes are either disjoint or nested, and a prefix sorts before those that it contains.
    entries: Vec<Entry>,
    prefix_lengths: BTreeSet<u8>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    net: IpNet,
    first_port: u32,
    /// In the index, the highest of this entry and the earlier ones with the same prefix.
    last_port: u32,
}

impl Entry {
    fn of(peer: &ResolvedPeer) -> Self {
        let net = peer.net.trunc();
        match peer.ports {
            Some(ports) => Self { net, first_port: ports.first.into(), last_port: ports.last.into() },
            // No range of ports covers a whole host.
            None => Self { net, first_port: 0, last_port: u32::MAX },
        }
    }
}

impl PeerIndex {
    pub(crate) fn new<'a>(peers: impl IntoIterator<Item = &'a ResolvedPeer>) -> Self {
        Self::of_entries(peers.into_iter().map(Entry::of).collect())
    }

    /// The index of whole hosts.
    pub(crate) fn of_nets(nets: impl IntoIterator<Item = IpNet>) -> Self {
        Self::of_entries(nets.into_iter().map(|net| Entry::of(&ResolvedPeer::of_net(net))).collect())
    }

    fn of_entries(mut entries: Vec<Entry>) -> Self {
        entries.sort_unstable();
        let mut prefix_lengths = BTreeSet::new();
        for same_net in entries.chunk_by_mut(|one, other| one.net == other.net) {
            prefix_lengths.insert(same_net[0].net.prefix_len());
            let mut highest = 0;
            for entry in same_net {
                highest = entry.last_port.max(highest);
                entry.last_port = highest;
            }
        }
        Self { entries, prefix_lengths }
    }

    /// Whether one of the peers [covers](ResolvedPeer::covers) this one.
    pub(crate) fn covers(&self, peer: &ResolvedPeer) -> bool {
        let Entry { net, first_port, last_port } = Entry::of(peer);
        self.supernets(net).any(|outer| self.has_range(outer, first_port, last_port))
    }

    /// Whether one of the peers [overlaps](ResolvedPeer::meets) this one.
    pub(crate) fn meets(&self, peer: &ResolvedPeer) -> bool {
        let Entry { net, first_port, last_port } = Entry::of(peer);
        if self.supernets(net).any(|outer| self.has_range(outer, last_port, first_port)) {
            return true;
        }
        let later = &self.entries[self.entries.partition_point(|entry| entry.net <= net)..];
        let mut inner = later.iter().take_while(|entry| net.contains(&entry.net));
        inner.any(|entry| entry.first_port <= last_port && first_port <= entry.last_port)
    }

    /// The prefixes that contain `net` and could be in the index, including itself.
    fn supernets(&self, net: IpNet) -> impl Iterator<Item = IpNet> {
        let lengths = self.prefix_lengths.range(..=net.prefix_len());
        lengths.map(move |length| IpNet::new_assert(net.addr(), *length).trunc())
    }

    /// Whether a peer with exactly this prefix has ports that start and end within these limits.
    fn has_range(&self, net: IpNet, max_first: u32, min_last: u32) -> bool {
        let end = self.entries.partition_point(|entry| (entry.net, entry.first_port) <= (net, max_first));
        self.entries[..end].last().is_some_and(|entry| entry.net == net && entry.last_port >= min_last)
    }
}
