//! Chooses a source port from a given range, by which a fault's rules can recognize playdead's own traffic.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;

/// Calls `open` with a source address on each of `ports`, until one is free. Returns `None` if all are taken.
pub(crate) fn from_free_port<T>(
    ports: RangeInclusive<u16>,
    target: SocketAddr,
    open: impl Fn(SocketAddr) -> io::Result<T>,
) -> Option<io::Result<T>> {
    let any: IpAddr = if target.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let start = fastrand::u16(ports.clone());
    let (first, last) = ports.into_inner();
    // A socket would connect to itself if it had the port of a local server that is down.
    for port in (start..=last).chain(first..start).filter(|port| *port != target.port()) {
        match open(SocketAddr::new(any, port)) {
            Err(error) if matches!(error.kind(), ErrorKind::AddrInUse | ErrorKind::AddrNotAvailable) => {}
            result => return Some(result),
        }
    }
    None
}
