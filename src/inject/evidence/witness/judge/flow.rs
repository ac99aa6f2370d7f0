//! The unit in which the rules record traffic.

use std::net::SocketAddr;

use crate::fault::without_zone;
use crate::linux::netlink::sockets::Socket;

/// One direction of a connection. For a protocol without ports, the ports are meaningless.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Flow {
    pub(crate) source: SocketAddr,
    pub(crate) destination: SocketAddr,
}

impl Flow {
    /// A packet does not have the zone of a link-local address.
    pub(crate) fn sent_by(socket: &Socket) -> Self {
        Self { source: without_zone(socket.local), destination: without_zone(socket.remote) }
    }

    pub(super) fn reversed(self) -> Self {
        Self { source: self.destination, destination: self.source }
    }
}
