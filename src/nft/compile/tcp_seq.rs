//! Freezes the sequence numbers in the ACKs of a hung process.
//!
//! Under `hung-process`, the process keeps replying and its replies are dropped. Its kernel's ACKs then carry the
//! sequence number after those replies, whereas that of a stopped process would not advance. So the rules store the
//! number of the first dropped segment, and write it into the ACKs that pass.

use super::super::key::{FIN, SYN};
use super::super::value::Entry;
use super::statements::{carries_data, has_flags, is_ip, is_tcp};
use super::{Base, FRESH_LIFE, Ip, Key, Order, Rule, Set, Stmt, filled, rule};

/// The maps from each connection to the sequence number that a stopped process would have.
pub const SAID: [&str; 2] = ["said4", "said6"];

/// Both ports.
const PORTS: Key = Key::Raw(Base::Transport, 0, 32);
/// Both addresses.
const ADDRESSES4: Key = Key::Raw(Base::Network, 96, 64);
/// The interface identifier, which is the lower half of the destination address.
const INTERFACE6: Key = Key::Raw(Base::Network, 256, 64);
/// A placeholder with the size of a hash. nft cannot declare a map's field by a hash expression.
const HASHED6: Key = Key::Raw(Base::Network, 64, 32);
/// The data offset byte of a TCP header of 9 words. A header with only the timestamp option has 8.
const LONG_HEADER: u8 = 0x90;

/// Declares the map, with the same size and timeout as the set of connections opened since a reboot.
pub(super) fn said(ip: Ip) -> Set {
    let key = match ip {
        Ip::V4 => vec![PORTS, ADDRESSES4],
        Ip::V6 => vec![PORTS, HASHED6, INTERFACE6],
    };
    Set { data: Some(Key::TcpSequence), ..filled(ip.name(SAID), key, FRESH_LIFE) }
}

/// Two IPv6 addresses do not fit into a key, so a hash of both replaces the omitted parts.
fn entry(ip: Ip) -> Entry {
    let key = match ip {
        Ip::V4 => vec![PORTS, ADDRESSES4],
        Ip::V6 => vec![PORTS, Key::Hash(vec![Key::Saddr6, Key::Daddr6], u32::MAX, 1), INTERFACE6],
    };
    Entry { map: ip.name(SAID), key, data: Key::TcpSequence }
}

/// Stores the sequence number of the first segment with data or FIN. A SYN clears the entry. These rules must precede
/// those that drop.
///
/// Bare ACKs are not stored, because the sequence number of a keepalive is one too low.
pub(super) fn learned() -> Vec<Rule> {
    let of = |ip: Ip| {
        let learn =
            |what: Vec<Stmt>| rule([is_ip(ip)].into_iter().chain(what).chain([Stmt::Learn(entry(ip), FRESH_LIFE)]));
        let forget = rule([is_ip(ip), has_flags(SYN), Stmt::Forget(entry(ip))]);
        [forget, learn(vec![has_flags(FIN)]), learn(carries_data())]
    };
    Ip::BOTH.into_iter().flat_map(of).collect()
}

/// Rewrites the sequence number of the remaining packets, which are bare ACKs. An ACK with SACK stays unchanged: it
/// reports a duplicate, which may mean that the client rejected the previous ACK. That happens if the stored segment
/// was a retransmission of data that the client already has.
pub(super) fn recalled() -> Vec<Rule> {
    let short = || Stmt::Is(Key::Raw(Base::Transport, 96, 8), Order::Lt, vec![LONG_HEADER]);
    let of = |ip: Ip| rule([is_ip(ip), is_tcp(), short(), Stmt::Recall(entry(ip))]);
    Ip::BOTH.into_iter().map(of).collect()
}
