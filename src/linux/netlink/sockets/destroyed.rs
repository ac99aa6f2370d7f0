//! Receives the last state of each TCP socket that the kernel destroys.
//!
//! A program sends the same packets whether or not it has read EOF before it closes a socket. Only this record shows the
//! difference, after the socket and its process are gone.

use std::collections::BTreeSet;
use std::os::fd::{AsRawFd, OwnedFd};

use anyhow::{Context, Result};
use nix::errno::Errno;
use nix::sys::socket::{AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, recv, socket};
use socket2::{SockFilter, SockRef};

use super::{Socket, read_datagram};
use crate::linux::netns::NetNs;
use crate::linux::set_receive_buffer;

/// The bits for `SKNLGRP_INET_TCP_DESTROY` and `SKNLGRP_INET6_TCP_DESTROY`.
const TCP_DESTROY_GROUPS: u32 = 0b101;
/// A record takes about 1 KiB. The kernel drops those that do not fit.
const BUFFER_BYTES: usize = 16 << 20;
const MAX_RECORD_BYTES: usize = 4096;
/// With more ports than this, the records of all sockets are received.
const MAX_FILTERED_PORTS: usize = 256;
/// The offsets of `idiag_sport` and `idiag_dport` in a message.
const LOCAL_PORT: u32 = 20;
const REMOTE_PORT: u32 = 22;

/// The records of one namespace. It keeps the namespace alive.
pub(crate) struct DestroyedSockets(OwnedFd);

impl DestroyedSockets {
    /// Starts to queue the records of the sockets with these local ports.
    pub(crate) fn subscribe(ns: &NetNs, ports: &BTreeSet<u16>) -> Result<Self> {
        Self::open(ns, &[LOCAL_PORT], Some(ports))
    }

    /// The same for the sockets with such a local or remote port, or for all sockets with `None`.
    pub(crate) fn subscribe_to_either_end(ns: &NetNs, ports: Option<&BTreeSet<u16>>) -> Result<Self> {
        Self::open(ns, &[LOCAL_PORT, REMOTE_PORT], ports)
    }

    fn open(ns: &NetNs, offsets: &[u32], ports: Option<&BTreeSet<u16>>) -> Result<Self> {
        let open = || -> Result<Self> {
            let protocol = SockProtocol::NetlinkSockDiag;
            let fd = socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol)?;
            set_receive_buffer(&fd, BUFFER_BYTES)?;
            if let Some(ports) = ports
                && ports.len() * offsets.len() <= MAX_FILTERED_PORTS
            {
                SockRef::from(&fd).attach_filter(&accept_ports(offsets, ports))?;
            }
            bind(fd.as_raw_fd(), &NetlinkAddr::new(0, TCP_DESTROY_GROUPS))?;
            Ok(Self(fd))
        };
        ns.run(open)?.context("cannot watch for closed sockets")
    }

    /// Removes and returns the queued records. Does not block.
    pub(crate) fn take(&self) -> Vec<Socket> {
        let mut sockets = Vec::new();
        let mut buffer = [0; MAX_RECORD_BYTES];
        loop {
            match recv(self.0.as_raw_fd(), &mut buffer, MsgFlags::MSG_DONTWAIT) {
                Ok(length) => sockets.extend(read_datagram(&buffer[..length])),
                // After an overflow, the earlier records are still queued.
                Err(Errno::ENOBUFS | Errno::EINTR) => {}
                Err(_) => return sockets,
            }
        }
    }
}

/// A classic BPF program for the netlink messages.
fn accept_ports(offsets: &[u32], ports: &BTreeSet<u16>) -> Vec<SockFilter> {
    const LOAD_HALF_WORD: u16 = 0x28;
    const IF_EQUAL: u16 = 0x15;
    const RETURN: u16 = 0x06;

    let mut program = Vec::new();
    for offset in offsets {
        program.push(SockFilter::new(LOAD_HALF_WORD, 0, 0, *offset));
        for port in ports {
            program.push(SockFilter::new(IF_EQUAL, 0, 1, (*port).into()));
            program.push(SockFilter::new(RETURN, 0, 0, u32::MAX));
        }
    }
    program.push(SockFilter::new(RETURN, 0, 0, 0));
    program
}
