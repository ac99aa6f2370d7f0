//! Interfaces, addresses and routes, by rtnetlink. Functions that take a namespace fail when it cannot be entered.
//!
//! The `rtnetlink` crate builds the requests and parses routes. Links and addresses are parsed here, because the crate
//! rejects a whole reply if one name is not UTF-8. Any user who can name a device could otherwise break the listing.

mod tap;
mod write;

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use anyhow::{Context, Result};
use ipnet::IpNet;
use nix::errno::Errno;
use nix::sys::socket::SockProtocol;
use rtnetlink::packet_core::{Emitable, NLM_F_DUMP, NetlinkMessage, NetlinkPayload};
use rtnetlink::packet_route::address::AddressMessage;
use rtnetlink::packet_route::link::LinkMessage;
use rtnetlink::packet_route::neighbour::{NeighbourAddress, NeighbourAttribute, NeighbourMessage};
use rtnetlink::packet_route::nsid::{NsIdAttribute, NsIdMessage};
use rtnetlink::packet_route::route::{
    RouteAddress, RouteAttribute, RouteMessage, RouteNextHop, RouteNextHopAttribute, RouteType,
};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};

use super::{Message, NetlinkSocket, request_message};
use crate::linux::netns::NetNs;
use crate::nft::encode::netlink::{HEADER, attributes, messages, u16_at, u32_at};

/// `struct ifinfomsg` and `struct ifaddrmsg`, in bytes.
const LINK: usize = 16;
const ADDRESS: usize = 8;
const IFLA_ADDRESS: u16 = 1;
const IFLA_IFNAME: u16 = 3;
const IFLA_LINK: u16 = 5;
const IFLA_QDISC: u16 = 6;
const IFLA_MASTER: u16 = 10;
const IFLA_LINKINFO: u16 = 18;
const IFLA_INFO_KIND: u16 = 1;
const IFLA_INFO_SLAVE_KIND: u16 = 4;
const IFLA_STATS64: u16 = 23;
/// The offset of `tx_packets` in `struct rtnl_link_stats64`.
const SENT_PACKETS: usize = 8;
const IFLA_LINK_NETNSID: u16 = 37;
const IFLA_XDP: u16 = 43;
const IFLA_XDP_ATTACHED: u16 = 2;
const IFA_ADDRESS: u16 = 1;
const IFA_LOCAL: u16 = 2;

/// An interface of a namespace.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts that the kernel states, not a state machine")]
pub struct Interface {
    /// Its index in its namespace.
    pub index: u32,
    /// Its name, with question marks for what is not UTF-8.
    pub name: String,
    /// Whether it is the loopback interface.
    pub loopback: bool,
    /// Whether it is a `dummy` device, which only holds addresses.
    pub is_dummy: bool,
    /// Whether it carries Ethernet frames (`ARPHRD_ETHER`), and so ARP.
    pub ethernet: bool,
    /// Whether it is a port of a bridge.
    pub master_is_bridge: bool,
    /// The index of its master, a bridge or another.
    pub master: Option<u32>,
    /// Whether it is a port of a bridge, bond or team, so that its frames have already passed that master. A VRF does
    /// not count, because it only routes.
    pub sends_for_master: bool,
    /// Whether it is set up, with or without a carrier.
    pub up: bool,
    /// Whether an XDP program sees its frames before the network stack does.
    pub has_xdp: bool,
    /// For a `veth` that leads to another namespace, the index of its other end there.
    pub far_index: Option<u32>,
    /// The ID of that other namespace in this one.
    pub far_netns: Option<u32>,
    /// Its Ethernet address.
    pub mac: Option<[u8; 6]>,
    /// How many frames it has sent. `None` if it has a queue, because it then sends and counts them later.
    pub sent_frames: Option<u64>,
}

/// How an address is reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Way {
    /// It is an address of the namespace itself.
    Here,
    /// Directly, without a router.
    OnLink,
    /// Through one or more routers.
    Routed,
}

/// The result of a route lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Route {
    /// How the address is reached.
    pub way: Way,
    /// The next hop, if it is a router of the same address family.
    pub gateway: Option<IpAddr>,
}

/// An address of a device. For a point-to-point device, this is the local end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Address {
    /// The index of the device.
    pub device: u32,
    /// The address and its prefix length.
    pub net: IpNet,
}

impl Address {
    /// The address without its prefix length.
    pub fn ip(&self) -> IpAddr {
        self.net.addr()
    }
}

/// A resolved entry of the neighbour cache.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Neighbour {
    /// The index of the device.
    pub device: u32,
    /// The neighbour's address.
    pub ip: IpAddr,
    /// Its link-layer address.
    pub mac: Vec<u8>,
}

/// The gateway of a route.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct NextHop {
    /// The index of the device.
    pub device: u32,
    /// The gateway's address.
    pub ip: IpAddr,
}

fn next_hop(hop: &RouteNextHop) -> Option<NextHop> {
    hop.attributes.iter().find_map(|attribute| match attribute {
        RouteNextHopAttribute::Gateway(address) => Some(NextHop { device: hop.interface_index, ip: ip_of(address)? }),
        _ => None,
    })
}

fn gateway(attributes: &[RouteAttribute]) -> Option<IpAddr> {
    attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::Gateway(address) => ip_of(address),
        _ => None,
    })
}

fn ip_of(address: &RouteAddress) -> Option<IpAddr> {
    match address {
        RouteAddress::Inet(ip) => Some((*ip).into()),
        RouteAddress::Inet6(ip) => Some((*ip).into()),
        _ => None,
    }
}

/// The interfaces and addresses in a datagram.
#[doc(hidden)] // For the fuzzer, which has no kernel to ask.
pub fn read_datagram(datagram: &[u8]) -> (Vec<Interface>, Vec<Address>) {
    (messages(datagram).filter_map(interface).collect(), messages(datagram).filter_map(address).collect())
}

/// An rtnetlink socket in one namespace.
pub struct RouteSocket(NetlinkSocket);

impl RouteSocket {
    /// Opens a socket in the namespace. It keeps working after the namespace has lost its name.
    pub fn open(ns: &NetNs) -> Result<Self> {
        NetlinkSocket::open(ns, SockProtocol::NetlinkRoute).map(Self)
    }

    fn request(&self, message: &RouteNetlinkMessage, flags: u16) -> nix::Result<Vec<Message>> {
        self.0.request(&encode(message, flags)?)
    }

    pub(in crate::linux) fn interfaces(&self) -> Result<Vec<Interface>> {
        let request = RouteNetlinkMessage::GetLink(LinkMessage::default());
        let answer = self.request(&request, NLM_F_DUMP).context("cannot list the interfaces")?;
        Ok(answer.iter().filter_map(|message| interface(message)).collect())
    }

    pub(in crate::linux) fn addresses(&self) -> Result<Vec<Address>> {
        let request = RouteNetlinkMessage::GetAddress(AddressMessage::default());
        let answer = self.request(&request, NLM_F_DUMP).context("cannot list the addresses")?;
        Ok(answer.iter().filter_map(|message| address(message)).collect())
    }

    pub(in crate::linux) fn neighbours(&self) -> Result<Vec<Neighbour>> {
        let request = RouteNetlinkMessage::GetNeighbour(NeighbourMessage::default());
        let answer = self.request(&request, NLM_F_DUMP).context("cannot list the neighbours")?;
        Ok(answer.iter().filter_map(|message| neighbour(message)).collect())
    }

    pub(in crate::linux) fn next_hops(&self) -> Result<Vec<NextHop>> {
        let request = RouteNetlinkMessage::GetRoute(RouteMessage::default());
        let answer = self.request(&request, NLM_F_DUMP).context("cannot list the routes")?;
        let mut found = BTreeSet::new();
        for message in &answer {
            let Some(RouteNetlinkMessage::NewRoute(route)) = decode(message) else { continue };
            for attribute in &route.attributes {
                match attribute {
                    RouteAttribute::Oif(device) => {
                        found.extend(gateway(&route.attributes).map(|ip| NextHop { device: *device, ip }));
                    }
                    RouteAttribute::MultiPath(hops) => found.extend(hops.iter().filter_map(next_hop)),
                    _ => {}
                }
            }
        }
        Ok(found.into_iter().collect())
    }

    pub(in crate::linux) fn route_to(&self, address: IpAddr) -> Option<Route> {
        let route = self.look_up(address)?;
        let is_router =
            |attribute: &RouteAttribute| matches!(attribute, RouteAttribute::Gateway(_) | RouteAttribute::Via(_));
        let way = match route.header.kind {
            RouteType::Local => Way::Here,
            _ if route.attributes.iter().any(is_router) => Way::Routed,
            _ => Way::OnLink,
        };
        Some(Route { way, gateway: gateway(&route.attributes) })
    }

    /// Returns the ID that this namespace has assigned to another one, if any.
    pub(in crate::linux) fn number_of(&self, other: &NetNs) -> Option<u32> {
        let mut message = NsIdMessage::default();
        message.attributes.push(NsIdAttribute::Fd(other.as_raw_fd().cast_unsigned()));
        let answer = self.request(&RouteNetlinkMessage::GetNsId(message), 0).ok()?;
        let RouteNetlinkMessage::NewNsId(found) = decode(answer.first()?)? else { return None };
        found.attributes.into_iter().find_map(|attribute| match attribute {
            NsIdAttribute::Id(number) => u32::try_from(number).ok(),
            _ => None,
        })
    }

    fn look_up(&self, address: IpAddr) -> Option<RouteMessage> {
        let mut message = RouteMessage::default();
        (message.header.address_family, message.header.destination_prefix_length) = match address {
            IpAddr::V4(_) => (AddressFamily::Inet, 32),
            IpAddr::V6(_) => (AddressFamily::Inet6, 128),
        };
        message.attributes.push(RouteAttribute::Destination(address.into()));
        let answer = self.request(&RouteNetlinkMessage::GetRoute(message), 0).ok()?;
        answer.iter().find_map(|message| match decode(message)? {
            RouteNetlinkMessage::NewRoute(route) => Some(route),
            _ => None,
        })
    }
}

/// Serializes a request. Fails with `EINVAL`, as the kernel would, if a value does not fit its attribute.
fn encode(message: &RouteNetlinkMessage, flags: u16) -> nix::Result<Vec<u8>> {
    let mut body = Vec::new();
    message.emit(&mut body).map_err(|_| Errno::EINVAL)?;
    Ok(request_message(message.message_type(), flags, &body))
}

/// Parses one message of a reply. Returns `None` if it is invalid.
fn decode(message: &[u8]) -> Option<RouteNetlinkMessage> {
    match NetlinkMessage::deserialize(message).ok()?.payload {
        NetlinkPayload::InnerMessage(value) => Some(value),
        _ => None,
    }
}

fn interface(message: &[u8]) -> Option<Interface> {
    let flags = u32_at(message, HEADER + 8)?.cast_signed();
    let mut interface = Interface {
        index: u32_at(message, HEADER + 4)?,
        loopback: flags & libc::IFF_LOOPBACK != 0,
        ethernet: u16_at(message, HEADER + 2)? == libc::ARPHRD_ETHER,
        up: flags & libc::IFF_UP != 0,
        ..Interface::default()
    };
    let mut has_queue = true;
    for (kind, value) in attributes(message.get(HEADER + LINK..)?) {
        match kind {
            IFLA_IFNAME => interface.name = text(value),
            IFLA_ADDRESS if interface.ethernet => interface.mac = value.try_into().ok(),
            IFLA_QDISC => has_queue = text(value) != "noqueue",
            IFLA_STATS64 => {
                let bytes = value.get(SENT_PACKETS..).and_then(<[u8]>::first_chunk);
                interface.sent_frames = bytes.copied().map(u64::from_ne_bytes);
            }
            IFLA_MASTER => interface.master = u32_at(value, 0),
            IFLA_LINK => interface.far_index = u32_at(value, 0),
            IFLA_LINK_NETNSID => interface.far_netns = u32_at(value, 0),
            IFLA_LINKINFO => {
                interface.is_dummy =
                    attributes(value).any(|(kind, name)| kind == IFLA_INFO_KIND && text(name) == "dummy");
                let master = attributes(value).find(|(kind, _)| *kind == IFLA_INFO_SLAVE_KIND);
                let master = master.map_or_default(|(_, kind)| text(kind));
                interface.master_is_bridge = master == "bridge";
                interface.sends_for_master = ["bridge", "bond", "team"].contains(&master.as_str());
            }
            IFLA_XDP => {
                interface.has_xdp = attributes(value).any(|(kind, how)| kind == IFLA_XDP_ATTACHED && how != [0]);
            }
            _ => {}
        }
    }
    if has_queue {
        interface.sent_frames = None;
    }
    Some(interface)
}

fn neighbour(message: &[u8]) -> Option<Neighbour> {
    let RouteNetlinkMessage::NewNeighbour(neighbour) = decode(message)? else { return None };
    let mut ip = None;
    let mut link = None;
    for attribute in neighbour.attributes {
        match attribute {
            NeighbourAttribute::Destination(NeighbourAddress::Inet(address)) => ip = Some(address.into()),
            NeighbourAttribute::Destination(NeighbourAddress::Inet6(address)) => ip = Some(address.into()),
            NeighbourAttribute::LinkLayerAddress(address) => link = Some(address),
            _ => {}
        }
    }
    Some(Neighbour { device: neighbour.header.ifindex, ip: ip?, mac: link? })
}

/// `IFA_ADDRESS` is the far end of a point-to-point interface and `IFA_LOCAL` the near one; IPv6 mostly has
/// no `IFA_LOCAL`.
fn address(message: &[u8]) -> Option<Address> {
    let value = |wanted: u16| attributes(message.get(HEADER + ADDRESS..)?).find(|(kind, _)| *kind == wanted);
    let (_, bytes) = value(IFA_LOCAL).or_else(|| value(IFA_ADDRESS))?;
    let address: IpAddr = match bytes.len() {
        4 => Ipv4Addr::from(*bytes.first_chunk()?).into(),
        _ => Ipv6Addr::from(*bytes.first_chunk()?).into(),
    };
    let prefix_length = *message.get(HEADER + 1)?;
    Some(Address { device: u32_at(message, HEADER + 4)?, net: IpNet::new(address, prefix_length).ok()? })
}

/// Reads a NUL-terminated string.
fn text(bytes: &[u8]) -> String {
    let text = bytes.split(|byte| *byte == 0).next().unwrap_or_default();
    String::from_utf8_lossy(text).replace(char::REPLACEMENT_CHARACTER, "?")
}

#[cfg(test)]
mod tests {
    use rtnetlink::packet_route::address::AddressAttribute;
    use rtnetlink::packet_route::link::{InfoPortKind, LinkAttribute, LinkInfo};

    use super::*;

    #[test]
    fn a_port_says_what_its_master_is() {
        for (master, expected) in [
            (InfoPortKind::Bridge, (true, true)),
            (InfoPortKind::Bond, (false, true)),
            (InfoPortKind::Team, (false, true)),
            (InfoPortKind::Vrf, (false, false)),
        ] {
            let mut link = LinkMessage::default();
            link.attributes.push(LinkAttribute::LinkInfo(vec![LinkInfo::PortKind(master)]));
            let port = interface(&encode(&RouteNetlinkMessage::NewLink(link), 0).unwrap()).unwrap();
            assert_eq!((port.master_is_bridge, port.sends_for_master), expected);
        }
    }

    #[test]
    fn the_near_end_of_a_point_to_point_address_counts_in_either_order() {
        let near: IpAddr = [10, 0, 0, 1].into();
        let far: IpAddr = [10, 0, 0, 2].into();
        for swapped in [false, true] {
            let mut message = AddressMessage::default();
            message.header.index = 7;
            message.header.prefix_len = 32;
            message.attributes = vec![AddressAttribute::Address(far), AddressAttribute::Local(near)];
            if swapped {
                message.attributes.reverse();
            }
            let message = encode(&RouteNetlinkMessage::NewAddress(message), 0).unwrap();
            assert_eq!(address(&message), Some(Address { device: 7, net: IpNet::new(near, 32).unwrap() }));
        }
    }

    #[test]
    fn a_name_that_is_no_text_is_read_all_the_same() {
        assert_eq!([text(b"eth0\0"), text(b"a\xffb\0")], ["eth0", "a?b"]);
    }

    #[test]
    fn this_namespace_has_a_loopback_interface() {
        let all = RouteSocket::open(&NetNs::current().unwrap()).unwrap().interfaces().unwrap();
        let lo = all.iter().find(|i| i.loopback).expect("an interface with IFF_LOOPBACK");
        assert_eq!((lo.name.as_str(), lo.ethernet, lo.master_is_bridge), ("lo", false, false));
    }
}
