//! Lists where a scope's program sends packets, to explain a fault that matches none.

use std::net::SocketAddr;

use super::super::super::key::read_address;
use super::super::statements::{is_ip, is_tcp, is_udp};
use super::super::{Ip, Rule, Set, rule};
use super::flows::{destination, dynamic_set, update};
use crate::fault::{Contact, Proto};

/// The addresses, protocols and ports to which the program has sent packets.
pub const CONTACT_SETS: [&str; 2] = ["scope_contacted4", "scope_contacted6"];
const MAX_CONTACTS: u32 = 256;

pub(super) fn sets() -> [Set; 2] {
    Ip::BOTH.map(|ip| dynamic_set(ip.name(CONTACT_SETS), destination(ip), MAX_CONTACTS))
}

/// Records the destination of the program's packet.
pub(super) fn record() -> Vec<Rule> {
    let of = |ip: Ip| {
        [is_tcp(), is_udp()].map(|is_proto| rule([is_ip(ip), is_proto, update(ip.name(CONTACT_SETS), destination(ip))]))
    };
    Ip::BOTH.into_iter().flat_map(of).collect()
}

/// Decodes an element of the [`CONTACT_SETS`], whose fields are padded to four bytes.
pub fn read_contact(key: &[u8]) -> Option<Contact> {
    let (address, [number, _, _, _, port_high, port_low, _, _]) = key.split_last_chunk::<8>()?;
    let proto = [Proto::Tcp, Proto::Udp].into_iter().find(|proto| proto.numbers() == [*number])?;
    Some(Contact {
        endpoint: SocketAddr::new(read_address(address)?, u16::from_be_bytes([*port_high, *port_low])),
        proto,
    })
}
