//! Requests and parses conntrack's TCP entries (`linux/netfilter/nfnetlink_conntrack.h`).

use std::net::{IpAddr, SocketAddr};

use super::object;
use super::parse::object as read;

/// A TCP connection that is tracked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct TrackedConnection {
    /// The client's own address.
    pub from: SocketAddr,
    /// The address that the client connected to.
    pub to: SocketAddr,
    /// The server's own address. It differs from `to` after DNAT.
    pub server: SocketAddr,
    /// The client's address as the server sees it.
    pub client: SocketAddr,
}

/// A request for all tracked connections of the namespace.
pub fn request_connections() -> Vec<u8> {
    // IPCTNL_MSG_CT_GET of NFNL_SUBSYS_CTNETLINK. libnftnl can build only nf_tables message types.
    const GET: u16 = 0x0101;
    let mut request = object::request(0, libc::NLM_F_DUMP);
    request[4..6].copy_from_slice(&GET.to_ne_bytes());
    request
}

/// Parses an `IPCTNL_MSG_CT_NEW` message. Returns `None` unless it is an established TCP connection.
pub fn parse_established(message: &[u8]) -> Option<TrackedConnection> {
    const ESTABLISHED: &[u8] = &[3];
    let (_, connection) = read(message)?;
    let state = connection.inside(4).inside(1).get(1)?;
    if state == ESTABLISHED { parse_tracked(message) } else { None }
}

/// Like [`parse_established`], for a TCP connection in any state.
pub fn parse_tracked(message: &[u8]) -> Option<TrackedConnection> {
    const TCP: &[u8] = &[6];
    let (_, connection) = read(message)?;
    // The tuple of one direction: 1 is the original direction, and 2 the reply.
    let ends = |direction: u16| {
        let addresses = connection.inside(direction).inside(1);
        let protocol = connection.inside(direction).inside(2);
        let end = |v4: u16, v6: u16, port: u16| {
            let address = match addresses.get(v4) {
                Some(v4) => IpAddr::from(*v4.first_chunk::<4>()?),
                None => IpAddr::from(*addresses.get(v6)?.first_chunk::<16>()?),
            };
            Some(SocketAddr::new(address, u16::from_be_bytes(*protocol.get(port)?.first_chunk()?)))
        };
        if protocol.get(1)? != TCP {
            return None;
        }
        Some((end(1, 3, 2)?, end(2, 4, 3)?))
    };
    let (from, to) = ends(1)?;
    let (server, client) = ends(2)?;
    Some(TrackedConnection { from, to, server, client })
}
