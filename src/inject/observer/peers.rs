//! The endpoints at which an observed client can reach the peers.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use crate::fault::{Fault, ResolvedPeer, has_endpoint, is_single};

/// A later refusal counts as none, because the client is not observed meanwhile.
const REFUSAL_TIMEOUT: Duration = Duration::from_millis(250);

pub(super) struct Peers {
    named: Vec<ResolvedPeer>,
    except: Vec<ResolvedPeer>,
}

impl Peers {
    /// Leaves out the other ports of a peer's process. The members of its cluster use those, and are not clients.
    pub(super) fn of(faults: &[Fault]) -> Self {
        let all = || faults.iter().flat_map(|fault| &fault.peers);
        let ports: Vec<_> = all().filter(|peer| peer.is_named()).map(|peer| peer.ports).collect();
        let named = all().filter(|peer| ports.contains(&peer.ports)).cloned().collect();
        Self { named, except: faults.iter().flat_map(|fault| fault.except.clone()).collect() }
    }

    pub(super) fn contains(&self, endpoint: SocketAddr) -> bool {
        has_endpoint(&self.named, endpoint) && !has_endpoint(&self.except, endpoint)
    }

    pub(super) fn has_address(&self, address: IpAddr) -> bool {
        self.named.iter().any(|peer| peer.net.addr() == address)
    }

    /// Whether every peer is a single endpoint that refuses both TCP and UDP from the current namespace.
    pub(super) fn refuse_everything(&self) -> bool {
        let mut endpoints = self.named.iter().map(only_endpoint).peekable();
        endpoints.peek().is_some() && endpoints.all(|endpoint| endpoint.is_some_and(is_closed))
    }
}

fn only_endpoint(peer: &ResolvedPeer) -> Option<SocketAddr> {
    let ports = peer.ports?;
    if !is_single(&peer.net) || ports.first != ports.last {
        return None;
    }
    Some(SocketAddr::new(peer.net.addr(), ports.first))
}

fn is_closed(endpoint: SocketAddr) -> bool {
    is_refusal(TcpStream::connect_timeout(&endpoint, REFUSAL_TIMEOUT)) && is_refusal(send_empty_datagram(endpoint))
}

fn is_refusal<T>(result: io::Result<T>) -> bool {
    result.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

/// Returns the length of the reply.
fn send_empty_datagram(endpoint: SocketAddr) -> io::Result<usize> {
    let any: IpAddr = if endpoint.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(endpoint)?;
    socket.set_read_timeout(Some(REFUSAL_TIMEOUT))?;
    socket.send(&[])?;
    socket.recv(&mut [0])
}
