//! What a rule can load from a packet, with the names and types that nft gives it.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::fault::joined;

/// The type of a key or of an element: a datatype of nft.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Kind {
    pub(super) name: &'static str,
    /// Determines how `nft list` prints elements (nft's `enum datatypes`).
    pub(super) number: u32,
    /// Bytes in a packet.
    pub(super) size: u8,
    /// Whether a number prints as a hexadecimal.
    hex: bool,
}

impl Kind {
    /// `NFPROTO_IPV4` or `NFPROTO_IPV6`.
    pub(super) const NFPROTO: Self = Self::new("nf_proto", 2, 1);
    pub(super) const IPV4: Self = Self::new("ipv4_addr", 7, 4);
    pub(super) const IPV6: Self = Self::new("ipv6_addr", 8, 16);
    pub(super) const MAC: Self = Self::new("ether_addr", 9, 6);
    /// The protocol in a frame.
    pub(super) const ETHER_TYPE: Self = Self::new("ether_type", 10, 2);
    /// The protocol in an IP packet.
    pub(super) const PROTO: Self = Self::new("inet_proto", 12, 1);
    pub(super) const PORT: Self = Self::new("inet_service", 13, 2);
    /// The mark of a packet, in host order.
    pub(super) const MARK: Self = Self { hex: true, ..Self::new("mark", 19, 4) };
    /// The priority of a packet, in host order.
    pub(super) const CLASSID: Self = Self { hex: true, ..Self::new("classid", 23, 4) };
    /// The index of an interface, in host order.
    pub(super) const IF_INDEX: Self = Self::new("iface_index", 20, 4);
    /// A user ID, in host order.
    pub(super) const UID: Self = Self::new("uid", 24, 4);
    pub(super) const CT_DIRECTION: Self = Self::new("ct_dir", 27, 1);
    pub(super) const CT_STATUS: Self = Self::new("ct_status", 28, 4);
    /// The kernel's `RTN_*`, in host order.
    pub(super) const ADDRESS_TYPE: Self = Self::new("fib_addrtype", 38, 4);
    pub(super) const PKT_TYPE: Self = Self::new("pkt_type", 31, 1);
    pub(super) const IF_NAME: Self = Self::new("ifname", 41, 16);

    const fn new(name: &'static str, number: u32, size: u8) -> Self {
        Self { name, number, size, hex: false }
    }

    /// A number of that many bytes, which prints as a decimal.
    pub(super) const fn decimal(size: u8) -> Self {
        Self::new("integer", 4, size)
    }

    /// A number of that many bytes, which prints as a hexadecimal.
    pub(super) const fn hex(size: u8) -> Self {
        Self { hex: true, ..Self::decimal(size) }
    }

    /// Bytes in a register: the kernel pads every field of a concatenation to 32 bits.
    pub(super) fn padded(self) -> u32 {
        u32::from(self.size).next_multiple_of(4)
    }

    /// Writes a value as nft does.
    pub(super) fn write(self, f: &mut fmt::Formatter<'_>, value: &[u8]) -> fmt::Result {
        let number = match self {
            // The kernel's metadata is in native byte order, unlike packet fields.
            Self::MARK | Self::CLASSID | Self::UID | Self::IF_INDEX | Self::ADDRESS_TYPE => {
                value.first_chunk().map_or(0, |word| u32::from_ne_bytes(*word)).into()
            }
            _ => value.iter().fold(0u128, |sum, byte| sum << 8 | u128::from(*byte)),
        };
        let word = match (self, number) {
            (Self::PROTO, 6) => "tcp",
            (Self::PROTO, 17) => "udp",
            (Self::ETHER_TYPE, 0x0800) => "ip",
            (Self::ETHER_TYPE, 0x86dd) => "ip6",
            (Self::ETHER_TYPE, 0x0806) => "arp",
            (Self::NFPROTO, 2) => "ipv4",
            (Self::NFPROTO, 10) => "ipv6",
            // RTN_UNICAST and RTN_LOCAL.
            (Self::ADDRESS_TYPE, 1) => "unicast",
            (Self::ADDRESS_TYPE, 2) => "local",
            (Self::PKT_TYPE, 1) => "broadcast",
            (Self::PKT_TYPE, 2) => "multicast",
            (Self::PKT_TYPE, 3) => "other",
            (Self::CT_DIRECTION, 0) => "original",
            (Self::CT_DIRECTION, 1) => "reply",
            (Self::IPV4, _) => return write!(f, "{}", Ipv4Addr::from_bits(u32::try_from(number).unwrap_or(0))),
            (Self::IPV6, _) => return write!(f, "{}", Ipv6Addr::from_bits(number)),
            (Self::MAC, _) => return f.write_str(&joined(value.iter().map(|byte| format!("{byte:02x}")), ":")),
            (Self::IF_NAME, _) => {
                return f.write_str(&quoted(String::from_utf8_lossy(value).trim_end_matches('\0')));
            }
            _ if self.hex => return write!(f, "{number:#x}"),
            _ => return write!(f, "{number}"),
        };
        f.write_str(word)
    }
}

/// Quotes a device name or comment. nft has no escapes, so characters that could end the string are replaced.
pub(super) fn quoted(name: &str) -> String {
    let shown = |c: char| if c == '"' || c == '\\' || c.is_control() { '\u{fffd}' } else { c };
    format!("\"{}\"", name.chars().map(shown).collect::<String>())
}

/// What an offset in a packet counts from: `NFT_PAYLOAD_*`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Base {
    Link,
    /// IPv4, IPv6 or ARP.
    Network,
    /// TCP, UDP or ICMP.
    Transport,
    /// The transport payload (Linux 5.16).
    Inner,
}

/// A header, with the checks that a rule needs before it may read from it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Header {
    pub(super) base: Base,
    pub(super) version: Option<Ip>,
    pub(super) protocol: Option<u8>,
    /// The offset of its checksum, which a write has to update.
    pub(super) checksum: Option<u32>,
}

const IP: Header = Header { base: Base::Network, version: Some(Ip::V4), protocol: None, checksum: Some(10) };
const IP6: Header = Header { base: Base::Network, version: Some(Ip::V6), protocol: None, checksum: None };
const ICMP: Header = Header { base: Base::Transport, version: Some(Ip::V4), protocol: Some(1), checksum: None };
const ICMP6: Header = Header { base: Base::Transport, version: Some(Ip::V6), protocol: Some(58), checksum: None };
const TCP: Header = Header { base: Base::Transport, version: None, protocol: Some(6), checksum: Some(16) };
const UDP: Header = Header { base: Base::Transport, version: None, protocol: Some(17), checksum: Some(6) };

/// A header that a rule may read without any check.
const fn any(base: Base) -> Header {
    Header { base, version: None, protocol: None, checksum: None }
}

/// Where the kernel loads a key from.
#[derive(Debug, Clone, Copy)]
pub(super) enum Source<'a> {
    /// A byte offset in a header.
    Packet(Header, u32),
    /// `NFT_META_*` of `linux/netfilter/nf_tables.h`.
    Meta(u32),
    /// `NFT_CT_*`.
    Ct(u32),
    /// `NFT_CT_*` of the original direction.
    CtOriginal(u32),
    /// `NFT_CT_*` of the reply direction.
    CtReply(u32),
    /// `NFT_RT_*`.
    Route(u32),
    /// The route type of the destination.
    AddressType,
    /// A random number below this one.
    Random(u32),
    /// A hash of these keys below this number, with this seed.
    Hash(&'a [Key], u32, u32),
}

/// One thing that a rule loads. `Key::field` has the name of each in nft.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Key {
    /// IPv4, IPv6 or ARP.
    Protocol,
    /// The IP version, as the hooks of the IP stack see it.
    Nfproto,
    L4proto,
    Mark,
    /// The bits of the mark that are in this mask.
    MarkBits(u32),
    Priority,
    /// The bits of the priority that are in this mask.
    PriorityBits(u32),
    /// The user who owns the sending socket.
    SocketUid,
    /// The index of the device that a packet arrived on, or 0.
    Iif,
    IifName,
    /// Whether a frame was sent to this host, to all, or to a group: `PACKET_*`.
    PktType,
    /// The type of the device that a packet arrived on (`bridge`, `veth`, ...).
    IifKind,
    /// The index of the device that a packet leaves by.
    Oif,
    OifName,
    /// Only for bridge tables. In others, nft would add a check of the device type.
    EtherSaddr,
    Saddr4,
    Daddr4,
    /// Only ever written.
    Dscp,
    Id,
    /// The flags and the offset of a fragment.
    FragOff,
    Ttl,
    HopLimit,
    Saddr6,
    Daddr6,
    Sport,
    Dport,
    /// The same for a write, which must update the checksum.
    TcpDport,
    UdpChecksum,
    ArpSaddr,
    ArpDaddr,
    IcmpType,
    IcmpCode,
    IcmpChecksum,
    Icmp6Type,
    Icmp6Code,
    FibDaddrType,
    /// The destination before NAT: an address of that type.
    CtOriginalDaddr(Kind),
    CtOriginalDport,
    /// The sender before NAT: an address of that type.
    CtOriginalSaddr(Kind),
    /// The destination after NAT: an address of that type.
    CtReplySaddr(Kind),
    /// The gateway of the packet's route, or else its destination: an address of that type.
    Nexthop(Kind),
    CtDirection,
    /// Whether DNAT has changed the destination address.
    Translated,
    /// Whether SNAT has changed the source address.
    SourceTranslated,
    /// Whether conntrack has stored the connection, which it does after the first packet.
    Confirmed,
    TcpSequence,
    /// The TCP flags in this mask.
    TcpFlags(u8),
    /// Any bytes of the packet: the offset and the length are in bits.
    Raw(Base, u16, u16),
    /// A random number below this one.
    Random(u32),
    /// A hash of these keys below this number, with this seed.
    Hash(Vec<Key>, u32, u32),
}

/// SYN, as in byte 13 of a TCP header, counted from 0.
pub(super) const SYN: u8 = 0x02;
/// FIN.
pub(super) const FIN: u8 = 0x01;
/// RST.
pub(super) const RST: u8 = 0x04;
/// PSH.
pub(super) const PSH: u8 = 0x08;
/// ACK.
pub(super) const ACK: u8 = 0x10;
/// URG.
pub(super) const URG: u8 = 0x20;

impl Key {
    /// Its name in nft, its type, and where it is found.
    fn field(&self) -> (&'static str, Kind, Source<'_>) {
        use Source::{AddressType, Ct, CtOriginal, CtReply, Hash, Meta, Packet, Random, Route};
        match self {
            Self::Protocol => ("meta protocol", Kind::ETHER_TYPE, Meta(1)),
            Self::Nfproto => ("meta nfproto", Kind::NFPROTO, Meta(15)),
            Self::L4proto => ("meta l4proto", Kind::PROTO, Meta(16)),
            Self::Mark | Self::MarkBits(_) => ("meta mark", Kind::MARK, Meta(3)),
            Self::Priority | Self::PriorityBits(_) => ("meta priority", Kind::CLASSID, Meta(2)),
            Self::SocketUid => ("meta skuid", Kind::UID, Meta(10)),
            Self::Iif => ("iif", Kind::IF_INDEX, Meta(4)),
            Self::IifName => ("iifname", Kind::IF_NAME, Meta(6)),
            Self::PktType => ("meta pkttype", Kind::PKT_TYPE, Meta(19)),
            Self::IifKind => ("meta iifkind", Kind::IF_NAME, Meta(26)),
            Self::Oif => ("oif", Kind::IF_INDEX, Meta(5)),
            Self::OifName => ("oifname", Kind::IF_NAME, Meta(7)),
            Self::EtherSaddr => ("ether saddr", Kind::MAC, Packet(any(Base::Link), 6)),
            // Includes the byte before it, because checksums add 16-bit words.
            Self::Dscp => ("ip dscp", Kind::hex(2), Packet(IP, 0)),
            Self::Id => ("ip id", Kind::hex(2), Packet(IP, 4)),
            Self::FragOff => ("ip frag-off", Kind::hex(2), Packet(IP, 6)),
            Self::Ttl => ("ip ttl", Kind::decimal(1), Packet(IP, 8)),
            Self::Saddr4 => ("ip saddr", Kind::IPV4, Packet(IP, 12)),
            Self::Daddr4 => ("ip daddr", Kind::IPV4, Packet(IP, 16)),
            Self::HopLimit => ("ip6 hoplimit", Kind::decimal(1), Packet(IP6, 7)),
            Self::Saddr6 => ("ip6 saddr", Kind::IPV6, Packet(IP6, 8)),
            Self::Daddr6 => ("ip6 daddr", Kind::IPV6, Packet(IP6, 24)),
            Self::ArpSaddr => ("arp saddr ip", Kind::IPV4, Packet(any(Base::Network), 14)),
            Self::ArpDaddr => ("arp daddr ip", Kind::IPV4, Packet(any(Base::Network), 24)),
            Self::Sport => ("th sport", Kind::PORT, Packet(any(Base::Transport), 0)),
            Self::Dport => ("th dport", Kind::PORT, Packet(any(Base::Transport), 2)),
            Self::TcpDport => ("tcp dport", Kind::PORT, Packet(TCP, 2)),
            Self::UdpChecksum => ("udp checksum", Kind::hex(2), Packet(UDP, 6)),
            Self::TcpSequence => ("tcp sequence", Kind::hex(4), Packet(TCP, 4)),
            Self::TcpFlags(_) => ("tcp flags", Kind::hex(1), Packet(TCP, 13)),
            Self::IcmpType => ("icmp type", Kind::decimal(1), Packet(ICMP, 0)),
            Self::IcmpCode => ("icmp code", Kind::decimal(1), Packet(ICMP, 1)),
            Self::IcmpChecksum => ("icmp checksum", Kind::hex(2), Packet(ICMP, 2)),
            Self::Icmp6Type => ("icmpv6 type", Kind::decimal(1), Packet(ICMP6, 0)),
            Self::Icmp6Code => ("icmpv6 code", Kind::decimal(1), Packet(ICMP6, 1)),
            Self::Raw(base, bit, bits) => {
                let name = ["@ll", "@nh", "@th", "@ih"][*base as usize];
                let bytes = u8::try_from(bits / 8).unwrap_or(u8::MAX);
                (name, Kind::hex(bytes), Packet(any(*base), u32::from(*bit) / 8))
            }
            Self::CtOriginalDaddr(Kind::IPV6) => ("ct original ip6 daddr", Kind::IPV6, CtOriginal(22)),
            Self::CtOriginalDaddr(kind) => ("ct original ip daddr", *kind, CtOriginal(20)),
            Self::CtOriginalSaddr(Kind::IPV6) => ("ct original ip6 saddr", Kind::IPV6, CtOriginal(21)),
            Self::CtOriginalSaddr(kind) => ("ct original ip saddr", *kind, CtOriginal(19)),
            Self::CtOriginalDport => ("ct original proto-dst", Kind::PORT, CtOriginal(12)),
            Self::CtReplySaddr(Kind::IPV6) => ("ct reply ip6 saddr", Kind::IPV6, CtReply(21)),
            Self::CtReplySaddr(kind) => ("ct reply ip saddr", *kind, CtReply(19)),
            Self::Nexthop(Kind::IPV6) => ("rt ip6 nexthop", Kind::IPV6, Route(2)),
            Self::Nexthop(kind) => ("rt ip nexthop", *kind, Route(1)),
            Self::CtDirection => ("ct direction", Kind::CT_DIRECTION, Ct(1)),
            Self::Translated | Self::SourceTranslated | Self::Confirmed => ("ct status", Kind::CT_STATUS, Ct(2)),
            Self::FibDaddrType => ("fib daddr type", Kind::ADDRESS_TYPE, AddressType),
            Self::Random(modulus) => ("numgen random", Kind::decimal(4), Random(*modulus)),
            Self::Hash(keys, modulus, seed) => ("jhash", Kind::decimal(4), Hash(keys, *modulus, *seed)),
        }
    }

    /// The type of what is loaded.
    pub(super) fn kind(&self) -> Kind {
        self.field().1
    }

    pub(super) fn source(&self) -> Source<'_> {
        self.field().2
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.field().0;
        match self {
            Self::TcpFlags(mask) => write!(f, "{name} & {mask:#x}"),
            Self::MarkBits(mask) | Self::PriorityBits(mask) => write!(f, "{name} & {mask:#x}"),
            Self::Raw(_, bit, bits) => write!(f, "{name},{bit},{bits}"),
            Self::Random(modulus) => write!(f, "{name} mod {modulus}"),
            Self::Hash(keys, modulus, seed) => write!(f, "{name} {} mod {modulus} seed {seed:#x}", concat(keys)),
            _ => f.write_str(name),
        }
    }
}

/// Keys or values side by side, as nft writes a concatenation.
pub(super) fn concat(fields: &[impl fmt::Display]) -> String {
    joined(fields, " . ")
}

/// Decodes an address of either version from its bytes in a packet. `None` for any other length.
pub fn read_address(bytes: &[u8]) -> Option<IpAddr> {
    match <[u8; 4]>::try_from(bytes) {
        Ok(v4) => Some(v4.into()),
        Err(_) => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
    }
}

/// IPv4 or IPv6.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ip {
    V4,
    V6,
}

impl Ip {
    pub(super) const BOTH: [Self; 2] = [Self::V4, Self::V6];

    /// The version of an address, and its bytes as they appear in a packet.
    pub(super) fn encode(address: IpAddr) -> (Self, Vec<u8>) {
        match address {
            IpAddr::V4(address) => (Self::V4, address.octets().to_vec()),
            IpAddr::V6(address) => (Self::V6, address.octets().to_vec()),
        }
    }

    fn select<T>(self, [v4, v6]: [T; 2]) -> T {
        match self {
            Self::V4 => v4,
            Self::V6 => v6,
        }
    }

    pub(super) fn name(self, names: [&'static str; 2]) -> &'static str {
        self.select(names)
    }

    pub(super) fn kind(self) -> Kind {
        self.select([Kind::IPV4, Kind::IPV6])
    }

    pub(super) fn saddr(self) -> Key {
        self.select([Key::Saddr4, Key::Saddr6])
    }

    pub(super) fn daddr(self) -> Key {
        self.select([Key::Daddr4, Key::Daddr6])
    }

    /// The TTL or hop limit.
    pub(super) fn ttl(self) -> Key {
        self.select([Key::Ttl, Key::HopLimit])
    }

    pub(super) fn loopback(self) -> Vec<u8> {
        self.select([Ipv4Addr::LOCALHOST.octets().to_vec(), Ipv6Addr::LOCALHOST.octets().to_vec()])
    }

    /// The protocol of a frame that carries it.
    pub(super) fn ether_type(self) -> [u8; 2] {
        self.select([[0x08, 0x00], [0x86, 0xdd]])
    }

    /// `NFPROTO_*`.
    pub(super) fn nfproto(self) -> u8 {
        self.select([2, 10])
    }
}
