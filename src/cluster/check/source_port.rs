//! Connects from [`HEALTH_CHECK_PORTS`], so that a fault can tell the checks from the traffic of a test.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use socket2::{Domain, Socket, Type};

use crate::fault::HEALTH_CHECK_PORTS;
use crate::linux::net::source_port::from_free_port;

/// Falls back to an ephemeral port if all are taken. Without TCP timestamps, a port stays taken during TIME-WAIT.
pub(super) fn connect(address: SocketAddr, timeout: Duration) -> io::Result<TcpStream> {
    let connected = from_free_port(HEALTH_CHECK_PORTS, address, |source| {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        // Connections to different servers can share a port.
        socket.set_reuse_address(true)?;
        socket.bind(&source.into())?;
        socket.connect_timeout(&address.into(), timeout)?;
        Ok(socket.into())
    });
    connected.unwrap_or_else(|| TcpStream::connect_timeout(&address, timeout))
}
