//! The sets that hold a fault's peers and its lease.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use ipnet::IpNet;

use super::element::Element;
use super::key::{Base, Ip, Key, read_address};
use super::value::{GATE_SET, Set};
use crate::fault::{Fault, Lifetime, NetnsFacts, Ports, Proto, ResolvedPeer};

/// Peers without ports.
pub(super) const HOSTS: [&str; 2] = ["hosts4", "hosts6"];
/// Peers with ports.
pub(super) const PORTS: [&str; 2] = ["ports4", "ports6"];
/// Peers whose processes connect to others, with the ports that they connect to.
pub(super) const OUTGOING: [&str; 2] = ["outgoing4", "outgoing6"];
/// See [`Fault::opened_connections`].
pub const OPENED_CONNECTIONS: [&str; 2] = ["connections4", "connections6"];
/// The other ends that a fault is limited to.
pub(super) const WITH: [&str; 2] = ["with4", "with6"];
/// The addresses of this host that belong to a peer of a slow fault.
pub(super) const LOCAL: [&str; 2] = ["local4", "local6"];
/// All addresses of this host.
pub(super) const OWN: [&str; 2] = ["own4", "own6"];
/// Peers without ports, as an ICMP error quotes them.
pub(super) const QUOTED_HOSTS: [&str; 2] = ["quoted_hosts4", "quoted_hosts6"];
/// Peers with ports, as an ICMP error quotes them.
pub(super) const QUOTED: [&str; 2] = ["quoted4", "quoted6"];
/// IPv6 peers, as the target of a neighbour solicitation.
pub(super) const SOUGHT: &str = "sought6";
/// Exceptions without ports.
pub(super) const EXCEPT_HOSTS: [&str; 2] = ["except_hosts4", "except_hosts6"];
/// Exceptions with ports.
pub(super) const EXCEPT_PORTS: [&str; 2] = ["except_ports4", "except_ports6"];
/// Addresses whose ARP and NDP the exceptions depend on.
pub(super) const SPARED: [&str; 2] = ["spared4", "spared6"];
/// The same IPv6 addresses, as the target of an NDP message.
pub(super) const SPARED_SOUGHT: &str = "spared_sought6";

/// The fields of an ICMP error's quoted packet: destination address, protocol, destination port. The ICMP header
/// has 8 bytes; the quoted IPv4 header has 20 (no options), the IPv6 header 40 (no extension headers).
pub(super) fn quoted_key(ip: Ip) -> Vec<Key> {
    let raw = |byte: u16, bytes: u16| Key::Raw(Base::Transport, byte * 8, bytes * 8);
    match ip {
        Ip::V4 => vec![raw(8 + 16, 4), raw(8 + 9, 1), raw(8 + 20 + 2, 2)],
        Ip::V6 => vec![raw(8 + 24, 16), raw(8 + 6, 1), raw(8 + 40 + 2, 2)],
    }
}

/// The target address of a neighbour solicitation or advertisement, which follows the type, code, checksum and flags.
pub(super) fn sought_key() -> Key {
    Key::Raw(Base::Transport, 64, 128)
}

/// The peers without ports of one family.
pub(super) fn hosts(fault: &Fault, ip: Ip) -> Option<Set> {
    target_set(ip.name(HOSTS), ip, vec![ip.daddr()], &fault.peers, &[])
}

/// The IPv6 peers without ports, to be found in neighbour discovery.
pub(super) fn sought(fault: &Fault) -> Option<Set> {
    target_set(SOUGHT, Ip::V6, vec![sought_key()], &fault.peers, &[])
}

/// The other ends of one family.
pub(super) fn with(fault: &Fault, ip: Ip) -> Option<Set> {
    target_set(ip.name(WITH), ip, vec![ip.saddr()], &without_ports(&fault.with), &[])
}

/// Those of the addresses that have one family.
pub(super) fn addresses(name: &'static str, ip: Ip, addresses: &[IpNet]) -> Option<Set> {
    target_set(name, ip, vec![ip.daddr()], &without_ports(addresses), &[])
}

/// The [`OWN`] sets. They always exist, because they include the loopback addresses.
pub(super) fn own(facts: &NetnsFacts) -> Vec<Set> {
    let loopback = [IpNet::new_assert([127, 0, 0, 0].into(), 8), IpAddr::from(Ipv6Addr::LOCALHOST).into()];
    let own = [&facts.addresses[..], &loopback].concat();
    Ip::BOTH.into_iter().filter_map(|ip| addresses(ip.name(OWN), ip, &own)).collect()
}

/// The sets for `--except`, and for the `neighbours` whose ARP and NDP must pass. Empty sets are left out.
pub(super) fn exceptions(fault: &Fault, neighbours: &[IpNet]) -> Vec<Set> {
    let neighbours = without_ports(neighbours);
    let of_family = |ip: Ip| {
        let port_key = vec![ip.daddr(), Key::L4proto, Key::Dport];
        [
            target_set(ip.name(EXCEPT_HOSTS), ip, vec![ip.daddr()], &fault.except, &[]),
            target_set(ip.name(EXCEPT_PORTS), ip, port_key, &fault.except, fault.proto.numbers()),
            target_set(ip.name(SPARED), ip, vec![ip.daddr()], &neighbours, &[]),
        ]
    };
    let sought = target_set(SPARED_SOUGHT, Ip::V6, vec![sought_key()], &neighbours, &[]);
    Ip::BOTH.into_iter().flat_map(of_family).chain([sought]).flatten().collect()
}

fn without_ports(nets: &[IpNet]) -> Vec<ResolvedPeer> {
    nets.iter().copied().map(ResolvedPeer::of_net).collect()
}

/// The peers with ports of one family, with one element per protocol.
pub(super) fn ports(fault: &Fault, ip: Ip) -> Option<Set> {
    let key = vec![ip.daddr(), Key::L4proto, Key::Dport];
    target_set(ip.name(PORTS), ip, key, &fault.peers, fault.proto.numbers())
}

/// The outgoing connections of the peers' processes, by the peer's address and the destination port. Those
/// of a share are selected by their destination address.
pub(super) fn outgoing(fault: &Fault, ip: Ip) -> Option<Set> {
    let key = vec![if fault.is_share() { ip.daddr() } else { ip.saddr() }, Key::L4proto, Key::Dport];
    target_set(ip.name(OUTGOING), ip, key, &fault.connects_to, fault.proto.numbers())
}

/// The opened connections of one family. The process's end is the key's destination.
pub(super) fn opened_connections(fault: &Fault, ip: Ip) -> Option<Set> {
    let elements = connection_elements(ip, fault.opened_connections.iter().copied(), &[Proto::Tcp.numbers()]);
    let key = vec![ip.daddr(), Key::Dport, ip.saddr(), Key::Sport, Key::L4proto];
    Set::fixed(ip.name(OPENED_CONNECTIONS), key, elements)
}

/// Encodes the connections of one family as two addresses, each followed by its port, and then the `extra` fields.
pub(super) fn connection_elements(
    ip: Ip,
    connections: impl Iterator<Item = (SocketAddr, SocketAddr)>,
    extra: &[&[u8]],
) -> Vec<Element> {
    let mut elements = Vec::new();
    for (first, second) in connections {
        let (first_ip, first_address) = Ip::encode(first.ip());
        let (second_ip, second_address) = Ip::encode(second.ip());
        if first_ip == ip && second_ip == ip {
            let ends: [&[u8]; 4] =
                [&first_address, &first.port().to_be_bytes(), &second_address, &second.port().to_be_bytes()];
            elements.push(Element::one(&[&ends, extra].concat()));
        }
    }
    elements
}

/// Decodes an element of an [`OPENED_CONNECTIONS`] set.
pub fn read_opened_connection(key: &[u8]) -> Option<(SocketAddr, SocketAddr)> {
    let (ends, _protocol) = key.split_last_chunk::<4>()?;
    read_ends(ends)
}

/// Decodes a key that consists of two addresses, each followed by its port.
pub fn read_ends(key: &[u8]) -> Option<(SocketAddr, SocketAddr)> {
    let (first, second) = key.split_at(key.len() / 2);
    Some((read_end(first)?, read_end(second)?))
}

/// The port is padded to four bytes.
fn read_end(bytes: &[u8]) -> Option<SocketAddr> {
    let (address, [high, low, _, _]) = bytes.split_last_chunk()?;
    Some(SocketAddr::new(read_address(address)?, u16::from_be_bytes([*high, *low])))
}

/// The peers with ports, as an ICMP error quotes them.
pub(super) fn quoted(fault: &Fault, ip: Ip) -> Option<Set> {
    target_set(ip.name(QUOTED), ip, quoted_key(ip), &fault.peers, fault.proto.numbers())
}

/// The peers without ports, as an ICMP error quotes them.
pub(super) fn quoted_hosts(fault: &Fault, ip: Ip) -> Option<Set> {
    target_set(ip.name(QUOTED_HOSTS), ip, quoted_key(ip)[..1].to_vec(), &fault.peers, &[])
}

/// A range of up to this many ports is stored as one element per port.
const MAX_SINGLE_PORTS: u16 = 8;

/// Builds a set of the targets of one family that fit the key: those with ports if the key has a protocol and port, and
/// otherwise those without. Returns `None` if there are none.
fn target_set(name: &'static str, ip: Ip, key: Vec<Key>, targets: &[ResolvedPeer], protos: &[u8]) -> Option<Set> {
    let is_meant = |target: &&ResolvedPeer| {
        target.net.addr().is_ipv4() == (ip == Ip::V4) && target.ports.is_some() == (key.len() > 1)
    };
    // Implied peers are not merged with named ones, so that `status` can tell them apart.
    let (named, implied): (Vec<_>, Vec<_>) = targets.iter().filter(is_meant).partition(|target| target.is_named());
    let mut elements = Vec::with_capacity(named.len() + implied.len());
    for target in [named, implied].into_iter().flat_map(|targets| disjoint(targets.into_iter())) {
        let mut add = |element| elements.push(Element { comment: target.label.as_deref().map(Into::into), ..element });
        let (first_address, last_address): (&[u8], &[u8]) = match target.net {
            IpNet::V4(net) => (&net.network().octets(), &net.broadcast().octets()),
            IpNet::V6(net) => (&net.network().octets(), &net.broadcast().octets()),
        };
        let Some(ports) = target.ports else {
            add(Element::range(&[first_address], &[last_address]));
            continue;
        };
        let mut add_ports = |first: u16, last: u16| {
            let first = first.to_be_bytes();
            let last = last.to_be_bytes();
            for proto in protos {
                add(Element::range(&[first_address, &[*proto], &first], &[last_address, &[*proto], &last]));
            }
        };
        // Ranges in concatenations start to match slightly after the commit (`nft_set_commit_update`).
        if ports.last - ports.first < MAX_SINGLE_PORTS {
            for port in ports.first..=ports.last {
                add_ports(port, port);
            }
        } else {
            add_ports(ports.first, ports.last);
        }
    }
    // A hash is faster than an interval tree, and grows better.
    let interval = elements.iter().any(Element::is_range);
    let set = Set { name, key, data: None, interval, timeout: false, dynamic: None, elements: elements.into() };
    (!set.elements.is_empty()).then_some(set)
}

/// The kernel refuses overlapping elements in an interval set, so each address and port is kept once. The port ranges
/// of one prefix are merged, and ports that a wider prefix covers are removed from the narrower one.
pub fn disjoint<'a>(targets: impl Iterator<Item = &'a ResolvedPeer>) -> Vec<ResolvedPeer> {
    let mut sorted: Vec<_> = targets.collect();
    sorted.sort();
    let mut wider: Vec<(IpNet, Vec<Ports>)> = Vec::new();
    let mut kept = Vec::with_capacity(sorted.len());
    for same in sorted.chunk_by(|a, b| a.net == b.net && a.label == b.label) {
        // Sorted by address and then by length, a prefix comes before all that it contains.
        while wider.last().is_some_and(|(net, _)| !net.contains(&same[0].net)) {
            wider.pop();
        }
        let named = merged(same.iter().map(|target| target.ports.unwrap_or(EVERY_PORT)));
        let fresh = wider.iter().flat_map(|(_, taken)| taken).copied().fold(named.clone(), without);
        let label = &same[0].label;
        kept.extend(fresh.iter().map(|ports| ResolvedPeer {
            net: same[0].net,
            ports: same[0].ports.map(|_| *ports),
            label: label.clone(),
        }));
        wider.push((same[0].net, named));
    }
    kept
}

const EVERY_PORT: Ports = Ports { first: 0, last: u16::MAX };

fn merged(ports: impl Iterator<Item = Ports>) -> Vec<Ports> {
    let mut merged: Vec<Ports> = Vec::new();
    // They come sorted by their first port.
    for next in ports {
        match merged.last_mut() {
            Some(last) if next.first <= last.last.saturating_add(1) => last.last = last.last.max(next.last),
            _ => merged.push(next),
        }
    }
    merged
}

/// Removes the `taken` ports from the ranges.
fn without(ranges: Vec<Ports>, taken: Ports) -> Vec<Ports> {
    let mut left = Vec::new();
    for Ports { first, last } in ranges {
        if first < taken.first {
            left.push(Ports { first, last: last.min(taken.first - 1) });
        }
        if last > taken.last {
            left.push(Ports { first: first.max(taken.last + 1), last });
        }
    }
    left
}

/// Builds a set of frame protocols that expire after `timeout`, if one is given. One lookup then enables a whole chain
/// for any number of peers, and opening or renewing it changes only three elements.
pub(super) fn gate(name: &'static str, timeout: Option<Duration>, ether_types: &[[u8; 2]]) -> Set {
    let element = |proto: &[u8; 2]| Element { timeout, ..Element::one(&[proto]) };
    let elements = ether_types.iter().map(element).collect::<Vec<_>>().into();
    Set { name, key: vec![Key::Protocol], data: None, interval: false, timeout: true, dynamic: None, elements }
}

/// Returns the fault's gate, if it needs one: to end its lease, or to start a share together with the other shares.
pub(super) fn gate_of(fault: &Fault) -> Option<Set> {
    match fault.lifetime {
        Lifetime::Lease(lease) => Some(renewed(lease)),
        Lifetime::Open | Lifetime::Held if fault.is_inbound_block() => Some(gate(GATE_SET, None, &EVERY_PROTOCOL)),
        Lifetime::Open | Lifetime::Held => None,
    }
}

/// The set of a lease that is renewed.
pub fn renewed(lease: Duration) -> Set {
    gate(GATE_SET, Some(lease), &EVERY_PROTOCOL)
}

/// IPv4, IPv6 and ARP.
const EVERY_PROTOCOL: [[u8; 2]; 3] = [[0x08, 0x00], [0x86, 0xdd], [0x08, 0x06]];

/// The sets from which a fault's peers and scope are read back.
pub const READ_BACK: &[&str] = [HOSTS, PORTS, OUTGOING, WITH, EXCEPT_HOSTS, EXCEPT_PORTS].as_flattened();

/// Decodes an element of a [`READ_BACK`] set. `first` and `last` are its inclusive bounds in the kernel's layout, with
/// each field padded to four bytes.
pub fn read_back(first: &[u8], last: &[u8], label: Option<String>) -> Option<ResolvedPeer> {
    let address_len = match first.len() {
        4 | 12 => 4,
        16 | 24 => 16,
        _ => return None,
    };
    let from = first.get(..address_len)?;
    let to = last.get(..address_len)?;
    let net = IpNet::new(read_address(from)?, u8::try_from(common_bits(from, to)).ok()?).ok()?;
    // The port follows the address and the protocol.
    let port = |key: &[u8]| Some(u16::from_be_bytes(*key.get(address_len + 4..)?.first_chunk()?));
    let ports = port(first).zip(port(last)).map(|(first, last)| Ports { first, last });
    Some(ResolvedPeer { net, ports, label })
}

/// The length of the prefix that has these as its first and last address.
pub(super) fn common_bits(first: &[u8], last: &[u8]) -> u32 {
    let mut bits = 0;
    for (first, last) in first.iter().zip(last) {
        bits += (first ^ last).leading_zeros();
        if first != last {
            break;
        }
    }
    bits
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn target() -> impl Strategy<Value = ResolvedPeer> {
        // Few distinct addresses and ports, so that prefixes and ranges often overlap.
        (0u8..8, 28u8..=32, 1u16..12, 0u16..4).prop_map(|(host, bits, first, more)| {
            let net = ipnet::Ipv4Net::new([10, 0, 0, host].into(), bits).unwrap().trunc();
            ResolvedPeer { net: net.into(), ports: Some(Ports { first, last: first + more }), label: None }
        })
    }

    proptest! {
        #[test]
        fn no_element_overlaps_another_and_all_that_was_named_is_covered(
            targets in prop::collection::vec(target(), 1..12)
        ) {
            let kept = disjoint(targets.iter());
            for host in 0..16u8 {
                for port in 1..20 {
                    let address = std::net::IpAddr::from([10, 0, 0, host]);
                    let named = targets.iter().any(|target| target.names(address, port));
                    let elements = kept.iter().filter(|target| target.names(address, port)).count();
                    prop_assert_eq!(elements, usize::from(named), "{} {}", address, port);
                }
            }
        }

        #[test]
        fn what_is_written_is_read_back(target in target()) {
            let key = vec![Ip::V4.daddr(), Key::L4proto, Key::Dport];
            let set = target_set("ports4", Ip::V4, key, std::slice::from_ref(&target), &[6]).unwrap();
            // A short range has one element per port.
            let first = set.elements[0].first();
            let last = set.elements.last().unwrap().last();
            let read = read_back(first.as_bytes(), last.as_bytes(), None);
            prop_assert_eq!(read, Some(target));
        }
    }
}
