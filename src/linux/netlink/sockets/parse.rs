//! Reads one entry of the kernel's list of sockets. A field that an older kernel does not send counts as 0.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV6};
use std::time::Duration;

use netlink_packet_core::Parseable;
use netlink_packet_sock_diag::inet::{InetResponseHeader, Timer};
use netlink_packet_sock_diag::{
    TCP_CLOSE_WAIT, TCP_CLOSING, TCP_ESTABLISHED, TCP_FIN_WAIT1, TCP_FIN_WAIT2, TCP_LAST_ACK, TCP_SYN_RECV,
    TCP_SYN_SENT,
};

use super::record::{MIN_ACK_DELAY, Protocol, Served, Socket, TcpState, TcpTimer};
use crate::id::Inode;
use crate::nft::encode::Attributes;
use crate::nft::encode::netlink::{HEADER, u32_at};

// Offsets in `struct tcp_info`.
/// The number of timeouts since the last ACK.
const RETRANSMISSIONS: usize = 2;
const PROBES: usize = 3;
const WINDOW_SHIFTS: usize = 6;
const ACK_TIMEOUT_MICROS: usize = 12;
const SEGMENT_SIZE: usize = 16;
const MS_SINCE_DATA_SENT: usize = 44;
const MS_SINCE_DATA_RECEIVED: usize = 52;
const MS_SINCE_ACK_RECEIVED: usize = 56;
const ROUND_TRIP_MICROS: usize = 68;
const BYTES_ACKNOWLEDGED: usize = 120;
const BYTES_RECEIVED: usize = 128;
const SEGMENTS_SENT: usize = 136;
const DATA_SEGMENTS_RECEIVED: usize = 152;
const DATA_SEGMENTS_SENT: usize = 156;
const RECEIVED_WINDOW: usize = 228;
const SENT_WINDOW: usize = 232;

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

/// Parses the message about a socket that does not listen.
pub(super) fn socket(message: &[u8]) -> Option<Socket> {
    let (header, attributes) = split(message)?;
    let id = &header.socket_id;
    let state = state(header.state);
    let info = attributes.get(TCP_INFO).unwrap_or_default();
    let byte = |at: usize| info.get(at).copied().unwrap_or(0);
    let number = |at: usize| u32_at(info, at).unwrap_or(0);

    // SYN and FIN each take a sequence number, so the kernel counts them as one byte.
    let is_connecting = state == TcpState::SynSent;
    let has_fin = state == TcpState::CloseWait;
    let unsent = header.send_queue.saturating_sub(is_connecting.into());

    let ms_since_received = number(MS_SINCE_DATA_RECEIVED);
    let ms_since_sent = number(MS_SINCE_DATA_SENT);
    let ms_since_data = ms_since_sent.min(ms_since_received);
    let ms_since_sent_or_acked = ms_since_sent.min(number(MS_SINCE_ACK_RECEIVED));
    // As in the kernel's `tcp_send_delayed_ack`.
    let ack_delay = Duration::from_micros(number(ACK_TIMEOUT_MICROS).min(number(ROUND_TRIP_MICROS)).into());
    Some(Socket {
        local: address(id.source_address, id.source_port, id.interface_id),
        remote: address(id.destination_address, id.destination_port, id.interface_id),
        state,
        inode: Inode(header.inode),
        uid: header.uid,
        cookie: u64::from_ne_bytes(id.cookie),
        unread: header.recv_queue.saturating_sub(has_fin.into()),
        has_unread_fin: has_fin && header.recv_queue > 0,
        unsent,
        is_retransmitting: byte(RETRANSMISSIONS) > 0 && !is_connecting,
        unanswered_probes: byte(PROBES),
        timer: header.timer.as_ref().and_then(timer),
        keyed: has_keys(attributes),
        sent_window: unscaled(number(SENT_WINDOW), byte(WINDOW_SHIFTS) >> 4),
        is_window_full: u32_at(info, SENT_WINDOW).map(|window| window == 0),
        heard_window: unscaled(number(RECEIVED_WINDOW), byte(WINDOW_SHIFTS) & 0xf),
        written: bytes_written(info, unsent).unwrap_or(0),
        acknowledged: bytes_acknowledged(info).unwrap_or(0),
        received: bytes_received(info).unwrap_or(0).saturating_sub(has_fin.into()),
        ms_since_received,
        ms_since_sent: (number(DATA_SEGMENTS_SENT) > 0).then_some(ms_since_sent),
        ms_from_data_to_ack: ms_since_data.saturating_sub(number(MS_SINCE_ACK_RECEIVED)),
        ack_delay: ack_delay.max(MIN_ACK_DELAY),
        bare_acks: number(SEGMENTS_SENT).wrapping_sub(number(DATA_SEGMENTS_SENT)),
        has_sent_last: (ms_since_sent_or_acked != ms_since_received)
            .then_some(ms_since_sent_or_acked < ms_since_received),
        segments_sent: number(DATA_SEGMENTS_SENT),
        segments_received: number(DATA_SEGMENTS_RECEIVED),
        segment_size: number(SEGMENT_SIZE),
    })
}

/// Parses the message about a listening socket. One on `[::]` that accepts IPv4 too serves both wildcards.
pub(super) fn served(message: &[u8], protocol: Protocol) -> Option<Vec<Served>> {
    let (header, attributes) = split(message)?;
    let id = &header.socket_id;
    let at = address(id.source_address, id.source_port, id.interface_id);
    // For a listening socket, these fields are the backlog and the number of connections that wait for `accept`. The
    // queue holds one more than the backlog (`sk_acceptq_is_full`).
    let queue_room = header.send_queue.saturating_add(1).saturating_sub(header.recv_queue);

    let mut served = vec![Served { at, protocol, inode: Inode(header.inode), queue_room }];
    if at.is_ipv6() && at.ip().is_unspecified() && attributes.get(V6_ONLY) != Some(&[1]) {
        served.push(Served { at: (Ipv4Addr::UNSPECIFIED, at.port()).into(), ..served[0] });
    }
    Some(served)
}

/// `InetResponse` would copy every attribute.
fn split(message: &[u8]) -> Option<(InetResponseHeader, Attributes<'_>)> {
    let (header, attributes) = message.get(HEADER..)?.split_at_checked(SOCKET_HEADER)?;
    Some((InetResponseHeader::parse(header).ok()?, Attributes(attributes)))
}

fn state(number: u8) -> TcpState {
    match number {
        TCP_SYN_SENT => TcpState::SynSent,
        TCP_SYN_RECV => TcpState::SynReceived,
        TCP_ESTABLISHED => TcpState::Established,
        TCP_FIN_WAIT1 => TcpState::FinWait1,
        TCP_FIN_WAIT2 => TcpState::FinWait2,
        TCP_CLOSE_WAIT => TcpState::CloseWait,
        TCP_CLOSING => TcpState::Closing,
        TCP_LAST_ACK => TcpState::LastAck,
        _ => TcpState::Closed,
    }
}

fn timer(timer: &Timer) -> Option<(TcpTimer, Duration)> {
    match *timer {
        Timer::Retransmit(left, _) => Some((TcpTimer::Retransmission, left)),
        Timer::KeepAlive(left) => Some((TcpTimer::Keepalive, left)),
        Timer::Probe(left) => Some((TcpTimer::WindowProbe, left)),
        Timer::TimeWait => None,
    }
}

/// IPv4 in IPv6 becomes IPv4. Only a link-local address needs the interface that the socket is bound to.
fn address(ip: IpAddr, port: u16, interface: u32) -> SocketAddr {
    match ip.to_canonical() {
        IpAddr::V6(ip) if ip.is_unicast_link_local() => SocketAddrV6::new(ip, port, 0, interface).into(),
        ip => (ip, port).into(),
    }
}

fn has_keys(attributes: Attributes) -> bool {
    let mptcp_flags = attributes.inside(ULP_INFO).inside(MPTCP).get(MPTCP_FLAGS).and_then(|flags| u32_at(flags, 0));
    attributes.get(MD5_KEYS).is_some() || mptcp_flags.is_some_and(|flags| flags & REMOTE_USES_MPTCP != 0)
}

fn unscaled(window: u32, shift: u8) -> u16 {
    u16::try_from(window >> shift).unwrap_or(u16::MAX)
}

/// Adds the send queue to the acknowledged bytes of a `struct tcp_info`. Its count of sent bytes is no substitute, because
/// that grows again with each attempt that this host drops, as a full qdisc does.
pub(in crate::linux) fn bytes_written(info: &[u8], send_queue: u32) -> Option<u64> {
    bytes_acknowledged(info)?.checked_add(send_queue.into())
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
