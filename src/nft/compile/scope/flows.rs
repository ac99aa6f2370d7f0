//! The sets that hold the flows of a scope's program, and the rules that fill, search and clean them.

use std::time::Duration;

use super::super::super::key::{ACK, SYN};
use super::super::statements::{accept, goto, is_ip, is_tcp, is_udp};
use super::super::{Base, Dynamic, Ip, Key, Order, Rule, Set, Stmt, Update, Verdict, filled, rule};
use crate::fault::Proto;

/// The ports of the [`STREAMS`], of both IP versions. It only saves other programs time, so stale elements are harmless.
pub(super) const PORT_PAIRS: &str = "scope_tcp_ports";
/// TCP connections, each with an element for either direction.
pub(super) const STREAMS: [&str; 2] = ["scope_tcp4", "scope_tcp6"];
/// UDP and ping flows, in the program's sending direction only. A packet of another program in that direction shows
/// that it has taken over the port.
pub(super) const DATAGRAMS: [&str; 2] = ["scope_udp4", "scope_udp6"];
/// The addresses and ports on which the program was already listening when the fault began.
pub(super) const SERVED: [&str; 2] = ["scope_served4", "scope_served6"];
/// Counts the program's packets that escape the fault because their flow could not be recorded.
pub const UNTRACKED_COUNTER: &str = "untracked";

/// How long a flow stays in its set after the program's last packet.
const IDLE_TIMEOUT: Duration = Duration::from_hours(24);
/// The kernel takes the initial size of the hash table from the low 16 bits, so the table starts small.
const MAX_ELEMENTS: u32 = 1 << 20;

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
    fn quoted(ip: Ip, proto: Proto) -> Self {
        let (unreachable, protocol, ports) = if ip == Ip::V4 { (3, 8 + 9, 8 + 20) } else { (1, 8 + 6, 8 + 40) };
        let is_protocol = Stmt::Is(bytes(Base::Transport, protocol, 1), Order::Eq, proto.numbers().to_vec());
        let [source, destination] = addresses(ip, Base::Transport, 8);
        Self {
            conditions: vec![is_ip(ip), is_icmp_type(ip, unreachable), is_protocol],
            set: ip.name(if proto == Proto::Tcp { STREAMS } else { DATAGRAMS }),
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

pub(super) fn update(set: &'static str, key: Vec<Key>) -> Stmt {
    Stmt::Update(Update { set, key, timeout: IDLE_TIMEOUT, over: None })
}

fn port_pair(sender: Sender) -> Vec<Key> {
    if sender == Sender::Program { vec![Key::Sport, Key::Dport] } else { vec![Key::Dport, Key::Sport] }
}

pub(in super::super) fn destination(ip: Ip) -> Vec<Key> {
    vec![ip.daddr(), Key::L4proto, Key::Dport]
}

pub(in super::super) fn dynamic_set(name: &'static str, key: Vec<Key>, size: u32) -> Set {
    Set { dynamic: Some(Dynamic { size: Some(size), timeout: IDLE_TIMEOUT }), ..filled(name, key, IDLE_TIMEOUT) }
}

/// Declares all sets of this module.
pub(super) fn sets() -> Vec<Set> {
    let mut keys = vec![(PORT_PAIRS, port_pair(Sender::Program))];
    for ip in Ip::BOTH {
        keys.extend([Layout::tcp(ip), Layout::udp(ip)].map(|layout| (layout.set, layout.key.into())));
        keys.push((ip.name(SERVED), destination(ip)));
    }
    keys.into_iter().map(|(name, key)| dynamic_set(name, key, MAX_ELEMENTS)).collect()
}

/// Accepts most segments of other programs with as few instructions as possible.
pub(super) fn skip_other_segments() -> Rule {
    skip_unknown_ports(is_tcp())
}

/// The same for a hook at which a SYN may begin a flow of the program.
pub(super) fn skip_other_segments_without_syn() -> Rule {
    skip_unknown_ports(Stmt::Is(Key::TcpFlags(SYN), Order::Eq, vec![0]))
}

fn skip_unknown_ports(is_segment: Stmt) -> Rule {
    rule([is_segment, Stmt::NotIn(port_pair(Sender::Program), PORT_PAIRS), accept()])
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
        let one_way = [Layout::tcp(ip), Layout::quoted(ip, Proto::Tcp), Layout::quoted(ip, Proto::Udp)];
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
        let mut flows =
            vec![(Layout::tcp(ip), Sender::Program), (Layout::tcp(ip), Sender::Other), (Layout::udp(ip), sender)];
        if sender == Sender::Program {
            flows.push((Layout::ping(ip, sender), sender));
        }
        for (layout, direction) in flows {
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
