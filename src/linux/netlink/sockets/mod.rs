//! Lists the sockets of a namespace with `sock_diag(7)`, for its [snapshot](crate::linux::snapshot).
//!
//! Each listing of TCP connections walks a hash table that all namespaces share, however few sockets it finds. So one
//! listing covers both address families and every use.

mod destroyed;
mod parse;
mod record;

use std::net::SocketAddr;

use anyhow::{Context, Result};
use netlink_packet_core::{Emitable, NLM_F_DUMP};
use netlink_packet_sock_diag::inet::{ExtensionFlags, InetRequest, SocketId, StateFlags};
use netlink_packet_sock_diag::{AF_INET, AF_INET6, IPPROTO_TCP, IPPROTO_UDP, SOCK_DESTROY, SOCK_DIAG_BY_FAMILY};
use nix::errno::Errno;
use nix::sys::socket::SockProtocol;

pub(crate) use self::destroyed::DestroyedSockets;
pub(in crate::linux) use self::parse::{bytes_received, bytes_written};
pub use self::record::{Ends, MIN_ACK_DELAY, Protocol, Served, Socket, TcpState, TcpTimer};
use super::{NetlinkSocket, request_message};
use crate::linux::netns::NetNs;
use crate::nft::encode::netlink::messages;

/// `TCPDIAG_GETSOCK` and the size of its `struct inet_diag_req`. Only this older request lists both address families.
const LIST_TCP: u16 = 18;
const LIST_TCP_SIZE: usize = 60;
/// Offsets of `idiag_ext` and `idiag_states` in that request.
const LIST_TCP_EXTENSIONS: usize = 3;
const LIST_TCP_STATES: usize = 52;

/// A failed listing usually means that support is neither built in nor available as a module.
const CANNOT_LIST: &str = "cannot list sockets (needs the kernel modules tcp_diag and udp_diag)";

/// `INET_DIAG_NOCOOKIE`.
const ANY_COOKIE: [u8; 8] = [0xff; 8];

/// The sockets in a datagram of the kernel's list.
#[doc(hidden)] // For the fuzzer, which has no kernel to ask.
pub fn read_datagram(datagram: &[u8]) -> Vec<Socket> {
    messages(datagram).filter_map(parse::socket).collect()
}

/// Aborts those of the TCP connections that are established, as `ss --kill` does.
pub(crate) fn abort_connections(ns: &NetNs, connections: &[Ends]) -> Result<()> {
    let diag = DiagSocket::open(ns)?;
    for socket in diag.look_up(connections).into_iter().filter(Socket::is_established) {
        // Without the cookie, the kernel would abort the listener if the connection has just ended.
        let request = connection_request(SOCK_DESTROY, &socket.ends(), socket.cookie.to_ne_bytes());
        match diag.0.request(&request) {
            Ok(_) | Err(Errno::ENOENT | Errno::ESTALE) => {}
            Err(error) => return Err(error).context("cannot abort a connection (needs CONFIG_INET_DIAG_DESTROY)"),
        }
    }
    Ok(())
}

/// A `sock_diag` socket in one namespace.
pub(in crate::linux) struct DiagSocket(NetlinkSocket);

impl DiagSocket {
    pub(in crate::linux) fn open(ns: &NetNs) -> Result<Self> {
        NetlinkSocket::open(ns, SockProtocol::NetlinkSockDiag).map(Self)
    }

    pub(in crate::linux) fn listeners(&self, protocol: Protocol) -> Result<Vec<Served>> {
        let parse = |message: &[u8]| parse::served(message, protocol);
        let listed = match protocol {
            Protocol::Tcp => self.list(&list_tcp_request(&StateFlags::LISTEN), parse)?,
            // The kernel counts an unconnected UDP socket as closed.
            Protocol::Udp => self.list_udp(&StateFlags::CLOSE, parse)?,
        };
        // Callers take the first address that fits, and the kernel's order is that of its hash table.
        let mut listeners = listed.concat();
        listeners.sort_by_key(|listener| (listener.at, listener.inode));
        Ok(listeners)
    }

    pub(in crate::linux) fn tcp_sockets(&self) -> Result<Vec<Socket>> {
        let states = StateFlags::all() & !(StateFlags::LISTEN | StateFlags::CLOSE | StateFlags::TIME_WAIT);
        self.list(&list_tcp_request(&states), parse::socket)
    }

    pub(in crate::linux) fn recent_sockets(&self) -> Result<Vec<Socket>> {
        let states = StateFlags::all() & !(StateFlags::LISTEN | StateFlags::CLOSE);
        self.list(&list_tcp_request(&states), parse::socket)
    }

    pub(in crate::linux) fn connected_udp(&self) -> Result<Vec<Socket>> {
        self.list_udp(&StateFlags::ESTABLISHED, |message| parse::socket(message).filter(Socket::is_held))
    }

    pub(in crate::linux) fn look_up(&self, wanted: &[Ends]) -> Vec<Socket> {
        wanted.iter().filter_map(|ends| self.look_up_one(ends)).collect()
    }

    fn look_up_one(&self, ends: &Ends) -> Option<Socket> {
        let answer = self.0.request(&connection_request(SOCK_DIAG_BY_FAMILY, ends, ANY_COOKIE)).ok()?;
        // If there is no such connection, the kernel returns the listening socket instead.
        parse::socket(answer.first()?).filter(Socket::is_open)
    }

    fn list_udp<T>(&self, states: &StateFlags, parse: impl Fn(&[u8]) -> Option<T>) -> Result<Vec<T>> {
        let mut sockets = Vec::new();
        for socket_id in [SocketId::new_v4(), SocketId::new_v6()] {
            let request = InetRequest { states: states.clone(), ..request(IPPROTO_UDP, socket_id) };
            sockets.extend(self.list(&encode(SOCK_DIAG_BY_FAMILY, NLM_F_DUMP, &request), &parse)?);
        }
        Ok(sockets)
    }

    fn list<T>(&self, request: &[u8], parse: impl Fn(&[u8]) -> Option<T>) -> Result<Vec<T>> {
        self.0.request_parsed(request, parse).context(CANNOT_LIST)
    }
}

fn connection_request(kind: u16, (local, remote): &Ends, cookie: [u8; 8]) -> Vec<u8> {
    let socket_id = SocketId {
        source_port: local.port(),
        destination_port: remote.port(),
        source_address: local.ip(),
        destination_address: remote.ip(),
        interface_id: scope(local).max(scope(remote)),
        cookie,
    };
    encode(kind, 0, &request(IPPROTO_TCP, socket_id))
}

fn encode(kind: u16, flags: u16, request: &InetRequest) -> Vec<u8> {
    let mut body = vec![0; request.buffer_len()];
    request.emit(&mut body);
    request_message(kind, flags, &body)
}

fn scope(address: &SocketAddr) -> u32 {
    if let SocketAddr::V6(address) = address { address.scope_id() } else { 0 }
}

fn list_tcp_request(states: &StateFlags) -> Vec<u8> {
    let mut body = [0; LIST_TCP_SIZE];
    body[LIST_TCP_EXTENSIONS] = ExtensionFlags::INFO.bits();
    body[LIST_TCP_STATES..][..4].copy_from_slice(&states.bits().to_ne_bytes());
    request_message(LIST_TCP, NLM_F_DUMP, &body)
}

fn request(protocol: u8, socket_id: SocketId) -> InetRequest {
    let family = if socket_id.source_address.is_ipv4() { AF_INET } else { AF_INET6 };
    InetRequest { family, protocol, extensions: ExtensionFlags::INFO, states: StateFlags::all(), socket_id }
}
