//! The set elements for sockets that are older than the rules.

use std::net::SocketAddr;

use super::super::super::element::Element;
use super::super::{Ip, Set};
use super::flows::{DATAGRAMS, PORT_PAIRS, SERVED, STREAMS, sets};
use crate::fault::Proto;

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
