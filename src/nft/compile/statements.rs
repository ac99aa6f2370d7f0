//! The statements that rules of all chains are made of.

use super::super::key::{ACK, SYN};
use super::{Base, Ip, Key, Order, Stmt, Verdict};

/// The first and last ICMPv6 type of neighbour discovery (RFC 4861).
const NEIGHBOUR_DISCOVERY: [u8; 2] = [133, 137];

pub(super) fn accept() -> Stmt {
    Stmt::Do(Verdict::Accept)
}

pub(super) fn goto(chain: &str) -> Stmt {
    Stmt::Do(Verdict::Goto(chain.into()))
}

pub(super) fn jump(chain: &str) -> Stmt {
    Stmt::Do(Verdict::Jump(chain.into()))
}

pub(super) fn is_neighbour_discovery() -> Stmt {
    Stmt::Is(Key::Icmp6Type, Order::Within, NEIGHBOUR_DISCOVERY.to_vec())
}

pub(super) fn is_destination_unreachable(ip: Ip) -> Stmt {
    match ip {
        Ip::V4 => Stmt::Is(Key::IcmpType, Order::Eq, vec![3]),
        Ip::V6 => Stmt::Is(Key::Icmp6Type, Order::Eq, vec![1]),
    }
}

pub(super) fn is_tcp() -> Stmt {
    Stmt::Is(Key::L4proto, Order::Eq, vec![6])
}

pub(super) fn is_not_tcp() -> Stmt {
    Stmt::Is(Key::L4proto, Order::Ne, vec![6])
}

pub(super) fn is_udp() -> Stmt {
    Stmt::Is(Key::L4proto, Order::Eq, vec![17])
}

pub(super) fn is_ip(ip: Ip) -> Stmt {
    Stmt::Is(Key::Protocol, Order::Eq, ip.ether_type().to_vec())
}

pub(super) fn is_arp() -> Stmt {
    Stmt::Is(Key::Protocol, Order::Eq, vec![0x08, 0x06])
}

/// Matches a broadcast, and a multicast.
pub(super) fn is_for_many_hosts() -> [Stmt; 2] {
    [1, 2].map(|kind| Stmt::Is(Key::PktType, Order::Eq, vec![kind]))
}

pub(super) fn has_vlan_tag() -> Stmt {
    Stmt::Is(Key::Raw(Base::Link, 96, 16), Order::Eq, vec![0x81, 0x00])
}

pub(super) fn has_flags(mask: u8) -> Stmt {
    Stmt::Is(Key::TcpFlags(mask), Order::Ne, vec![0])
}

/// Matches the first segment of a TCP connection.
pub(super) fn opens_connection() -> Stmt {
    Stmt::Is(Key::TcpFlags(SYN | ACK), Order::Eq, vec![SYN])
}

/// Matches a TCP segment with payload.
pub(super) fn carries_data() -> Vec<Stmt> {
    vec![is_tcp(), has_payload()]
}

pub(super) fn has_payload() -> Stmt {
    has_byte(Base::Inner, 0)
}

/// Like [`has_payload`], for a TCP header of this many 32-bit words.
pub(super) fn has_payload_after_header(words: u8) -> [Stmt; 2] {
    let data_offset = Stmt::Is(Key::Raw(Base::Transport, 96, 8), Order::Within, vec![words << 4, (words << 4) | 0xf]);
    [data_offset, has_byte(Base::Transport, u16::from(words) * 32)]
}

/// Loading a byte beyond the end of the packet fails, which ends the rule.
fn has_byte(base: Base, bit: u16) -> Stmt {
    Stmt::Is(Key::Raw(base, bit, 8), Order::Within, vec![0, 255])
}
