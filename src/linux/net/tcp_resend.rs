//! Makes hosts retransmit unacknowledged TCP data at once.

use std::net::SocketAddr;

use anyhow::Result;
use etherparse::{Icmpv4Header, Icmpv4Type, Icmpv6Header, Icmpv6Type, icmpv4, icmpv6};
use socket2::{Domain, Protocol, Socket, Type};

use super::tcp_kill::segment::{IpFields, header, packet};
use crate::linux::netns::NetNs;

/// A connection times out after about this many retransmissions (`net.ipv4.tcp_retries2`).
const ATTEMPTS: usize = 15;

/// Unacknowledged data on one connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Unheard {
    /// The sender.
    pub from: SocketAddr,
    /// The receiver, which has not got the data.
    pub to: SocketAddr,
    /// The first sequence number that is not acknowledged.
    pub sequence: u32,
}

/// Undoes the senders' retransmission backoff by sending them ICMP errors from `ns`. The timeout doubles with each
/// retransmission, and each "no route" error reverts one doubling (RFC 6069). Keeps the entries of `said` for which
/// `unheard` returns `None`, or whose sender cannot be reached.
///
/// # Errors
/// When the namespace cannot be entered.
pub fn resend<T>(ns: &NetNs, said: &mut Vec<T>, unheard: impl Fn(&T) -> Option<Unheard>) -> Result<()> {
    let open = |domain, protocol| Socket::new(domain, Type::RAW, Some(protocol));
    let [v4, v6] = ns.run(|| [open(Domain::IPV4, Protocol::ICMPV4), open(Domain::IPV6, Protocol::ICMPV6)])?;
    let is_sent = |one: &Unheard| {
        let socket = if one.from.is_ipv4() { &v4 } else { &v6 };
        let (Ok(socket), Ok(error), mut host) = (socket, no_route(one), one.from) else { return false };
        // A raw IPv6 socket takes the port for a protocol number.
        host.set_port(0);
        (0..ATTEMPTS).filter(|_| socket.send_to(&error, &host.into()).is_ok()).count() > 0
    };
    said.retain(|one| !unheard(one).is_some_and(|unheard| is_sent(&unheard)));
    Ok(())
}

/// The ICMP error, which quotes the segment.
fn no_route(Unheard { from, to, sequence }: &Unheard) -> Result<Vec<u8>> {
    let quoted =
        packet(from.ip(), to.ip(), IpFields { id: 0, flow_label: 0 }, header(*from, *to, *sequence, 0, 0), &[])?;
    let error = if from.is_ipv4() {
        let host = Icmpv4Type::DestinationUnreachable(icmpv4::DestUnreachableHeader::Host);
        Icmpv4Header::with_checksum(host, &quoted).to_bytes().to_vec()
    } else {
        // The kernel fills in the checksum.
        Icmpv6Header::new(Icmpv6Type::DestinationUnreachable(icmpv6::DestUnreachableCode::NoRoute)).to_bytes().to_vec()
    };
    Ok([error, quoted].concat())
}
