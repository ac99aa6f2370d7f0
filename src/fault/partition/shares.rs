//! The partition planner: decides what each namespace blocks.
//!
//! A namespace's part of a partition is its *share*. Packets are dropped where they arrive, so a sender sees only what
//! it would see with a broken link.
//!
//! A share blocks the other side's MAC addresses as well as its IP addresses, and accepts a blocked IP address from a
//! MAC address of its own side. A virtual address therefore belongs to the side that has it at the moment.
//!
//! Processes in one namespace are told apart by their cgroups. The connections that cross the partition at the
//! injection are blocked by their ports, so a new connection that reuses both ports is blocked too. Such a partition
//! and `slow` on loopback overwrite each other's packet tags.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use super::Partition;
use crate::fault::macs::{Mac, MacAddresses};
use crate::fault::peer::{ResolvedPeer, has_host};
use crate::fault::text::list::joined;

/// What the planner knows about a node.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct NodeFacts {
    pub(crate) name: String,
    /// Equal for nodes in the same network namespace. `None` if the node is known only by its addresses.
    pub(crate) namespace: Option<String>,
    /// The addresses of the namespace, grouped by device.
    pub(crate) devices: Vec<Vec<IpAddr>>,
    /// The MAC address of the device that has each routable address.
    pub(crate) macs: BTreeMap<IpAddr, Mac>,
    /// The addresses that the user gave. If empty, those of the devices are used.
    pub(crate) declared: Vec<IpAddr>,
    /// The file that `declared` comes from. Only addresses from a file are verified.
    pub(crate) declared_in: Option<String>,
    /// The ports that identify the node's process in a shared namespace.
    pub(crate) ports: Vec<u16>,
    /// The addresses and ports of the host that lead to the namespace.
    pub(crate) published: Vec<ResolvedPeer>,
}

/// One namespace's part of a partition.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Share {
    /// The index of a node in that namespace.
    pub(crate) node: usize,
    pub(crate) blocked: Blocked,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Blocked {
    /// Packets from some addresses, and to some published ports. An empty share writes no rules, but can replace an
    /// older partition.
    Addresses { from: Vec<ResolvedPeer>, to: Vec<ResolvedPeer>, macs: MacAddresses },
    /// Packets between processes of the namespace.
    Processes(Vec<Process>),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) name: String,
    pub(crate) listens_at: Vec<SocketAddr>,
    /// Indices of the processes whose packets it does not receive.
    pub(crate) blocked: Vec<u32>,
}

/// Whether another host can reach the address without naming a device.
pub(crate) fn is_routable(address: &IpAddr) -> bool {
    !address.is_loopback() && !is_link_local(address)
}

/// Whether it is an IPv6 link-local address.
pub(crate) fn is_link_local(address: &IpAddr) -> bool {
    matches!(address, IpAddr::V6(address) if address.is_unicast_link_local())
}

/// The addresses that more than one namespace has, such as that of `docker0`.
pub(crate) fn shared_addresses<'a>(nodes: impl IntoIterator<Item = &'a NodeFacts>) -> HashSet<IpAddr> {
    let mut first_owners = HashMap::new();
    let mut shared = HashSet::new();
    for node in nodes {
        for address in node.devices.iter().flatten() {
            if *first_owners.entry(address).or_insert(&node.namespace) != &node.namespace {
                shared.insert(*address);
            }
        }
    }
    shared
}

impl NodeFacts {
    pub(crate) fn has_address(&self, address: &IpAddr) -> bool {
        self.devices.iter().any(|device| device.contains(address))
    }

    /// The addresses that identify the node. Detected ones are left out if they are in [`shared_addresses`].
    pub(crate) fn own_addresses(&self, shared: &HashSet<IpAddr>) -> Vec<IpAddr> {
        self.addresses_except(|address| shared.contains(address))
    }

    /// Describes the change if the namespace has exchanged one of its addresses for a new one.
    pub(crate) fn find_move(&self, current: &Self) -> Option<String> {
        let old = self.detected().into_iter().find(|address| !current.has_address(address))?;
        let new = current.detected().into_iter().find(|address| !self.has_address(address))?;
        Some(format!("{} moved from {old} to {new}", self.name))
    }

    fn addresses_not_of(&self, others: &[&Self]) -> Vec<IpAddr> {
        self.addresses_except(|address| others.iter().any(|other| other.has_address(address)))
    }

    fn addresses_except(&self, is_shared: impl Fn(&IpAddr) -> bool) -> Vec<IpAddr> {
        if !self.declared.is_empty() {
            return self.declared.clone();
        }
        let mut addresses = self.detected();
        addresses.retain(|address| !is_shared(address));
        addresses
    }

    /// The routable addresses of the namespace, IPv4 first.
    pub(crate) fn detected(&self) -> Vec<IpAddr> {
        let mut addresses: Vec<_> = self.devices.iter().flatten().copied().filter(is_routable).collect();
        addresses.sort_by_key(IpAddr::is_ipv6);
        addresses
    }

    /// Blocking an address that the node does not have would cut nothing.
    fn verify_declared(&self) -> Result<(), String> {
        let wrong = self.declared.iter().find(|address| is_routable(address) && !self.has_address(address));
        let (Some(wrong), Some(file), Some(_)) = (wrong, &self.declared_in, &self.namespace) else { return Ok(()) };
        let actual = self.detected();
        let actual = if actual.is_empty() { "none".to_owned() } else { joined(actual, ", ") };
        Err(format!("{file}: node {} does not have the address {wrong}; its addresses: {actual}", self.name))
    }

    /// The addresses that block this node without blocking any of the `connected` nodes.
    fn targets(&self, connected: &[&Self]) -> Result<Vec<ResolvedPeer>, String> {
        let name = &self.name;
        let addresses = self.addresses_not_of(connected);
        if addresses.is_empty() {
            return Err(format!("node {name} has no unique address to block"));
        }
        if let Some(loopback) = addresses.iter().find(|address| address.is_loopback()) {
            return Err(format!("other hosts cannot reach node {name} at {loopback}; change or remove that address"));
        }
        // IPv6 multicast is sent from the link-local address of the same device.
        let devices = self.devices.iter().filter(|device| addresses.iter().any(|address| device.contains(address)));
        let link_local = devices.flatten().filter(|address| is_link_local(address));
        let link_local = link_local.filter(|address| !connected.iter().any(|other| other.has_address(address)));
        let named = |address: &IpAddr| ResolvedPeer { net: (*address).into(), ports: None, label: Some(name.clone()) };
        Ok(addresses.iter().map(named).chain(link_local.copied().map(ResolvedPeer::implied)).collect())
    }
}

/// Returns one share per namespace, the empty ones last.
pub(crate) fn plan_shares(partition: &Partition, nodes: &[NodeFacts]) -> Result<Vec<Share>, String> {
    let planner = Planner { cuts: partition.cuts(), nodes };
    for node in nodes.iter().filter(|node| planner.is_blocked(node)) {
        node.verify_declared()?;
    }
    let mut shares: Vec<_> = planner.between_processes().into_iter().collect();
    let separates_processes = !shares.is_empty();

    let mut receivers: Vec<_> = (0..nodes.len()).map(|index| (index, planner.senders_to(&nodes[index]))).collect();
    receivers.sort_by_key(|(_, senders)| senders.is_empty());
    for (index, senders) in receivers {
        let node = &nodes[index];
        if node.namespace.is_none() {
            if senders.is_empty() {
                continue;
            }
            return Err(format!(
                "cannot inject rules on node {}, which has only addresses; set netns, pid, container, pod, node or via",
                node.name
            ));
        }
        match shares.iter().map(|share| &nodes[share.node]).find(|other| other.namespace == node.namespace) {
            None => shares.push(Share { node: index, blocked: planner.blocked_at(node, &senders)? }),
            Some(other)
                if !separates_processes && planner.is_affected(node) && senders != planner.senders_to(other) =>
            {
                return Err(format!(
                    "cannot separate {} and {}: they share a network namespace, but other partitioned nodes \
                     are outside it",
                    other.name, node.name
                ));
            }
            Some(_) => {}
        }
    }
    shares.sort_by_key(
        |share| matches!(&share.blocked, Blocked::Addresses { from, to, .. } if from.len() + to.len() == 0),
    );
    Ok(shares)
}

struct Planner<'a> {
    /// Pairs of sender and receiver.
    cuts: Vec<(&'a str, &'a str)>,
    nodes: &'a [NodeFacts],
}

impl Planner<'_> {
    fn is_cut(&self, sender: &NodeFacts, receiver: &NodeFacts) -> bool {
        self.cuts.contains(&(&sender.name, &receiver.name))
    }

    fn is_blocked(&self, node: &NodeFacts) -> bool {
        self.cuts.iter().any(|(sender, _)| *sender == node.name)
    }

    fn is_affected(&self, node: &NodeFacts) -> bool {
        self.cuts.iter().any(|(sender, receiver)| *sender == node.name || *receiver == node.name)
    }

    /// Indices of the nodes whose packets `receiver` drops.
    fn senders_to(&self, receiver: &NodeFacts) -> Vec<usize> {
        let blocked: Vec<_> = self.cuts.iter().filter(|(_, to)| *to == receiver.name).map(|(from, _)| *from).collect();
        (0..self.nodes.len()).filter(|index| blocked.contains(&self.nodes[*index].name.as_str())).collect()
    }

    fn blocked_at(&self, node: &NodeFacts, senders: &[usize]) -> Result<Blocked, String> {
        let neighbours: Vec<_> = self.nodes.iter().filter(|other| other.namespace == node.namespace).collect();
        let published = |is_selected: &dyn Fn(&NodeFacts) -> bool| {
            let others = self.nodes.iter().filter(|other| !other.published.is_empty() && is_selected(other));
            // The host needs its own ports to forward the connections of other clients.
            let ports = others.flat_map(|other| &other.published).filter(|port| !node.has_address(&port.net.addr()));
            ports.cloned().collect::<BTreeSet<_>>().into_iter()
        };
        let mut from = self.targets(senders)?;
        from.extend(published(&|sender| self.is_cut(sender, node)));
        let to = published(&|receiver| neighbours.iter().any(|sender| self.is_cut(sender, receiver)));
        let macs = self.macs_at(node, senders, &from);
        Ok(Blocked::Addresses { from, to: to.collect(), macs })
    }

    /// The MAC addresses that tell the two sides apart. Both sides can have the same one, as with ipvlan.
    fn macs_at(&self, node: &NodeFacts, senders: &[usize], blocked_addresses: &[ResolvedPeer]) -> MacAddresses {
        let mut macs = MacAddresses::default();
        if senders.is_empty() {
            return macs;
        }
        let is_sender =
            |other: &&NodeFacts| senders.iter().any(|index| self.nodes[*index].namespace == other.namespace);
        let (blocked, connected): (Vec<_>, Vec<_>) = self.nodes.iter().partition(is_sender);
        let of_blocked: BTreeMap<_, _> = blocked.iter().flat_map(|other| &other.macs).collect();
        let of_connected: BTreeSet<_> = connected.iter().flat_map(|other| other.macs.values()).collect();

        for (address, mac) in &of_blocked {
            if has_host(blocked_addresses, **address) && !of_connected.contains(mac) {
                macs.blocked.insert(**mac);
            }
        }
        for other in connected.iter().filter(|other| self.is_affected(other) && other.namespace != node.namespace) {
            macs.connected.extend(other.macs.values().filter(|mac| !of_blocked.values().any(|blocked| blocked == mac)));
        }
        macs
    }

    fn targets(&self, senders: &[usize]) -> Result<Vec<ResolvedPeer>, String> {
        let senders: Vec<_> = senders.iter().map(|index| &self.nodes[*index]).collect();
        let is_connected = |node: &&NodeFacts| senders.iter().all(|sender| sender.namespace != node.namespace);
        let connected: Vec<_> = self.nodes.iter().filter(is_connected).collect();
        let targets = senders.iter().map(|sender| sender.targets(&connected));
        let mut targets = targets.collect::<Result<Vec<_>, _>>()?.concat();
        targets.sort();
        targets.dedup();
        Ok(targets)
    }

    /// The only share with rules, if all affected nodes are processes in one namespace.
    fn between_processes(&self) -> Option<Share> {
        let first = self.nodes.iter().position(|node| self.is_affected(node))?;
        let namespace = self.nodes[first].namespace.as_ref()?;
        let affected: Vec<_> = self.nodes.iter().filter(|node| self.is_affected(node)).collect();
        if affected.iter().any(|node| node.namespace.as_ref() != Some(namespace)) {
            return None;
        }
        let process = |node: &&NodeFacts| {
            let addresses = node.addresses_not_of(&[]);
            let at_port = |port: u16| addresses.iter().map(move |address| SocketAddr::new(*address, port));
            let blocked = (0..).zip(&affected).filter(|(_, sender)| self.is_cut(sender, node));
            Process {
                name: node.name.clone(),
                listens_at: node.ports.iter().copied().flat_map(at_port).collect(),
                blocked: blocked.map(|(index, _)| index).collect(),
            }
        };
        Some(Share { node: first, blocked: Blocked::Processes(affected.iter().map(process).collect()) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(text: &str) -> Vec<IpAddr> {
        text.split_whitespace().map(|address| address.parse().unwrap()).collect()
    }

    /// A node in its own namespace. `|` separates its devices.
    fn host(name: &str, devices: &str) -> NodeFacts {
        let devices = devices.split('|').chain(["127.0.0.1 ::1"]).map(addresses).collect();
        NodeFacts { name: name.into(), namespace: Some(name.into()), devices, ..NodeFacts::default() }
    }

    fn declaring(declared: &str, node: NodeFacts) -> NodeFacts {
        NodeFacts { declared: addresses(declared), declared_in: Some("nodes.toml".into()), ..node }
    }

    fn plan(groups: &str, one_way: bool, nodes: &[NodeFacts]) -> Result<Vec<String>, String> {
        let names: Vec<_> = nodes.iter().map(|node| node.name.clone()).collect();
        let groups: Vec<_> = groups.split(' ').map(|group| group.split(',').map(Into::into).collect()).collect();
        let describe = |share: Share| {
            let blocked: Vec<_> = match share.blocked {
                Blocked::Addresses { from, to, .. } => {
                    from.iter().map(ToString::to_string).chain(to.iter().map(|port| format!(">{port}"))).collect()
                }
                Blocked::Processes(all) => {
                    all.iter().map(|one| format!("{:?}{:?}", one.listens_at, one.blocked)).collect()
                }
            };
            format!("{}: {}", names[share.node], blocked.join(" "))
        };
        Ok(plan_shares(&Partition::new(&names, &groups, one_way)?, nodes)?.into_iter().map(describe).collect())
    }

    #[test]
    fn each_namespace_blocks_the_other_groups_with_their_link_local_addresses() {
        let nodes = [host("x", "10.0.0.9"), host("a", "10.0.0.1 fe80::1"), host("b", "10.0.0.2 fe80::2 | fe80::22")];
        assert_eq!(plan("a b", false, &nodes).unwrap(), ["a: 10.0.0.2 fe80::2", "b: 10.0.0.1 fe80::1", "x: "]);
        assert_eq!(plan("a b", true, &nodes).unwrap(), ["a: 10.0.0.2 fe80::2", "x: ", "b: "]);
    }

    #[test]
    fn a_shared_address_is_blocked_only_if_all_of_its_owners_are() {
        let nodes = [
            host("a", "10.0.0.1 fe80::1 | 172.17.0.1"),
            host("b", "10.0.0.2 10.0.0.100 fe80::1 | 172.17.0.1"),
            host("c", "10.0.0.3 10.0.0.100 | 172.17.0.1"),
        ];
        assert_eq!(plan("a b", false, &nodes).unwrap(), ["a: 10.0.0.2", "b: 10.0.0.1", "c: "]);
        assert!(plan("a b,c", false, &nodes).unwrap()[0].contains("10.0.0.100"));
        assert_eq!(nodes[1].own_addresses(&shared_addresses(&nodes)), addresses("10.0.0.2"));
    }

    #[test]
    fn published_ports_are_blocked_where_they_are_dialed() {
        let publishing = |name, address, port| NodeFacts {
            published: vec![ResolvedPeer::published([10, 0, 0, 9].into(), port)],
            ..host(name, address)
        };
        let nodes = [host("h", "10.0.0.9"), publishing("a", "10.0.0.1", 1), publishing("b", "10.0.0.2", 2)];
        let two_way = ["a: 10.0.0.2 10.0.0.9:2 >10.0.0.9:2", "b: 10.0.0.1 10.0.0.9:1 >10.0.0.9:1", "h: "];
        assert_eq!(plan("a b", false, &nodes).unwrap(), two_way);
        assert_eq!(plan("a b", true, &nodes).unwrap(), ["a: 10.0.0.2 10.0.0.9:2", "b: >10.0.0.9:1", "h: "]);
        assert_eq!(plan("h a", false, &nodes).unwrap(), ["h: 10.0.0.1", "a: 10.0.0.9", "b: "]);
    }

    #[test]
    fn declared_addresses_select_one_network() {
        let nodes = [host("a", "10.0.0.1"), declaring("10.1.0.2", host("b", "10.0.0.2 fe80::2 | 10.1.0.2 fe80::3"))];
        assert_eq!(plan("a b", false, &nodes).unwrap()[0], "a: 10.1.0.2 fe80::3");
    }

    #[test]
    fn nodes_in_one_namespace_are_separated_as_processes() {
        let process = |name: &str, port| NodeFacts {
            name: name.into(),
            ports: vec![port],
            ..declaring("127.0.0.1", host("h", ""))
        };
        let nodes = [process("a", 1), process("b", 2), process("c", 3)];
        assert_eq!(plan("a c", true, &nodes).unwrap(), ["a: [127.0.0.1:1][1] [127.0.0.1:3][]"]);
    }

    #[test]
    fn a_partition_that_cannot_be_exact_is_refused() {
        let a = || host("a", "10.0.0.1");
        for (b, expected) in [
            (host("b", ""), "node b has no unique address to block"),
            (host("b", "10.0.0.1"), "node b has no unique address to block"),
            (
                declaring("10.0.0.7", host("b", "10.0.0.2")),
                "does not have the address 10.0.0.7; its addresses: 10.0.0.2",
            ),
            (declaring("127.0.0.1", host("b", "10.0.0.2")), "cannot reach node b at 127.0.0.1"),
            (NodeFacts { namespace: None, ..declaring("10.0.0.2", host("b", "")) }, "node b, which has only addresses"),
            (NodeFacts { name: "b".into(), ..a() }, "a and b: they share a network namespace"),
        ] {
            let error = plan("a b,c", false, &[a(), b, host("c", "10.0.0.3")]).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
