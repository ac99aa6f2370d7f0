//! Measures the number of routers on the way to other hosts, from the TTL of their ping replies.

use std::collections::HashMap;
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd, AsRawFd};
use std::time::{Duration, Instant};

use anyhow::Result;
use etherparse::{IcmpEchoHeader, Icmpv4Header, Icmpv4Type, Icmpv6Header, Icmpv6Type, icmpv4, icmpv6};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, setsockopt, sockopt};
use socket2::{Domain, Protocol, Socket, Type};

use crate::linux::address_of;
use crate::linux::netns::NetNs;
use crate::nft::OWN_PING_SEQUENCE;

/// The number of routers on the way to each host.
pub(super) type HopCounts = HashMap<IpAddr, u8>;

/// The initial TTLs that operating systems use.
const INITIAL: [u8; 3] = [64, 128, 255];

/// Pings each host once, and returns the number of routers for those that reply within `timeout`. Without
/// `CAP_NET_RAW`, the result is empty.
///
/// # Errors
/// When the namespace cannot be entered, or the sockets cannot be waited for.
pub(super) fn hops(ns: &NetNs, hosts: &[IpAddr], timeout: Duration) -> Result<HopCounts> {
    if hosts.is_empty() {
        return Ok(HashMap::new());
    }
    let pingers = ns.run(|| [false, true].into_iter().filter_map(|v6| Pinger::open(v6).ok()).collect::<Vec<_>>())?;
    let until = Instant::now() + timeout;
    // A socket refuses hosts of the other family.
    let is_asked = |host: &IpAddr| pingers.iter().any(|pinger| pinger.ping(*host).is_ok());
    let mut open: Vec<IpAddr> = hosts.iter().copied().filter(is_asked).collect();
    let mut found = HashMap::new();
    while !open.is_empty() {
        let left = until.saturating_duration_since(Instant::now());
        let mut fds: Vec<_> = pingers.iter().map(|one| PollFd::new(one.socket.as_fd(), PollFlags::POLLIN)).collect();
        if left.is_zero() || poll(&mut fds, PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX))? == 0 {
            break;
        }
        for (host, ttl) in pingers.iter().flat_map(Pinger::replies) {
            open.retain(|waiting| *waiting != host);
            found.insert(host, hops_of(ttl));
        }
    }
    Ok(found)
}

fn hops_of(ttl: u8) -> u8 {
    INITIAL.into_iter().find(|initial| ttl <= *initial).unwrap_or(u8::MAX) - ttl
}

struct Pinger {
    socket: Socket,
    v6: bool,
}

impl Pinger {
    fn open(v6: bool) -> io::Result<Self> {
        let (domain, protocol) = if v6 { (Domain::IPV6, Protocol::ICMPV6) } else { (Domain::IPV4, Protocol::ICMPV4) };
        let socket = Socket::new(domain, Type::RAW, Some(protocol))?;
        socket.set_nonblocking(true)?;
        if v6 {
            setsockopt(&socket, sockopt::Ipv6RecvHopLimit, &true)?;
        }
        Ok(Self { socket, v6 })
    }

    fn ping(&self, host: IpAddr) -> io::Result<usize> {
        let echo = IcmpEchoHeader { id: id(), seq: OWN_PING_SEQUENCE };
        let packet = if self.v6 {
            // The kernel fills in the checksum.
            Icmpv6Header::new(Icmpv6Type::EchoRequest(echo)).to_bytes().to_vec()
        } else {
            Icmpv4Header::with_checksum(Icmpv4Type::EchoRequest(echo), &[]).to_bytes().to_vec()
        };
        self.socket.send_to(&packet, &SocketAddr::new(host, 0).into())
    }

    /// Returns the replies received so far. A raw socket also receives the replies to other programs.
    fn replies(&self) -> Vec<(IpAddr, u8)> {
        std::iter::from_fn(|| self.packet().ok()).flatten().collect()
    }

    /// Reads one packet. Returns `None` if it is not a reply to this socket, and an error if no packet is waiting.
    fn packet(&self) -> nix::Result<Option<(IpAddr, u8)>> {
        let mut buffer = [0; 128];
        let mut control = nix::cmsg_space!(i32);
        let mut parts = [IoSliceMut::new(&mut buffer)];
        let fd = self.socket.as_raw_fd();
        let heard = recvmsg::<SockaddrStorage>(fd, &mut parts, Some(&mut control), MsgFlags::empty())?;
        let from = heard.address.as_ref().and_then(address_of);
        let bytes = heard.bytes;
        let hop_limit = heard.cmsgs()?.find_map(|message| match message {
            ControlMessageOwned::Ipv6HopLimit(limit) => u8::try_from(limit).ok(),
            _ => None,
        });
        Ok(self.answer(&buffer[..bytes], hop_limit).and_then(|ttl| Some((from?, ttl))))
    }

    /// Returns the TTL if the packet is a reply to this socket. An IPv4 packet includes its IP header.
    fn answer(&self, packet: &[u8], hop_limit: Option<u8>) -> Option<u8> {
        let (ttl, icmp) = if self.v6 {
            (hop_limit?, packet)
        } else {
            (*packet.get(8)?, packet.get(usize::from(packet[0] & 0xf) * 4..)?)
        };
        let reply = if self.v6 { icmpv6::TYPE_ECHO_REPLY } else { icmpv4::TYPE_ECHO_REPLY };
        let is_reply = icmp.first() == Some(&reply) && icmp.get(4..6) == Some(&id().to_be_bytes());
        is_reply.then_some(ttl)
    }
}

fn id() -> u16 {
    let [.., high, low] = std::process::id().to_be_bytes();
    u16::from_be_bytes([high, low])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hops_are_what_is_missing_to_the_next_value_that_systems_send_with() {
        assert_eq!([64, 63, 120, 128, 250, 255].map(hops_of), [0, 1, 8, 0, 5, 0]);
    }
}
