//! The sets that hold the flows of a scope's program, and the rules that fill, search and clean them.

use std::net::SocketAddr;
use std::time::Duration;

use super::super::super::element::Element;
use super::super::super::key::{ACK, SYN};
use super::super::statements::{accept, goto, is_ip, is_tcp, is_udp};
use super::super::{Base, Dynamic, Ip, Key, Order, Rule, Set, Stmt, Update, Verdict, filled, rule};
use crate::fault::{Contact, Proto};

/// The ports of the [`STREAMS`], of both IP versions. It only saves other programs time, so stale elements are harmless.
const PORT_PAIRS: &str = "scope_tcp_ports";
/// TCP connections, each with an element for either direction.
const STREAMS: [&str; 2] = ["scope_tcp4", "scope_tcp6"];
/// UDP and ping flows, in the program's sending direction only. A packet of another program in that direction shows
/// that it has taken over the port.
const DATAGRAMS: [&str; 2] = ["scope_udp4", "scope_udp6"];
/// The addresses and ports on which the program was already listening when the fault began.
const SERVED: [&str; 2] = ["scope_served4", "scope_served6"];
/// The addresses and ports to which the program has sent packets.
pub const CONTACT_SETS: [&str; 2] = ["scope_contacted4", "scope_contacted6"];
/// Counts the program's packets that escape the fault because their flow could not be recorded.
pub const UNTRACKED_COUNTER: &str = "untracked";

/// How long a flow stays in its set after the program's last packet.
const IDLE_TIMEOUT: Duration = Duration::from_secs(86_400);
/// The kernel takes the initial size of the hash table from the low 16 bits, so the table starts small.
const MAX_ELEMENTS: u32 = 1 << 20;
const MAX_CONTACTS: u32 = 256;

/// Which end of a flow has sent a packet.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sender {
    Program,
    Other,
}

/// Where one type of packet has its flow's addresses and ports.
struct Layout {
    conditions: Vec<Stmt>,
    set: &'static str,
    /// Source address, destination address, source port and destination port. They are raw bytes, so that nft accepts
    /// all layouts for one set.
    key: [Key; 4],
}

impl Layout {
    fn tcp(ip: Ip) -> Self {
        Self { conditions: vec![is_ip(ip), is_tcp()], set: ip.name(STREAMS), key: header_key(ip, [0, 2]) }
    }

    fn udp(ip: Ip) -> Self {
        Self { conditions: vec![is_ip(ip), is_udp()], set: ip.name(DATAGRAMS), key: header_key(ip, [0, 2]) }
    }

    /// The program's echo requests, or the replies to them. Their identifier takes the place of both ports.
    fn ping(ip: Ip, sender: Sender) -> Self {
        let [request, reply] = if ip == Ip::V4 { [8, 0] } else { [128, 129] };
        let is_echo = is_icmp_type(ip, if sender == Sender::Program { request } else { reply });
        Self { conditions: vec![is_ip(ip), is_echo], set: ip.name(DATAGRAMS), key: header_key(ip, [4, 4]) }
    }

    /// The packet that a "destination unreachable" error quotes after its own 8 bytes.
    fn quoted(ip: Ip, number: u8, set: [&'static str; 2]) -> Self {
        let (unreachable, protocol, ports) = if ip == Ip::V4 { (3, 8 + 9, 8 + 20) } else { (1, 8 + 6, 8 + 40) };
        let is_protocol = Stmt::Is(bytes(Base::Transport, protocol, 1), Order::Eq, vec![number]);
        let [source, destination] = addresses(ip, Base::Transport, 8);
        Self {
            conditions: vec![is_ip(ip), is_icmp_type(ip, unreachable), is_protocol],
            set: ip.name(set),
            key: [source, destination, bytes(Base::Transport, ports, 2), bytes(Base::Transport, ports + 2, 2)],
        }
    }

    /// The key of the flow in the program's sending direction.
    fn key_from(&self, sender: Sender) -> Vec<Key> {
        let order = if sender == Sender::Program { [0, 1, 2, 3] } else { [1, 0, 3, 2] };
        order.map(|field| self.key[field].clone()).into()
    }

    fn rule(&self, rest: impl IntoIterator<Item = Stmt>) -> Rule {
        rule(self.conditions.iter().cloned().chain(rest))
    }

    fn lookup(&self, sender: Sender, chain: &str) -> Rule {
        self.rule([Stmt::In(self.key_from(sender), self.set), goto(chain)])
    }
}

fn bytes(base: Base, offset: u16, length: u16) -> Key {
    Key::Raw(base, offset * 8, length * 8)
}

/// The source and destination in an IP header that starts at `offset`.
fn addresses(ip: Ip, base: Base, offset: u16) -> [Key; 2] {
    let (source, length) = if ip == Ip::V4 { (12, 4) } else { (8, 16) };
    [source, source + length].map(|field| bytes(base, offset + field, length))
}

fn header_key(ip: Ip, ports: [u16; 2]) -> [Key; 4] {
    let [source, destination] = addresses(ip, Base::Network, 0);
    [source, destination, bytes(Base::Transport, ports[0], 2), bytes(Base::Transport, ports[1], 2)]
}

fn is_icmp_type(ip: Ip, number: u8) -> Stmt {
    Stmt::Is(if ip == Ip::V4 { Key::IcmpType } else { Key::Icmp6Type }, Order::Eq, vec![number])
}

/// Matches the first segment of a TCP connection.
pub(super) fn opens_connection() -> Stmt {
    Stmt::Is(Key::TcpFlags(SYN | ACK), Order::Eq, vec![SYN])
}

fn update(set: &'static str, key: Vec<Key>) -> Stmt {
    Stmt::Update(Update { set, key, timeout: IDLE_TIMEOUT, over: None })
}

fn port_pair(sender: Sender) -> Vec<Key> {
    if sender == Sender::Program { vec![Key::Sport, Key::Dport] } else { vec![Key::Dport, Key::Sport] }
}

fn destination(ip: Ip) -> Vec<Key> {
    vec![ip.daddr(), Key::L4proto, Key::Dport]
}

/// Declares all sets of this module.
pub(super) fn sets() -> Vec<Set> {
    let set = |name, key, size| Set {
        dynamic: Some(Dynamic { size: Some(size), timeout: IDLE_TIMEOUT }),
        ..filled(name, key, IDLE_TIMEOUT)
    };
    let of = |ip: Ip| {
        let flows = |Layout { set: name, key, .. }| set(name, key.into(), MAX_ELEMENTS);
        let served = set(ip.name(SERVED), destination(ip), MAX_ELEMENTS);
        [
            flows(Layout::tcp(ip)),
            flows(Layout::udp(ip)),
            served,
            set(ip.name(CONTACT_SETS), destination(ip), MAX_CONTACTS),
        ]
    };
    Ip::BOTH.into_iter().flat_map(of).chain([set(PORT_PAIRS, port_pair(Sender::Program), MAX_ELEMENTS)]).collect()
}

/// Whether the set describes a scope's program. Such a set must keep its elements while the fault flaps.
pub fn is_scope_set(set: &Set) -> bool {
    sets().iter().any(|own| own.name == set.name)
}

/// Accepts most segments of other programs with as few instructions as possible. Put it first in a base chain.
pub(super) fn skip_other_segments(except_syn: bool) -> Rule {
    let is_of_tcp = if except_syn { Stmt::Is(Key::TcpFlags(SYN), Order::Eq, vec![0]) } else { is_tcp() };
    rule([is_of_tcp, Stmt::NotIn(port_pair(Sender::Program), PORT_PAIRS), accept()])
}

/// Sends the packets of recorded flows to `chain`.
pub(super) fn select(chain: &str) -> Vec<Rule> {
    let mut rules = Vec::new();
    for ip in Ip::BOTH {
        rules.extend([Sender::Program, Sender::Other].map(|sender| Layout::udp(ip).lookup(sender, chain)));
    }
    rules.push(rule([is_udp(), accept()]));
    for ip in Ip::BOTH {
        rules.extend([Sender::Program, Sender::Other].map(|sender| Layout::ping(ip, sender).lookup(sender, chain)));
        let one_way = [Layout::tcp(ip), Layout::quoted(ip, 6, STREAMS), Layout::quoted(ip, 17, DATAGRAMS)];
        rules.extend(one_way.map(|layout| layout.lookup(Sender::Program, chain)));
    }
    rules
}

/// Records the flow of a packet that `sender` has sent.
pub(super) fn record(sender: Sender) -> Vec<Rule> {
    let mut rules = Vec::new();
    let mut add = |conditions: &[Stmt], set, key: Vec<Key>| {
        let with = |rest: &[Stmt]| Rule([conditions, rest].concat());
        rules.push(with(&[update(set, key.clone())]));
        rules.push(with(&[Stmt::NotIn(key, set), Stmt::Count(UNTRACKED_COUNTER)]));
    };
    for direction in [Sender::Program, Sender::Other] {
        add(&[is_tcp()], PORT_PAIRS, port_pair(direction));
    }
    for ip in Ip::BOTH {
        let streams = [Sender::Program, Sender::Other].map(|direction| (Layout::tcp(ip), direction));
        let pings = (sender == Sender::Program).then(|| (Layout::ping(ip, sender), sender));
        for (layout, direction) in streams.into_iter().chain([(Layout::udp(ip), sender)]).chain(pings) {
            add(&layout.conditions, layout.set, layout.key_from(direction));
        }
    }
    rules
}

/// Removes the flow of a packet that another program has sent, because that program has reused the port. Only a SYN
/// shows that for TCP.
pub(super) fn forget() -> Vec<Rule> {
    // The kernel's copies of the program's packets have no socket, and so no owner.
    let has_socket = || Stmt::Is(Key::SocketUid, Order::Ne, u32::MAX.to_ne_bytes().to_vec());
    let mut rules = vec![rule([Stmt::Is(Key::TcpFlags(SYN | ACK), Order::Ne, vec![SYN]), Stmt::Do(Verdict::Return)])];
    for ip in Ip::BOTH {
        let flows = [Sender::Program, Sender::Other].map(|direction| (Layout::tcp(ip), direction)).into_iter();
        let datagrams = [Layout::udp(ip), Layout::ping(ip, Sender::Program)].map(|layout| (layout, Sender::Program));
        for (layout, direction) in flows.chain(datagrams) {
            rules.push(layout.rule([has_socket(), Stmt::Delete(layout.key_from(direction), layout.set)]));
        }
        let source = vec![ip.saddr(), Key::L4proto, Key::Sport];
        rules.push(Layout::udp(ip).rule([has_socket(), Stmt::Delete(source, ip.name(SERVED))]));
    }
    rules
}

/// Matches packets to the sockets on which the program was already listening.
pub(super) fn is_served() -> [Stmt; 2] {
    Ip::BOTH.map(|ip| Stmt::In(destination(ip), ip.name(SERVED)))
}

/// Records the destination of the program's packet.
pub(super) fn record_contact() -> Vec<Rule> {
    let of = |ip: Ip| {
        [Layout::tcp(ip), Layout::udp(ip)].map(|one| one.rule([update(ip.name(CONTACT_SETS), destination(ip))]))
    };
    Ip::BOTH.into_iter().flat_map(of).collect()
}

/// Decodes an element of the [`CONTACT_SETS`], whose fields are padded to four bytes.
pub fn read_contact(key: &[u8]) -> Option<Contact> {
    let (address, [number, _, _, _, port_high, port_low, _, _]) = key.split_last_chunk::<8>()?;
    let address =
        <[u8; 4]>::try_from(address).map(Into::into).or_else(|_| <[u8; 16]>::try_from(address).map(Into::into));
    let proto = [Proto::Tcp, Proto::Udp].into_iter().find(|proto| proto.numbers() == [*number])?;
    Some(Contact { endpoint: SocketAddr::new(address.ok()?, u16::from_be_bytes([*port_high, *port_low])), proto })
}

/// A socket that the program had before the rules were committed.
#[derive(Debug, Clone, Copy)]
pub struct OpenSocket {
    /// TCP or UDP.
    pub proto: Proto,
    pub local: SocketAddr,
    /// `None` if the socket is listening.
    pub remote: Option<SocketAddr>,
}

/// The sets with the elements for these sockets. Without them, a flow is recorded only at the program's next packet.
pub fn open_socket_sets(sockets: &[OpenSocket]) -> Vec<Set> {
    let mut elements = Vec::new();
    let port = |end: SocketAddr| end.port().to_be_bytes();
    let flow = |from: SocketAddr, to: SocketAddr| {
        Element::one(&[&Ip::encode(from.ip()).1, &Ip::encode(to.ip()).1, &port(from), &port(to)])
    };
    for &OpenSocket { proto, local, remote } in sockets {
        let (ip, address) = Ip::encode(local.ip());
        match remote {
            None => elements.push((ip.name(SERVED), Element::one(&[&address, proto.numbers(), &port(local)]))),
            Some(remote) if proto == Proto::Udp => elements.push((ip.name(DATAGRAMS), flow(local, remote))),
            Some(remote) => {
                for (from, to) in [(local, remote), (remote, local)] {
                    elements.push((ip.name(STREAMS), flow(from, to)));
                    elements.push((PORT_PAIRS, Element::one(&[&port(from), &port(to)])));
                }
            }
        }
    }
    let fill = |set: Set| {
        let own = elements.iter().filter(|(name, _)| *name == set.name).map(|(_, element)| element.clone());
        Set { elements: own.collect::<Vec<_>>().into(), ..set }
    };
    sets().into_iter().map(fill).filter(|set| !set.elements.is_empty()).collect()
}
