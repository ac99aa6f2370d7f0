//! Connects from [`HEALTH_CHECK_PORTS`], so that a fault can tell the checks from the traffic of a test.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::time::Duration;

use socket2::{Domain, Socket, Type};

use crate::fault::HEALTH_CHECK_PORTS;

/// Falls back to an ephemeral port if all are taken. Without TCP timestamps, a port stays taken during TIME-WAIT.
pub(super) fn connect(address: SocketAddr, timeout: Duration) -> io::Result<TcpStream> {
    let (first, last) = HEALTH_CHECK_PORTS.into_inner();
    let start = fastrand::u16(HEALTH_CHECK_PORTS);
    // A socket would connect to itself if it had the port of a local server that is down.
    for port in (start..=last).chain(first..start).filter(|port| *port != address.port()) {
        match connect_from(port, address, timeout) {
            Err(error) if matches!(error.kind(), ErrorKind::AddrInUse | ErrorKind::AddrNotAvailable) => {}
            result => return result,
        }
    }
    TcpStream::connect_timeout(&address, timeout)
}

fn connect_from(port: u16, address: SocketAddr, timeout: Duration) -> io::Result<TcpStream> {
    let any: IpAddr = if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    // Connections to different servers can share a port.
    socket.set_reuse_address(true)?;
    socket.bind(&SocketAddr::new(any, port).into())?;
    socket.connect_timeout(&address.into(), timeout)?;
    Ok(socket.into())
}
