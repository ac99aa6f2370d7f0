//! Builds the segments that playdead sends in the name of either end of one connection.

use std::net::{IpAddr, SocketAddr};

use anyhow::Result;
use etherparse::TcpHeader;

use super::segment;
use super::segment::{IpFields, Segment, Timestamps};
use super::{Ending, How};

/// Offsets for the sequence and acknowledgement numbers of a probe. Whatever the real numbers are, one of these makes
/// both look old, which is the only kind of invalid segment that conntrack passes and NATs.
const OFFSETS: [(u32, u32); 4] = [(0, 0), (0, 1 << 31), (1 << 31, 0), (1 << 31, 1 << 31)];
/// The window field of a Linux peer with nothing unread, with the usual scale of 7.
const DEFAULT_WINDOW: u16 = 502;

/// An IP packet and its destination.
pub(super) struct Packet {
    pub(super) bytes: Vec<u8>,
    pub(super) to: SocketAddr,
}

/// The header fields of the peer's next segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct NextSegment {
    pub(super) seq: u32,
    ack: u32,
    window: u16,
    timestamps: Option<Timestamps>,
    ip_fields: IpFields,
}

impl NextSegment {
    /// The segment that follows a bare ACK of the peer.
    pub(super) fn after(reply: &Segment) -> Self {
        let &Segment { seq, ack, window, timestamps, ip_fields, .. } = reply;
        Self {
            seq,
            ack,
            window,
            timestamps,
            ip_fields: IpFields { id: ip_fields.id.wrapping_add(1).max(1), ..ip_fields },
        }
    }
}

pub(super) struct Forger {
    /// The real addresses of both ends, with a scope where they need one.
    peer: SocketAddr,
    client: SocketAddr,
    /// Each end as the other end sees it. These differ from the real addresses behind NAT.
    visible_peer: SocketAddr,
    visible_client: SocketAddr,
    window: u16,
    /// Random numbers for the probes.
    probe_seq: u32,
    probe_ack: u32,
    ip_fields: IpFields,
}

impl Forger {
    /// `window` is the peer's window field, if it is known.
    pub(super) fn new(ending: &Ending, window: Option<u16>) -> Self {
        let peer = unmapped(ending.peer);
        let client = unmapped(ending.client);
        let peer = scoped(peer, ending.client);
        let client = scoped(client, ending.peer);
        let (visible_peer, visible_client) = ending.translated.unwrap_or((peer, client));
        Self {
            peer,
            client,
            visible_peer,
            visible_client,
            window: window.unwrap_or(DEFAULT_WINDOW),
            probe_seq: fastrand::u32(..),
            probe_ack: fastrand::u32(..),
            ip_fields: IpFields { id: fastrand::u16(1..), flow_label: 0 },
        }
    }

    /// Behind NAT, a segment is captured once with each of the peer's addresses.
    pub(super) fn is_from_peer(&self, segment: &Segment) -> bool {
        [self.peer, self.visible_peer].map(segment::unscoped).contains(&segment.from)
    }

    /// Whether this is one of playdead's probes, captured on its way out.
    pub(super) fn is_probe(&self, segment: &Segment) -> bool {
        OFFSETS.contains(&(segment.seq ^ self.probe_seq, segment.ack ^ self.probe_ack))
    }

    pub(super) fn probe_peer(&self, is_retry: bool) -> Result<Vec<Packet>> {
        self.probes(self.visible_client, self.peer, is_retry)
    }

    /// A retry adds a SYN-ACK, which conntrack passes as a late duplicate.
    pub(super) fn probe_client(&self, is_retry: bool) -> Result<Vec<Packet>> {
        let mut packets = self.probes(self.visible_peer, self.client, is_retry)?;
        if is_retry {
            let mut tcp = segment::header(self.visible_peer, self.client, self.probe_seq, self.probe_ack, self.window);
            tcp.syn = true;
            packets.push(packet(self.visible_peer, self.client, self.ip_fields, tcp, &[])?);
        }
        Ok(packets)
    }

    /// A probe is one byte of data outside the window. Linux always replies to that, but to a bare ACK only once in
    /// 500 ms (`tcp_oow_rate_limited`). One probe is usually enough, and a retry uses all [`OFFSETS`].
    fn probes(&self, from: SocketAddr, to: SocketAddr, is_retry: bool) -> Result<Vec<Packet>> {
        let probe = |(seq, ack): &(u32, u32)| {
            let tcp = segment::header(from, to, self.probe_seq ^ seq, self.probe_ack ^ ack, self.window);
            packet(from, to, self.ip_fields, tcp, &[0])
        };
        OFFSETS.iter().take(if is_retry { OFFSETS.len() } else { 1 }).map(probe).collect()
    }

    /// The segment that the client expects from the peer, judging by the client's reply to a probe.
    pub(super) fn expected_by_client(&self, reply: &Segment) -> NextSegment {
        // The client drops segments that are older than the timestamp which it echoes (PAWS).
        let timestamps = reply.timestamps.map(|Timestamps { value, echo }| Timestamps { value: echo, echo: value });
        NextSegment { seq: reply.ack, ack: reply.seq, window: self.window, timestamps, ip_fields: self.ip_fields }
    }

    /// The FIN or RST that the peer's kernel would send.
    pub(super) fn close_client(&self, next: NextSegment, how: How) -> Result<Packet> {
        let mut tcp = segment::header(self.peer, self.visible_client, next.seq, next.ack, next.window);
        tcp.fin = how == How::Fin;
        tcp.rst = how == How::Reset;
        if let Some(timestamps) = next.timestamps {
            segment::add_timestamps(&mut tcp, timestamps);
        }
        packet(self.peer, self.visible_client, next.ip_fields, tcp, &[])
    }

    /// Makes the peer's kernel drop the connection, which its process would otherwise keep forever.
    pub(super) fn reset_peer(&self, next: NextSegment) -> Result<Packet> {
        let mut tcp = segment::header(self.client, self.visible_peer, next.ack, 0, 0);
        tcp.rst = true;
        // Conntrack does not NAT a segment that acknowledges data which it has not seen.
        tcp.ack = false;
        packet(self.client, self.visible_peer, self.ip_fields, tcp, &[])
    }
}

fn packet(from: SocketAddr, to: SocketAddr, ip_fields: IpFields, tcp: TcpHeader, data: &[u8]) -> Result<Packet> {
    Ok(Packet { bytes: segment::packet(from.ip(), to.ip(), ip_fields, tcp, data)?, to })
}

/// An IPv4-mapped address travels as IPv4.
fn unmapped(address: SocketAddr) -> SocketAddr {
    match address.ip().to_canonical() {
        ip @ IpAddr::V4(_) => SocketAddr::new(ip, address.port()),
        IpAddr::V6(_) => address,
    }
}

/// Both ends of a link-local connection are on one link, so either one's scope will do.
fn scoped(mut end: SocketAddr, other: SocketAddr) -> SocketAddr {
    if let (SocketAddr::V6(end), SocketAddr::V6(other)) = (&mut end, other)
        && end.scope_id() == 0
    {
        end.set_scope_id(other.scope_id());
    }
    end
}
