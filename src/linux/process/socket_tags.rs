//! Tags the sockets that a process already has, because moving it to a cgroup does not move them.
//!
//! The tag is a priority (`SO_PRIORITY`) that is unique to the socket, and which each of its packets carries. Unlike a
//! mark, it does not influence routing or NAT. The low bits keep the socket's own priority, which selects a queue.
//!
//! An `IP_TOS` control message, which QUIC libraries send, replaces the priority of its datagram. So a UDP socket is also
//! identified by its port. That alone would match a later program that reuses the port, so the socket gets a mark too, in
//! a bit by which no common program routes.

use std::io;

use nix::sys::socket::sockopt::Priority;
use nix::sys::socket::{getsockopt, setsockopt};
use nix::sys::stat::fstat;
use nix::unistd::Uid;
use socket2::{Domain, Socket, Type};

use super::caller::may_act_for;
use super::{copy, descriptors};
use crate::id::{Inode, MarkedPort, ProcessId};
use crate::nft::OLDER_UDP_MARK;

const TAG_MASK: u32 = 0xf000_0000;
const TAG: u32 = 0x5000_0000;
/// `TC_PRIO_MAX`.
const OWN_PRIORITY: u32 = 0xf;

/// The IP sockets of a process.
#[derive(Default)]
pub(crate) struct Tagged {
    pub(crate) tags: Vec<u32>,
    pub(crate) udp_ports: Vec<MarkedPort>,
    /// The number of sockets that belong to another user, or whose own priority leaves no room for a tag.
    pub(crate) skipped: usize,
}

/// Tags the IP sockets of a process, unless they have a tag. Fails if this process may not trace the other one.
pub(crate) fn add(pid: ProcessId) -> io::Result<Tagged> {
    let mut tagged = Tagged::default();
    for socket in ip_sockets(pid) {
        let (inode, socket) = socket?;
        match priority(&socket)? {
            tag if tag & TAG_MASK == TAG => tagged.tags.push(tag),
            own if own > OWN_PRIORITY || !is_callers(&socket) => {
                tagged.skipped += 1;
                continue;
            }
            own => {
                let tag = TAG | (inode.0 << 4 & !TAG_MASK) | own;
                set_priority(&socket, tag)?;
                tagged.tags.push(tag);
            }
        }
        tagged.udp_ports.extend(mark_if_udp(&socket)?);
    }
    Ok(tagged)
}

/// A socket keeps its own mark. `None` unless it is a UDP socket that has a port.
fn mark_if_udp(socket: &Socket) -> io::Result<Option<MarkedPort>> {
    if socket.r#type()? != Type::DGRAM {
        return Ok(None);
    }
    let port = socket.local_addr()?.as_socket().map_or(0, |local| local.port());
    if port == 0 {
        return Ok(None);
    }
    if socket.mark()? == 0 {
        socket.set_mark(OLDER_UDP_MARK)?;
    }
    Ok(Some(MarkedPort { port, mark: socket.mark()? }))
}

/// Restores the priorities and marks of a process's sockets, as far as possible.
pub(crate) fn remove(pid: ProcessId) {
    for (_, socket) in ip_sockets(pid).map_while(Result::ok) {
        if !is_callers(&socket) {
            continue;
        }
        if let Some(tag) = priority(&socket).ok().filter(|tag| tag & TAG_MASK == TAG) {
            let _ = set_priority(&socket, tag & OWN_PRIORITY);
        }
        let is_udp = socket.r#type().is_ok_and(|kind| kind == Type::DGRAM);
        if is_udp && socket.mark().is_ok_and(|mark| mark == OLDER_UDP_MARK) {
            let _ = socket.set_mark(0);
        }
    }
}

/// Checks the socket itself, because its process may have changed, or inherited it from another user.
fn is_callers(socket: &Socket) -> bool {
    fstat(socket).is_ok_and(|file| may_act_for(Uid::from_raw(file.st_uid)))
}

/// Duplicates one socket at a time, because a process may have more than playdead's limit of open files.
fn ip_sockets(pid: ProcessId) -> impl Iterator<Item = io::Result<(Inode, Socket)>> {
    descriptors(pid).filter_map(move |(inode, descriptor)| match copy(pid, descriptor) {
        Ok(socket) if matches!(socket.domain(), Ok(Domain::IPV4 | Domain::IPV6)) => Some(Ok((inode, socket))),
        // The socket may have been closed, or the process may have exited.
        Err(error) if !matches!(error.raw_os_error(), Some(libc::EBADF | libc::ESRCH)) => Some(Err(error)),
        _ => None,
    })
}

fn priority(socket: &Socket) -> io::Result<u32> {
    Ok(getsockopt(socket, Priority)?.cast_unsigned())
}

fn set_priority(socket: &Socket, priority: u32) -> io::Result<()> {
    Ok(setsockopt(socket, Priority, &priority.cast_signed())?)
}
