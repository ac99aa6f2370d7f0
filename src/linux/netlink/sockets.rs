//! Lists the sockets of a namespace with `sock_diag(7)`, for its [snapshot](crate::linux::snapshot).
//!
//! Each listing of TCP connections walks a hash table that all namespaces share, however few sockets it finds. So one
//! listing covers both address families and every use.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV6};
use std::time::Duration;

use anyhow::{Context, Result};
use netlink_packet_sock_diag::inet::{ExtensionFlags, InetRequest, InetResponseHeader, SocketId, StateFlags, Timer};
use netlink_packet_sock_diag::{
    AF_INET, AF_INET6, IPPROTO_TCP, IPPROTO_UDP, SockDiagMessage, TCP_CLOSE_WAIT, TCP_CLOSING, TCP_ESTABLISHED,
    TCP_FIN_WAIT1, TCP_FIN_WAIT2, TCP_LAST_ACK, TCP_SYN_RECV, TCP_SYN_SENT,
};
use nix::sys::socket::SockProtocol;
use rtnetlink::packet_core::{NLM_F_DUMP, NLM_F_REQUEST, Parseable};
use serde::{Deserialize, Serialize};

use super::{NetlinkSocket, encode};
use crate::linux::netns::NetNs;
use crate::nft::encode::Attributes;
use crate::nft::encode::netlink::{HEADER, messages, u32_at};

/// The offset in `struct tcp_info` of the number of timeouts since the last ACK.
const RETRANSMISSIONS: usize = 2;
/// Offsets in `struct tcp_info` of both window scales, the peer's window (Linux 5.4) and the local window (Linux 6.2).
const WINDOW_SHIFTS: usize = 6;
const RECEIVED_WINDOW: usize = 228;
const SENT_WINDOW: usize = 232;

/// Offsets in `struct tcp_info` of the counters and times of a [`TcpActivity`] (Linux 4.19).
const SEGMENT_SIZE: usize = 16;
const MS_SINCE_DATA_SENT: usize = 44;
const MS_SINCE_DATA_RECEIVED: usize = 52;
const MS_SINCE_ACK_RECEIVED: usize = 56;
const BYTES_ACKNOWLEDGED: usize = 120;
const BYTES_RECEIVED: usize = 128;
const SEGMENTS_SENT: usize = 136;
const DATA_SEGMENTS_RECEIVED: usize = 152;
const DATA_SEGMENTS_SENT: usize = 156;

/// The size of `struct inet_diag_msg`.
const SOCKET_HEADER: usize = 72;
/// `INET_DIAG_INFO` and `INET_DIAG_SKV6ONLY`.
const TCP_INFO: u16 = 2;
const V6_ONLY: u16 = 11;
/// `INET_DIAG_MD5SIG` and `INET_DIAG_ULP_INFO`: the TCP-MD5 keys, and the socket's upper layer protocol.
const MD5_KEYS: u16 = 18;
const ULP_INFO: u16 = 19;
/// `INET_ULP_INFO_MPTCP` within `ULP_INFO`, and `MPTCP_SUBFLOW_ATTR_FLAGS` within that.
const MPTCP: u16 = 3;
const MPTCP_FLAGS: u16 = 8;
/// `MPTCP_SUBFLOW_FLAG_MCAP_REM`, `JOIN_REM` and `JOIN_LOC`. Without any of them, the other end does not use MPTCP and
/// the connection is plain TCP.
const REMOTE_USES_MPTCP: u32 = 0b1101;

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

/// The state of an open TCP connection, as seen from the end that owns the socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum TcpState {
    /// Both directions are open.
    Established,
    /// Half open: the last segment of the handshake has not come yet.
    SynReceived,
    /// This end has sent its FIN, which is not acknowledged yet.
    FinWait1,
    /// This end has sent its FIN, and the other acknowledged it.
    FinWait2,
    /// The other end has sent its FIN; this end still sends.
    CloseWait,
}

impl TcpState {
    fn from_number(number: u8) -> Option<Self> {
        match number {
            TCP_ESTABLISHED => Some(Self::Established),
            TCP_SYN_RECV => Some(Self::SynReceived),
            TCP_FIN_WAIT1 => Some(Self::FinWait1),
            TCP_FIN_WAIT2 => Some(Self::FinWait2),
            TCP_CLOSE_WAIT => Some(Self::CloseWait),
            _ => None,
        }
    }
}

/// One end of a TCP connection.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[expect(clippy::struct_excessive_bools, reason = "each is a separate fact")]
pub struct Connection {
    /// The address of this end; IPv4 mapped into IPv6 is given as IPv4.
    pub local: SocketAddr,
    /// The address of the other end.
    pub remote: SocketAddr,
    /// The state of this end.
    pub state: TcpState,
    /// Bytes that arrived and that the process has not read yet.
    pub unread: u32,
    /// Whether the other end's FIN has arrived, and the process has not read EOF yet.
    pub has_unread_fin: bool,
    /// Bytes that the process has written, and that the other end has not acknowledged.
    pub unsent: u32,
    /// Whether an ACK is overdue, so that this end repeats its data.
    pub is_retransmitting: bool,
    /// Whether the kernel will send something by itself, such as a keepalive or a retransmission.
    pub has_timer: bool,
    /// Whether a process has it: false while it waits for `accept`, and after the process closed it.
    pub accepted: bool,
    /// The inode of the socket, as in `/proc/PID/fd`; 0 if no process has it.
    pub inode: u32,
    /// Whether it uses MPTCP or TCP-MD5. Only its two ends have the keys that are needed to close it.
    pub keyed: bool,
    /// The unscaled window field of the segments that this end sends. 0 before Linux 6.2.
    pub sent_window: u16,
    /// The unscaled window field of the last segment from the other end. 0 before Linux 5.4.
    pub heard_window: u16,
}

impl Connection {
    /// The local and remote address.
    pub fn ends(&self) -> Ends {
        (self.local, self.remote)
    }

    fn from_socket(socket: &ListedSocket) -> Option<Self> {
        let header = &socket.header;
        let state = TcpState::from_number(header.state)?;
        // The FIN takes a sequence number, and the kernel counts it as one byte until EOF is read.
        let fin = u32::from(state == TcpState::CloseWait);
        // A half-open connection has none.
        let info = socket.attributes.get(TCP_INFO).unwrap_or_default();
        let shifts = info.get(WINDOW_SHIFTS).copied().unwrap_or_default();
        Some(Self {
            local: local_address(socket),
            remote: remote_address(socket),
            state,
            unread: header.recv_queue.saturating_sub(fin),
            has_unread_fin: state == TcpState::CloseWait && header.recv_queue > 0,
            unsent: header.send_queue,
            is_retransmitting: info.get(RETRANSMISSIONS).is_some_and(|count| *count > 0),
            has_timer: header.timer.is_some(),
            accepted: header.inode != 0,
            inode: header.inode,
            keyed: has_keys(socket.attributes),
            sent_window: window(info, SENT_WINDOW, shifts >> 4),
            heard_window: window(info, RECEIVED_WINDOW, shifts & 0xf),
        })
    }
}

fn has_keys(attributes: Attributes) -> bool {
    let mptcp_flags = attributes.inside(ULP_INFO).inside(MPTCP).get(MPTCP_FLAGS).and_then(|flags| u32_at(flags, 0));
    attributes.get(MD5_KEYS).is_some() || mptcp_flags.is_some_and(|flags| flags & REMOTE_USES_MPTCP != 0)
}

fn window(info: &[u8], at: usize, shift: u8) -> u16 {
    let window = u32_at(info, at).unwrap_or(0) >> shift;
    u16::try_from(window).unwrap_or(u16::MAX)
}

/// A socket that a process holds and that is connected or connecting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeldSocket {
    /// The address of this end.
    pub local: SocketAddr,
    /// The address of the other end.
    pub remote: SocketAddr,
    /// The inode, as in `/proc/PID/fd`.
    pub inode: u32,
    /// The user who owns it.
    pub uid: u32,
}

impl HeldSocket {
    fn from_socket(socket: &ListedSocket) -> Option<Self> {
        let InetResponseHeader { inode, uid, state, .. } = socket.header;
        if inode == 0 || ![TCP_SYN_SENT, TCP_ESTABLISHED, TCP_CLOSE_WAIT].contains(&state) {
            return None;
        }
        Some(Self { local: local_address(socket), remote: remote_address(socket), inode, uid })
    }
}

/// One end of a TCP connection that is open or was recently closed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RecentSocket {
    pub(crate) ends: Ends,
    /// 0 if no process holds the socket.
    pub(crate) inode: u32,
    /// The kernel's ID of the socket. It stays the same in TIME-WAIT, and no later socket gets it.
    pub(crate) cookie: u64,
}

impl RecentSocket {
    fn from_socket(socket: &ListedSocket) -> Self {
        Self {
            ends: (local_address(socket), remote_address(socket)),
            inode: socket.header.inode,
            cookie: u64::from_ne_bytes(socket.header.socket_id.cookie),
        }
    }
}

/// A TCP socket that has received the other end's FIN, and whose own FIN is not acknowledged.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClosingSocket {
    pub(crate) ends: Ends,
    /// Whether this end had closed when the other end's FIN arrived.
    pub(crate) has_closed_first: bool,
    /// Whether data is unacknowledged too.
    pub(crate) has_undelivered_data: bool,
    /// The time from the last data in either direction to the other end's FIN. Retransmitted data counts.
    pub(crate) silence: Duration,
}

impl ClosingSocket {
    fn from_socket(socket: &ListedSocket) -> Option<Self> {
        let state = socket.header.state;
        if state != TCP_CLOSING && state != TCP_LAST_ACK {
            return None;
        }

        let info = socket.attributes.get(TCP_INFO)?;
        let ms_since_data = u32_at(info, MS_SINCE_DATA_SENT)?.min(u32_at(info, MS_SINCE_DATA_RECEIVED)?);
        // The FIN carried the last ACK.
        let ms_since_fin = u32_at(info, MS_SINCE_ACK_RECEIVED)?;
        Some(Self {
            ends: (local_address(socket), remote_address(socket)),
            has_closed_first: state == TCP_CLOSING,
            // The FIN counts as one byte.
            has_undelivered_data: socket.header.send_queue > 1,
            silence: Duration::from_millis(ms_since_data.saturating_sub(ms_since_fin).into()),
        })
    }
}

/// The progress of a TCP socket that a process holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TcpActivity {
    /// The address of this end.
    pub local: SocketAddr,
    /// The address of the other end.
    pub remote: SocketAddr,
    /// The inode, as in `/proc/PID/fd`.
    pub inode: u32,
    /// Whether it waits for the reply to its SYN.
    pub is_connecting: bool,
    /// False while it connects, and after either end has closed it.
    pub is_established: bool,
    /// Bytes that the process has written.
    pub written: u64,
    /// How many of them the other end has acknowledged, for a connection that this end has opened.
    pub acknowledged: u64,
    /// Bytes that have arrived.
    pub received: u64,
    /// The time since data last arrived, or else since the socket was created.
    pub ms_since_received: u32,
    /// Segments without data that this end has sent. Most of them are ACKs.
    pub bare_acks: u32,
    /// Whether data was sent or acknowledged after the last data arrived. `None` if both happened within one tick of the
    /// kernel's clock, which lasts up to 10 ms.
    pub has_sent_last: Option<bool>,
    /// Segments with data that this end has sent.
    pub segments_sent: u32,
    /// Segments with data that have arrived.
    pub segments_received: u32,
    /// The number of bytes in a full segment.
    pub segment_size: u32,
    /// The pending timer, with the time until it expires.
    pub timer: Option<(TcpTimer, Duration)>,
}

/// What the kernel will send by itself on a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TcpTimer {
    /// Data that the other end has not acknowledged.
    Retransmission,
    /// A probe of an idle connection.
    Keepalive,
    /// A probe of the other end's closed window.
    WindowProbe,
}

impl TcpTimer {
    fn of(socket: &ListedSocket) -> Option<(Self, Duration)> {
        match *socket.header.timer.as_ref()? {
            Timer::Retransmit(left, _) => Some((Self::Retransmission, left)),
            Timer::KeepAlive(left) => Some((Self::Keepalive, left)),
            Timer::Probe(left) => Some((Self::WindowProbe, left)),
            Timer::TimeWait => None,
        }
    }
}

impl TcpActivity {
    /// Whether the other end has yet to acknowledge written bytes.
    pub fn is_unacknowledged(&self) -> bool {
        self.written > self.acknowledged
    }

    fn from_socket(socket: &ListedSocket) -> Option<Self> {
        let HeldSocket { local, remote, inode, .. } = HeldSocket::from_socket(socket)?;
        let state = socket.header.state;
        let info = socket.attributes.get(TCP_INFO)?;

        let ms_since_sent = u32_at(info, MS_SINCE_DATA_SENT)?.min(u32_at(info, MS_SINCE_ACK_RECEIVED)?);
        let ms_since_received = u32_at(info, MS_SINCE_DATA_RECEIVED)?;
        let segments_sent = u32_at(info, DATA_SEGMENTS_SENT)?;
        // The queue of a connecting socket holds its SYN.
        let send_queue = socket.header.send_queue.saturating_sub((state == TCP_SYN_SENT).into());
        Some(Self {
            local,
            remote,
            inode,
            is_connecting: state == TCP_SYN_SENT,
            is_established: state == TCP_ESTABLISHED,
            written: bytes_written(info, send_queue)?,
            acknowledged: bytes_acknowledged(info)?,
            received: bytes_received(info)?.saturating_sub((state == TCP_CLOSE_WAIT).into()),
            ms_since_received,
            bare_acks: u32_at(info, SEGMENTS_SENT)?.wrapping_sub(segments_sent),
            has_sent_last: (ms_since_sent != ms_since_received).then_some(ms_since_sent < ms_since_received),
            segments_sent,
            segments_received: u32_at(info, DATA_SEGMENTS_RECEIVED)?,
            segment_size: u32_at(info, SEGMENT_SIZE)?,
            timer: TcpTimer::of(socket),
        })
    }
}

/// Adds the send queue to the acknowledged bytes of a `struct tcp_info`. Its count of sent bytes is no substitute, because
/// that grows again with each attempt that this host drops, as a full qdisc does.
pub(in crate::linux) fn bytes_written(info: &[u8], send_queue: u32) -> Option<u64> {
    Some(bytes_acknowledged(info)? + u64::from(send_queue))
}

/// The kernel counts the SYN of a connection that this end has opened. For an accepted one, the result is one too low.
fn bytes_acknowledged(info: &[u8]) -> Option<u64> {
    Some(u64_at(info, BYTES_ACKNOWLEDGED)?.saturating_sub(1))
}

/// Reads a `struct tcp_info`. A FIN counts as one byte.
pub(in crate::linux) fn bytes_received(info: &[u8]) -> Option<u64> {
    u64_at(info, BYTES_RECEIVED)
}

fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_ne_bytes(*bytes.get(at..)?.first_chunk()?))
}

/// The views of one listing of the TCP sockets that do not listen.
#[derive(Debug, Clone, Default)]
pub(in crate::linux) struct TcpSockets {
    pub(in crate::linux) ends: Vec<Ends>,
    pub(in crate::linux) open: Vec<Connection>,
    pub(in crate::linux) held: Vec<HeldSocket>,
    pub(in crate::linux) activity: Vec<TcpActivity>,
    pub(in crate::linux) closing: Vec<ClosingSocket>,
}

/// One socket's entries in [`TcpSockets`].
struct TcpSocket {
    ends: Ends,
    open: Option<Connection>,
    held: Option<HeldSocket>,
    activity: Option<TcpActivity>,
    closing: Option<ClosingSocket>,
}

impl TcpSocket {
    fn from_socket(socket: &ListedSocket) -> Self {
        Self {
            ends: (local_address(socket), remote_address(socket)),
            open: Connection::from_socket(socket),
            held: HeldSocket::from_socket(socket),
            activity: TcpActivity::from_socket(socket),
            closing: ClosingSocket::from_socket(socket),
        }
    }
}

/// The local and remote address of a socket.
pub type Ends = (SocketAddr, SocketAddr);

fn scope(address: &SocketAddr) -> u32 {
    if let SocketAddr::V6(address) = address { address.scope_id() } else { 0 }
}

/// The connections in a datagram of the kernel's list of sockets.
#[doc(hidden)] // For the fuzzer, which has no kernel to ask.
pub fn read_datagram(datagram: &[u8]) -> Vec<Connection> {
    messages(datagram).filter_map(|message| Connection::from_socket(&read(message)?)).collect()
}

/// An address at which a socket accepts connections or datagrams from any sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Served {
    /// The address.
    pub at: SocketAddr,
    /// The type of the socket.
    pub protocol: Protocol,
    /// The inode, which links the socket to a process's descriptor.
    pub inode: u32,
    /// How many more connections a TCP socket can queue before its process accepts one.
    pub queue_room: u32,
}

/// TCP or UDP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// A listening socket.
    Tcp,
    /// An unconnected socket, of a server or of a client that has not sent yet.
    Udp,
}

impl Protocol {
    /// Both protocols.
    pub const ALL: [Self; 2] = [Self::Tcp, Self::Udp];
}

fn served(socket: &ListedSocket, protocol: Protocol) -> Vec<Served> {
    // For a listening socket, these fields are the backlog and the number of connections that wait for `accept`. The
    // queue holds one more than the backlog (`sk_acceptq_is_full`).
    let InetResponseHeader { send_queue, recv_queue, inode, .. } = socket.header;
    let queue_room = send_queue.saturating_add(1).saturating_sub(recv_queue);
    bound_addresses(socket).into_iter().map(|at| Served { at, protocol, inode, queue_room }).collect()
}

fn bound_addresses(socket: &ListedSocket) -> Vec<SocketAddr> {
    let local = local_address(socket);
    let takes_ipv4 = local.is_ipv6() && local.ip().is_unspecified() && socket.attributes.get(V6_ONLY) != Some(&[1]);
    let ipv4 = SocketAddr::from((Ipv4Addr::UNSPECIFIED, local.port()));
    if takes_ipv4 { vec![local, ipv4] } else { vec![local] }
}

fn local_address(socket: &ListedSocket) -> SocketAddr {
    let id = &socket.header.socket_id;
    address(id.source_address, id.source_port, id.interface_id)
}

fn remote_address(socket: &ListedSocket) -> SocketAddr {
    let id = &socket.header.socket_id;
    address(id.destination_address, id.destination_port, id.interface_id)
}

/// IPv4 in IPv6 becomes IPv4. Only a link-local address needs the interface that the socket is bound to.
fn address(ip: IpAddr, port: u16, interface: u32) -> SocketAddr {
    match ip.to_canonical() {
        IpAddr::V6(ip) if ip.is_unicast_link_local() => SocketAddrV6::new(ip, port, 0, interface).into(),
        ip => (ip, port).into(),
    }
}

/// A `sock_diag` socket in one namespace.
pub(in crate::linux) struct DiagSocket(NetlinkSocket);

impl DiagSocket {
    pub(in crate::linux) fn open(ns: &NetNs) -> Result<Self> {
        NetlinkSocket::open(ns, SockProtocol::NetlinkSockDiag).map(Self)
    }

    pub(in crate::linux) fn listeners(&self, protocol: Protocol) -> Result<Vec<Served>> {
        let convert = |socket: &ListedSocket| Some(served(socket, protocol));
        let listed = match protocol {
            Protocol::Tcp => self.list(&list_tcp_request(&StateFlags::LISTEN), convert)?,
            // The kernel counts an unconnected UDP socket as closed.
            Protocol::Udp => self.list_udp(&StateFlags::CLOSE, convert)?,
        };
        // Callers take the first address that fits, and the kernel's order is that of its hash table.
        let mut listeners = listed.concat();
        listeners.sort_by_key(|listener| (listener.at, listener.inode));
        Ok(listeners)
    }

    pub(in crate::linux) fn tcp_sockets(&self) -> Result<TcpSockets> {
        let states = StateFlags::all() & !(StateFlags::LISTEN | StateFlags::CLOSE | StateFlags::TIME_WAIT);
        let mut sockets = TcpSockets::default();
        for socket in self.list(&list_tcp_request(&states), |socket| Some(TcpSocket::from_socket(socket)))? {
            sockets.ends.push(socket.ends);
            sockets.open.extend(socket.open);
            sockets.held.extend(socket.held);
            sockets.activity.extend(socket.activity);
            sockets.closing.extend(socket.closing);
        }
        Ok(sockets)
    }

    pub(in crate::linux) fn recent_sockets(&self) -> Result<Vec<RecentSocket>> {
        let states = StateFlags::all() & !(StateFlags::LISTEN | StateFlags::CLOSE);
        self.list(&list_tcp_request(&states), |socket| Some(RecentSocket::from_socket(socket)))
    }

    pub(in crate::linux) fn connected_udp(&self) -> Result<Vec<HeldSocket>> {
        self.list_udp(&StateFlags::ESTABLISHED, HeldSocket::from_socket)
    }

    pub(in crate::linux) fn look_up(&self, wanted: &[Ends]) -> Vec<Connection> {
        wanted.iter().filter_map(|ends| self.look_up_one(ends)).collect()
    }

    fn look_up_one(&self, (local, remote): &Ends) -> Option<Connection> {
        let socket_id = SocketId {
            source_port: local.port(),
            destination_port: remote.port(),
            source_address: local.ip(),
            destination_address: remote.ip(),
            interface_id: scope(local).max(scope(remote)),
            cookie: ANY_COOKIE,
        };
        let answer = self.0.request(&encode(SockDiagMessage::InetRequest(request(IPPROTO_TCP, socket_id)), 0)).ok()?;
        // If there is no such connection, the kernel returns the listening socket instead.
        Connection::from_socket(&read(answer.first()?)?)
    }

    fn list_udp<T>(&self, states: &StateFlags, convert: impl Fn(&ListedSocket) -> Option<T>) -> Result<Vec<T>> {
        let mut sockets = Vec::new();
        for socket_id in [SocketId::new_v4(), SocketId::new_v6()] {
            let request = InetRequest { states: states.clone(), ..request(IPPROTO_UDP, socket_id) };
            sockets.extend(self.list(&encode(SockDiagMessage::InetRequest(request), NLM_F_DUMP), &convert)?);
        }
        Ok(sockets)
    }

    fn list<T>(&self, request: &[u8], convert: impl Fn(&ListedSocket) -> Option<T>) -> Result<Vec<T>> {
        self.0.request_parsed(request, |message| convert(&read(message)?)).context(CANNOT_LIST)
    }
}

fn list_tcp_request(states: &StateFlags) -> Vec<u8> {
    let mut body = [0; LIST_TCP_SIZE];
    body[LIST_TCP_EXTENSIONS] = ExtensionFlags::INFO.bits();
    body[LIST_TCP_STATES..][..4].copy_from_slice(&states.bits().to_ne_bytes());

    let length = u32::try_from(HEADER + LIST_TCP_SIZE).unwrap_or_default();
    let flags = NLM_F_REQUEST | NLM_F_DUMP;
    let sequence_and_port = [0; 8];
    [&length.to_ne_bytes()[..], &LIST_TCP.to_ne_bytes(), &flags.to_ne_bytes(), &sequence_and_port, &body].concat()
}

fn request(protocol: u8, socket_id: SocketId) -> InetRequest {
    let family = if socket_id.source_address.is_ipv4() { AF_INET } else { AF_INET6 };
    InetRequest { family, protocol, extensions: ExtensionFlags::INFO, states: StateFlags::all(), socket_id }
}

/// One entry of the kernel's list. `InetResponse` would copy every attribute.
struct ListedSocket<'a> {
    header: InetResponseHeader,
    attributes: Attributes<'a>,
}

fn read(message: &[u8]) -> Option<ListedSocket<'_>> {
    let (header, attributes) = message.get(HEADER..)?.split_at_checked(SOCKET_HEADER)?;
    Some(ListedSocket { header: InetResponseHeader::parse(header).ok()?, attributes: Attributes(attributes) })
}
