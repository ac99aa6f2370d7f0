//! Parses and builds TCP packets.

use std::net::{IpAddr, SocketAddr};

use anyhow::{Result, bail};
use etherparse::{
    IpNumber, Ipv4Header, Ipv6FlowLabel, Ipv6Header, LaxNetSlice, LaxSlicedPacket, TcpHeader, TcpOptionElement,
    TransportSlice,
};

/// Linux's default TTL and hop limit.
const TTL: u8 = 64;

/// The value and the echo of the timestamp option (RFC 7323).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Timestamps {
    pub(super) value: u32,
    pub(super) echo: u32,
}

/// The IP header fields that belong to a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::linux) struct IpFields {
    /// The IPv4 identification. Linux increments it for connected sockets, and replaces a zero with its own value.
    pub(in crate::linux) id: u16,
    /// IPv6's flow label.
    pub(in crate::linux) flow_label: u32,
}

/// A captured TCP segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Segment {
    pub(super) from: SocketAddr,
    pub(super) to: SocketAddr,
    pub(super) seq: u32,
    pub(super) ack: u32,
    pub(super) is_reset: bool,
    /// It has ACK set, and neither SYN nor RST.
    pub(super) is_plain_ack: bool,
    /// It has neither data nor FIN.
    pub(super) is_empty: bool,
    pub(super) window: u16,
    pub(super) ip_fields: IpFields,
    pub(super) timestamps: Option<Timestamps>,
}

/// Reads a packet that starts with its IP header and may be cut off behind the TCP header.
pub(super) fn parse(packet: &[u8]) -> Option<Segment> {
    let sliced = LaxSlicedPacket::from_ip(packet).ok()?;
    let (from, to, length, ip_fields): (IpAddr, IpAddr, _, _) = match sliced.net? {
        LaxNetSlice::Ipv4(ip) => {
            let header = ip.header();
            let ip_fields = IpFields { id: header.identification(), flow_label: 0 };
            (header.source_addr().into(), header.destination_addr().into(), header.payload_len().ok()?, ip_fields)
        }
        LaxNetSlice::Ipv6(ip) => {
            let header = ip.header();
            let ip_fields = IpFields { id: 0, flow_label: header.flow_label().value() };
            (header.source_addr().into(), header.destination_addr().into(), header.payload_length(), ip_fields)
        }
        LaxNetSlice::Arp(_) => return None,
    };
    let Some(TransportSlice::Tcp(tcp)) = sliced.transport else { return None };
    Some(Segment {
        from: SocketAddr::new(from, tcp.source_port()),
        to: SocketAddr::new(to, tcp.destination_port()),
        seq: tcp.sequence_number(),
        ack: tcp.acknowledgment_number(),
        is_reset: tcp.rst(),
        is_plain_ack: tcp.ack() && !tcp.syn() && !tcp.rst(),
        is_empty: !tcp.fin() && length == 4 * u16::from(tcp.data_offset()),
        window: tcp.window_size(),
        ip_fields,
        timestamps: tcp.options_iterator().flatten().find_map(|option| match option {
            TcpOptionElement::Timestamp(value, echo) => Some(Timestamps { value, echo }),
            _ => None,
        }),
    })
}

/// A TCP header with nothing but ports, numbers and window; the flags are the caller's.
pub(in crate::linux) fn header(from: SocketAddr, to: SocketAddr, seq: u32, ack: u32, window: u16) -> TcpHeader {
    let mut tcp = TcpHeader::new(from.port(), to.port(), seq, window);
    tcp.ack = true;
    tcp.acknowledgment_number = ack;
    tcp
}

/// Adds the timestamps the way Linux lays them out: two NOPs before, to align them.
pub(super) fn add_timestamps(tcp: &mut TcpHeader, timestamps: Timestamps) {
    let option = TcpOptionElement::Timestamp(timestamps.value, timestamps.echo);
    let written = tcp.set_options(&[TcpOptionElement::Noop, TcpOptionElement::Noop, option]);
    debug_assert!(written.is_ok(), "12 bytes of options always fit");
}

/// An address as captured packets have it: without a scope.
pub(super) fn unscoped(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// The whole packet with its checksums. Fails if the ends are of two families.
pub(in crate::linux) fn packet(
    from: IpAddr,
    to: IpAddr,
    ip_fields: IpFields,
    mut tcp: TcpHeader,
    data: &[u8],
) -> Result<Vec<u8>> {
    let length = u16::try_from(tcp.header_len() + data.len())?;
    let mut bytes = match (from, to) {
        (IpAddr::V4(from), IpAddr::V4(to)) => {
            let mut ip = Ipv4Header::new(length, TTL, IpNumber::TCP, from.octets(), to.octets())?;
            ip.identification = ip_fields.id;
            ip.dont_fragment = true;
            ip.header_checksum = ip.calc_header_checksum();
            tcp.checksum = tcp.calc_checksum_ipv4(&ip, data)?;
            ip.to_bytes().to_vec()
        }
        (IpAddr::V6(from), IpAddr::V6(to)) => {
            let ip = Ipv6Header {
                flow_label: Ipv6FlowLabel::try_new(ip_fields.flow_label)?,
                payload_length: length,
                next_header: IpNumber::TCP,
                hop_limit: TTL,
                source: from.octets(),
                destination: to.octets(),
                ..Ipv6Header::default()
            };
            tcp.checksum = tcp.calc_checksum_ipv6(&ip, data)?;
            ip.to_bytes().to_vec()
        }
        _ => bail!("{from} and {to} are in different address families"),
    };
    bytes.extend(tcp.to_bytes());
    bytes.extend(data);
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_built_is_read_back_also_when_cut_off() {
        for (from, to) in [("10.0.0.1:2379", "10.0.0.2:40000"), ("[fd00::1]:2379", "[fd00::2]:40000")] {
            let from: SocketAddr = from.parse().unwrap();
            let to: SocketAddr = to.parse().unwrap();
            let mut tcp = header(from, to, 7, 9, 63);
            let timestamps = Timestamps { value: 3, echo: 4 };
            add_timestamps(&mut tcp, timestamps);
            let ip_fields =
                IpFields { id: if from.is_ipv4() { 5 } else { 0 }, flow_label: if from.is_ipv4() { 0 } else { 6 } };
            for (data, is_empty) in [(&[0; 500][..], false), (&[], true)] {
                let bytes = packet(from.ip(), to.ip(), ip_fields, tcp.clone(), data).unwrap();
                let segment = parse(&bytes[..bytes.len().min(100)]).unwrap();
                let timestamps = Some(timestamps);
                let is_reset = false;
                let is_plain_ack = true;
                assert_eq!(
                    segment,
                    Segment {
                        from,
                        to,
                        seq: 7,
                        ack: 9,
                        is_reset,
                        is_plain_ack,
                        is_empty,
                        window: 63,
                        ip_fields,
                        timestamps
                    }
                );
            }
        }
    }

    #[test]
    fn two_families_make_no_packet() {
        let from: IpAddr = "10.0.0.1".parse().unwrap();
        let to: IpAddr = "fd00::2".parse().unwrap();
        assert!(
            packet(from, to, IpFields { id: 1, flow_label: 0 }, header((from, 1).into(), (to, 2).into(), 0, 0, 0), &[])
                .is_err()
        );
    }
}
