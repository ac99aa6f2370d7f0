//! Sends netlink requests and reads their complete replies.
//!
//! A netlink socket stays in the namespace of the thread that opened it. So only opening it has to enter the namespace,
//! and any thread can send requests.

pub(super) mod close;
pub mod conntrack;
pub mod nat;
pub mod nft;
pub mod route;
pub mod sockets;
mod table_cache;

use std::cell::RefCell;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::{Mutex, MutexGuard};
use std::time::Instant;

use anyhow::{Context, Result};
use nix::errno::Errno;
use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, recv, send, socket,
};
use rtnetlink::packet_core::{NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST};

use super::netns::NetNs;
use crate::linux::thread::lock;
use crate::nft::encode::netlink::{HEADER, NLM_F_DUMP_INTR, NLMSG_DONE, NLMSG_ERROR, messages, u16_at, u32_at};

/// Maximum number of attempts for a dump that is interrupted by concurrent changes.
const ATTEMPTS: usize = 50;
/// The buffer size for one datagram, in bytes. The kernel sends at most 32 KiB of a dump at once.
pub(super) const DATAGRAM: usize = 0x1_0000;

thread_local! {
    static RECEIVE_BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; DATAGRAM]);
}

/// One message of a reply, with its header.
pub(super) type Message = Vec<u8>;

/// A socket for one netlink protocol in one namespace.
#[derive(Debug)]
pub(super) struct NetlinkSocket {
    pub(super) fd: OwnedFd,
    /// Serializes requests, and holds the deadline for reading replies. After `ETIMEDOUT`, the socket is unusable.
    turn: Mutex<Option<Instant>>,
}

impl NetlinkSocket {
    /// Opens a socket in the namespace. The socket keeps the namespace alive.
    pub(super) fn open(ns: &NetNs, protocol: SockProtocol) -> Result<Self> {
        let fd = ns.run(|| -> nix::Result<OwnedFd> {
            let fd = socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol)?;
            bind(fd.as_raw_fd(), &NetlinkAddr::new(0, 0))?;
            Ok(fd)
        })?;
        let lacks_module = protocol == SockProtocol::NetlinkNetFilter && matches!(fd, Err(Errno::EPROTONOSUPPORT));
        let hint = if lacks_module { "; run `modprobe nf_tables` on the host" } else { "" };
        let fd = fd.with_context(|| format!("cannot open a netlink socket ({protocol:?}{hint})"))?;
        Ok(Self { fd, turn: Mutex::default() })
    }

    /// Sends a request and returns the messages of its reply. Fails with `EINTR` if a dump changed during every
    /// attempt.
    ///
    /// A long dump cannot overflow the socket, because the kernel sends the next part only when there is space.
    pub(super) fn request(&self, request: &[u8]) -> nix::Result<Vec<Message>> {
        self.request_parsed(request, |message| Some(message.to_vec()))
    }

    /// Like [`request`](Self::request), but keeps only what `parse` returns for each message.
    pub(super) fn request_parsed<T>(&self, request: &[u8], parse: impl Fn(&[u8]) -> Option<T>) -> nix::Result<Vec<T>> {
        let deadline = self.take_turn();
        for _ in 0..ATTEMPTS {
            self.send(request)?;
            match self.read_answer(*deadline, &parse) {
                Err(Errno::EINTR) => {}
                answer => return answer,
            }
        }
        Err(Errno::EINTR)
    }

    /// Hold this lock from a request to the end of its reply, so that no thread reads another thread's reply.
    pub(super) fn take_turn(&self) -> MutexGuard<'_, Option<Instant>> {
        lock(&self.turn)
    }

    pub(super) fn send(&self, bytes: &[u8]) -> nix::Result<()> {
        send(self.fd.as_raw_fd(), bytes, MsgFlags::empty()).map(drop)
    }

    /// Reads up to the acknowledgement or the end of the dump.
    fn read_answer<T>(&self, deadline: Option<Instant>, parse: impl Fn(&[u8]) -> Option<T>) -> nix::Result<Vec<T>> {
        let mut answer = Vec::new();
        let mut is_whole = true;
        let result = self.receive_until(deadline, |message| {
            is_whole &= u16_at(message, 6).is_some_and(|flags| flags & NLM_F_DUMP_INTR == 0);
            let status = status(message);
            if status.is_none() {
                answer.extend(parse(message));
            }
            status
        })?;
        result.and(if is_whole { Ok(answer) } else { Err(Errno::EINTR) })
    }

    /// Passes each received message to `handle`, until that returns a result.
    pub(super) fn receive_until<T>(
        &self,
        deadline: Option<Instant>,
        mut handle: impl FnMut(&[u8]) -> Option<T>,
    ) -> nix::Result<T> {
        RECEIVE_BUFFER.with_borrow_mut(|buffer| {
            while deadline.is_none_or(|deadline| Instant::now() < deadline) {
                let length = match recv(self.fd.as_raw_fd(), buffer, MsgFlags::empty()) {
                    Err(Errno::EINTR) => continue,
                    received => received?,
                };
                if let Some(result) = messages(&buffer[..length]).find_map(&mut handle) {
                    return Ok(result);
                }
            }
            Err(Errno::ETIMEDOUT)
        })
    }

    /// Discards pending messages, which would otherwise be mistaken for the reply to the next request.
    pub(super) fn discard_answers(&self) {
        let mut start = [0; HEADER];
        while recv(self.fd.as_raw_fd(), &mut start, MsgFlags::MSG_DONTWAIT).is_ok() {}
    }
}

/// Returns the request's result if the message is an acknowledgement, an error or the end of a dump.
pub(super) fn status(message: &[u8]) -> Option<nix::Result<()>> {
    if !matches!(u16_at(message, 4)?, NLMSG_ERROR | NLMSG_DONE) {
        return None;
    }
    let errno = u32_at(message, HEADER).map_or(0, |errno| -errno.cast_signed());
    Some(if errno > 0 { Err(Errno::from_raw(errno)) } else { Ok(()) })
}

/// Puts the header of a request before its body.
pub(super) fn request_message(kind: u16, flags: u16, body: &[u8]) -> Vec<u8> {
    // An acknowledgement would follow the end of a dump, and be mistaken for the next reply.
    let ack = if flags & NLM_F_DUMP == NLM_F_DUMP { 0 } else { NLM_F_ACK };
    let flags = NLM_F_REQUEST | ack | flags;
    let length = u32::try_from(HEADER + body.len()).expect("messages are shorter than 4 GiB");
    let sequence_and_port = [0; 8];
    [&length.to_ne_bytes()[..], &kind.to_ne_bytes(), &flags.to_ne_bytes(), &sequence_and_port, body].concat()
}
