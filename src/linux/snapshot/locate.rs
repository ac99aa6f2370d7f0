//! Finds the namespace of a peer on this host.
//!
//! An address alone does not identify a namespace, because separate networks reuse addresses. The namespace must also
//! be at the far end of a veth device, or hold the peer's end of most of the known connections. Once a namespace is
//! identified for one peer, it counts for every peer whose address it has.

use std::collections::HashSet;
use std::hash::Hash;
use std::net::IpAddr;

use anyhow::Result;
use ipnet::IpNet;

use super::Snapshot;
use super::source::Namespaces;
use crate::linux::netlink::route::Interface;
use crate::linux::netlink::sockets::{Ends, Socket};

/// Maximum number of connections that are looked up to identify the namespace of a peer.
const MAX_SAMPLED_CONNECTIONS: usize = 3;

/// A peer's end of a connection, as far as the caller knows it.
pub(crate) trait KnownConnection: Clone + Eq + Hash {
    /// Those of the `connections` that are sockets of the namespace.
    fn found_in(namespace: &Snapshot, connections: &[Self]) -> Result<HashSet<Self>>;
}

/// The peer's address comes first.
impl KnownConnection for Ends {
    fn found_in(namespace: &Snapshot, connections: &[Self]) -> Result<HashSet<Self>> {
        Ok(namespace.look_up(connections)?.iter().map(Socket::ends).collect())
    }
}

/// A peer to look for.
pub(crate) struct WantedPeer<C = Ends> {
    net: IpNet,
    sample: Vec<C>,
    may_be_in_several: bool,
}

impl WantedPeer {
    /// Finds every namespace behind a veth device that has the address. Several backends can share a virtual one.
    pub(crate) fn by_address(net: IpNet) -> Self {
        Self { net, sample: Vec::new(), may_be_in_several: true }
    }
}

impl<C: KnownConnection> WantedPeer<C> {
    /// Finds the first namespace of a single address, and all namespaces of a prefix.
    pub(crate) fn new(net: IpNet, connections: impl IntoIterator<Item = C>) -> Self {
        let sample = connections.into_iter().take(MAX_SAMPLED_CONNECTIONS).collect();
        Self { net, sample, may_be_in_several: net.prefix_len() < net.max_prefix_len() }
    }

    /// An unrelated network can have one identical connection, and the peer can have closed one since the listing.
    fn has_most_connections_among(&self, found: &HashSet<C>) -> bool {
        let count = self.sample.iter().filter(|connection| found.contains(connection)).count();
        2 * count > self.sample.len()
    }

    fn has_address_among(&self, ips: &[IpAddr]) -> bool {
        ips.iter().any(|ip| self.net.contains(ip))
    }
}

/// Every namespace has the loopback addresses.
fn distinctive_ips(namespace: &Snapshot) -> Result<Vec<IpAddr>> {
    let mut ips = namespace.ips()?;
    ips.retain(|ip| !ip.is_loopback());
    Ok(ips)
}

/// The namespace of some wanted peers.
pub(crate) struct Located {
    pub(crate) snapshot: Snapshot<'static>,
    pub(crate) peers: Vec<IpNet>,
}

impl Snapshot<'_> {
    /// Yields the namespaces of the peers, and stops searching once all are found. A namespace that cannot be entered
    /// has no peers.
    pub(crate) fn locate<C: KnownConnection>(
        &self,
        mut wanted: Vec<WantedPeer<C>>,
    ) -> Result<impl Iterator<Item = Located>> {
        if !wanted.is_empty() && !self.has_veth()? {
            wanted.retain(|peer| !peer.sample.is_empty());
        }
        let mut candidates = self.namespaces_if(!wanted.is_empty())?;
        Ok(std::iter::from_fn(move || {
            while !wanted.is_empty() {
                let candidate = candidates.next()?;
                let peers = self.take_peers_in(&candidate, &mut wanted).unwrap_or_default();
                if !peers.is_empty() {
                    return Some(Located { snapshot: candidate, peers });
                }
            }
            None
        }))
    }

    /// Returns the wanted peers that are in `candidate`, and stops looking for those that cannot be elsewhere too.
    fn take_peers_in<C: KnownConnection>(
        &self,
        candidate: &Snapshot,
        wanted: &mut Vec<WantedPeer<C>>,
    ) -> Result<Vec<IpNet>> {
        let is_linked = !self.devices_to(candidate)?.is_empty();
        let mut ips = if is_linked { distinctive_ips(candidate)? } else { Vec::new() };

        // Connections also reveal an address that no device has, such as that of a local route.
        let mut found = HashSet::new();
        if !wanted.iter().any(|peer| peer.has_address_among(&ips)) {
            let samples: Vec<_> = wanted.iter().flat_map(|peer| peer.sample.clone()).collect();
            found = C::found_in(candidate, &samples)?;
            if !wanted.iter().any(|peer| peer.has_most_connections_among(&found)) {
                return Ok(Vec::new());
            }
            ips = distinctive_ips(candidate)?;
        }

        let mut peers = Vec::new();
        wanted.retain(|peer| {
            let is_there = peer.has_most_connections_among(&found) || peer.has_address_among(&ips);
            if is_there {
                peers.push(peer.net);
            }
            !is_there || peer.may_be_in_several
        });
        Ok(peers)
    }

    /// The namespaces at the far ends of the veth devices, except for those that cannot be opened.
    pub(crate) fn linked(&self) -> Result<impl Iterator<Item = Snapshot<'static>>> {
        let candidates = self.namespaces_if(self.has_veth()?)?;
        Ok(candidates.filter(|other| self.devices_to(other).is_ok_and(|devices| !devices.is_empty())))
    }

    /// The veth devices whose far end is in the other namespace.
    pub(crate) fn devices_to(&self, other: &Snapshot) -> Result<Vec<&Interface>> {
        if !self.has_veth()? {
            return Ok(Vec::new());
        }
        let Some(number) = self.number_of(other) else { return Ok(Vec::new()) };
        Ok(self.interfaces()?.iter().filter(|device| device.far_netns == Some(number)).collect())
    }

    /// The devices of the other namespace that are the far ends of this one's veth devices.
    pub(crate) fn far_ends_in<'o>(&self, other: &'o Snapshot) -> Result<Vec<&'o Interface>> {
        let near_ends = self.devices_to(other)?;
        // A macvlan device also names its parent, but the parent does not name it.
        let is_far_end = |far: &&Interface| {
            let is_pair = |near: &&Interface| near.far_index == Some(far.index) && far.far_index == Some(near.index);
            far.far_netns.is_some() && near_ends.iter().any(is_pair)
        };
        Ok(other.interfaces()?.iter().filter(is_far_end).collect())
    }

    /// The ID of the other namespace, as in [`Interface::far_netns`].
    pub(crate) fn number_of(&self, other: &Snapshot) -> Option<u32> {
        self.source.number_of(other)
    }

    fn has_veth(&self) -> Result<bool> {
        Ok(self.interfaces()?.iter().any(|device| device.far_netns.is_some()))
    }

    /// The TCP sockets of all namespaces that no program holds, and that still have something to send.
    pub(crate) fn orphans_on_machine(&self) -> Result<Vec<Socket>> {
        let mut sockets = self.tcp_sockets()?.to_vec();
        for other in self.source.namespaces(&self.processes)? {
            sockets.extend(other.tcp_sockets().unwrap_or_default());
        }
        sockets.retain(|socket| !socket.is_held() && socket.unsent > 0);
        Ok(sockets)
    }

    fn namespaces_if(&self, is_needed: bool) -> Result<Namespaces> {
        if is_needed { self.source.namespaces(&self.processes) } else { Ok(Box::new(std::iter::empty())) }
    }
}

#[cfg(test)]
mod tests {
    use super::super::description::{Description, ends};
    use super::*;
    use crate::id::ProcessId;

    const CONNECTIONS: [&str; 3] =
        ["10.0.0.2:80>10.0.0.1:40001", "10.0.0.2:80>10.0.0.1:40002", "10.0.0.2:80>10.0.0.1:40003"];

    /// A namespace with the peer's address and some of its connections. Its listener names it.
    fn server(name: u16, connections: &[&str]) -> Description {
        let server = Description::host("10.0.0.2/24").listener(ProcessId(7), &format!("0.0.0.0:{name}"));
        connections.iter().fold(server, |server, connection| server.connection(ProcessId(7), connection))
    }

    fn locate(client: &Description, peer: &str, known: &[&str]) -> Vec<u16> {
        let wanted = vec![WantedPeer::new(peer.parse().unwrap(), known.iter().copied().map(ends))];
        let snapshot = client.snapshot();
        let found = snapshot.locate(wanted).unwrap();
        found.flat_map(|located| located.snapshot.listening_ports().unwrap()).collect()
    }

    #[test]
    fn a_namespace_needs_a_veth_or_most_connections_besides_the_address() {
        let client = Description::host("10.0.0.1/24");
        let with_local_route = Description::host("10.0.0.9/24")
            .listener(ProcessId(7), "0.0.0.0:3")
            .connection(ProcessId(7), CONNECTIONS[0]);
        for (case, client, known, expected) in [
            ("address only", client.clone().unlinked(server(1, &[])), &CONNECTIONS[..0], vec![]),
            ("veth", client.clone().unlinked(server(1, &[])).linked(server(2, &[])), &[], vec![2]),
            ("veth without the address", client.clone().linked(with_local_route), &CONNECTIONS[..1], vec![3]),
            ("one of three", client.clone().unlinked(server(1, &CONNECTIONS[..1])), &CONNECTIONS, vec![]),
            ("two of three", client.clone().unlinked(server(1, &CONNECTIONS[1..])), &CONNECTIONS, vec![1]),
            (
                "behind an unrelated network",
                client.clone().unlinked(server(1, &CONNECTIONS[..1])).unlinked(server(2, &CONNECTIONS)),
                &CONNECTIONS[..2],
                vec![2],
            ),
        ] {
            assert_eq!(locate(&client, "10.0.0.2/32", known), expected, "{case}");
        }
    }

    #[test]
    fn an_address_is_in_one_namespace_a_prefix_in_many_and_loopback_in_none() {
        let router = Description::host("10.0.0.1/24").linked(server(1, &[])).linked(server(2, &[]));
        for (peer, expected) in [("10.0.0.2/32", vec![1]), ("10.0.0.0/24", vec![1, 2]), ("127.0.0.1/32", vec![])] {
            assert_eq!(locate(&router, peer, &[]), expected, "{peer}");
        }

        let virtual_address = WantedPeer::by_address("10.0.0.2/32".parse().unwrap());
        assert_eq!(router.snapshot().locate(vec![virtual_address]).unwrap().count(), 2);
    }
}
