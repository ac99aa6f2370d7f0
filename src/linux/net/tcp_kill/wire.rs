//! Raw sockets for the forged segments, and a packet socket that captures the replies.

use std::io::{self, ErrorKind, Read};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::os::fd::{AsFd, AsRawFd};
use std::time::Duration;

use anyhow::{Context, Result};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::sockopt::Priority;
use nix::sys::socket::{MsgFlags, sendto, setsockopt};
use socket2::{Domain, Protocol, Socket, Type};

use super::Ending;
use super::filter;
use super::filter::SNAP_LENGTH;
use super::forge::Packet;
use super::segment;
use super::segment::Segment;
use crate::linux::net::veth::Hops;
use crate::linux::netlink::close::close_in_background;
use crate::linux::remedy;
use crate::linux::rights::Capability;
use crate::linux::set_receive_buffer;
use crate::nft::{FORGED_MARK, FORGED_TAG};

/// The size of the capture buffer. A small packet takes about 1 KiB, and can be captured up to four times.
const CAPTURE_BYTES: usize = 32 << 20;
/// `ETH_P_ALL`, which also captures outgoing packets.
const ALL_PROTOCOLS: u16 = 3;

pub(super) struct Wire<'a> {
    capture: Socket,
    v4: Option<Socket>,
    v6: Option<Socket>,
    frames: Option<Socket>,
    hops: &'a Hops,
}

/// The remedy is for `CAP_NET_RAW`, because the fault's rules have already needed `CAP_NET_ADMIN`.
fn cannot(action: &str) -> String {
    format!("cannot {action} (needs CAP_NET_RAW and CAP_NET_ADMIN; {})", remedy::text(Capability::NetRaw))
}

impl<'a> Wire<'a> {
    /// Opens the sockets in the calling thread's namespace. The capture is open before anything is sent.
    pub(super) fn open(endings: &[Ending], hops: &'a Hops) -> Result<Self> {
        let any = |v4: bool| endings.iter().any(|ending| ending.client.ip().to_canonical().is_ipv4() == v4);
        let raw = |domain| raw(domain).with_context(|| cannot("open a raw socket"));
        Ok(Self {
            capture: capture(endings).with_context(|| cannot("capture packets"))?,
            v4: if any(true) { Some(raw(Domain::IPV4)?) } else { None },
            v6: if any(false) { Some(raw(Domain::IPV6)?) } else { None },
            frames: if hops.is_empty() { None } else { Some(raw(Domain::PACKET)?) },
            hops,
        })
    }

    /// Closes the capture socket without waiting for an RCU grace period.
    pub(super) fn close_in_background(self) {
        close_in_background(self.capture.into());
    }

    /// Sends one packet. A packet that the kernel refuses counts as lost.
    ///
    /// A packet of a NATed connection is always routed, because a frame sent to a bridge would bypass the NAT.
    pub(super) fn send(&self, Packet { bytes, to }: &Packet, ending: &Ending) -> Result<()> {
        let sent = match (&self.frames, self.hops.get(&to.ip()).filter(|_| ending.translated.is_none())) {
            (Some(socket), Some(hop)) => {
                let frame = [&hop.header[..], bytes].concat();
                sendto(socket.as_raw_fd(), &frame, &hop.bridge, MsgFlags::empty()).map_err(io::Error::from)
            }
            _ => self.send_by_route(bytes, *to),
        };
        match sent {
            Err(error) if !is_lost(&error) => {
                Err(error).with_context(|| format!("cannot send a forged segment to {to}"))
            }
            _ => Ok(()),
        }
    }

    fn send_by_route(&self, packet: &[u8], mut to: SocketAddr) -> io::Result<usize> {
        let Some(socket) = (if to.is_ipv4() { &self.v4 } else { &self.v6 }) else { return Ok(0) };
        // A raw IPv6 socket takes the port for a protocol number.
        to.set_port(0);
        socket.send_to(packet, &to.into())
    }

    /// Waits until something was captured, at most for `time`.
    pub(super) fn wait(&self, time: Duration) -> Result<()> {
        // Rounded up: a wait that ends too early would spin.
        let timeout = PollTimeout::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(PollTimeout::MAX);
        match poll(&mut [PollFd::new(self.capture.as_fd(), PollFlags::POLLIN)], timeout) {
            Ok(_) | Err(Errno::EINTR) => Ok(()),
            Err(errno) => Err(errno).context("cannot wait for captured packets"),
        }
    }

    /// The next captured segment. Does not block.
    pub(super) fn receive(&self) -> Result<Option<Segment>> {
        let mut bytes = [0; SNAP_LENGTH as usize];
        loop {
            match (&self.capture).read(&mut bytes) {
                Ok(length) => {
                    if let Some(segment) = segment::parse(&bytes[..length]) {
                        return Ok(Some(segment));
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
                Err(error) => return Err(error).context("cannot read captured packets"),
            }
        }
    }
}

fn raw(domain: Domain) -> io::Result<Socket> {
    // With these protocols, the caller writes the headers and the socket receives nothing.
    let protocol = if domain == Domain::PACKET { None } else { Some(Protocol::from(libc::IPPROTO_RAW)) };
    let socket = Socket::new(domain, Type::RAW, protocol)?;
    send_as_forged(&socket)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Makes the rules and the capture recognize all that the socket sends as playdead's own.
pub(super) fn send_as_forged(socket: &Socket) -> io::Result<()> {
    socket.set_mark(FORGED_MARK)?;
    Ok(setsockopt(socket, Priority, &FORGED_TAG.cast_signed())?)
}

/// Captures on all interfaces, in both directions and without link headers.
fn capture(endings: &[Ending]) -> io::Result<Socket> {
    let all = Protocol::from(i32::from(ALL_PROTOCOLS.to_be()));
    let socket = Socket::new(Domain::PACKET, Type::DGRAM, Some(all))?;
    socket.set_nonblocking(true)?;
    let mut ports: Vec<_> = endings
        .iter()
        .flat_map(|ending| [Some(ending.peer.port()), ending.translated.map(|(peer, _)| peer.port())])
        .flatten()
        .collect();
    ports.sort_unstable();
    ports.dedup();
    socket.attach_filter(&filter::program(&ports, &client_ports(endings)))?;
    set_receive_buffer(&socket, CAPTURE_BYTES)?;
    Ok(socket)
}

/// The smallest range with the clients' ports, on both sides of a NAT.
fn client_ports(endings: &[Ending]) -> RangeInclusive<u16> {
    let clients = endings.iter().flat_map(|ending| [Some(ending.client), ending.translated.map(|(_, client)| client)]);
    let ports = clients.flatten().map(|client| client.port());
    ports.clone().min().unwrap_or(0)..=ports.max().unwrap_or(0)
}

/// Whether the error means a full queue, an unresolved neighbour, a missing route or a firewall.
fn is_lost(error: &io::Error) -> bool {
    use Errno::{EACCES, EAGAIN, EHOSTUNREACH, ENETDOWN, ENETUNREACH, ENOBUFS, EPERM};
    let errno = Errno::from_raw(error.raw_os_error().unwrap_or_default());
    [EACCES, EAGAIN, EHOSTUNREACH, ENETDOWN, ENETUNREACH, ENOBUFS, EPERM].contains(&errno)
}
