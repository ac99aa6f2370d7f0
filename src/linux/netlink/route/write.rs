//! Creates and changes links, addresses and routes. Every function fails if the kernel refuses, e.g. because an
//! interface is missing or already exists.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use anyhow::{Context, Result};
use ipnet::IpNet;
use rtnetlink::packet_core::{NLM_F_CREATE, NLM_F_EXCL};
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::address::AddressFlags;
use rtnetlink::packet_route::link::{InfoBridge, InfoData, InfoVeth, LinkMessage};
use rtnetlink::{AddressMessageBuilder, LinkBridge, LinkMessageBuilder, LinkUnspec, LinkVeth, RouteMessageBuilder};

use super::{NetNs, RouteSocket};
use crate::nft::encode::netlink::{HEADER, u32_at};

impl RouteSocket {
    /// Creates a bridge that is up and behaves like a plain switch. Spanning tree is off, so that ports forward at
    /// once. Multicast snooping is off, because it would drop neighbour solicitations while it learns.
    pub fn add_bridge(&self, name: &str) -> Result<()> {
        let bridge = LinkBridge::new(name).append_info_data(InfoBridge::MulticastSnooping(false)).up();
        self.create(&RouteNetlinkMessage::NewLink(bridge.build()))
            .with_context(|| format!("cannot create bridge {name}"))
    }

    /// Creates a veth pair with `name` here and `far_name` in `far`, both up.
    pub fn add_veth(&self, name: &str, far: &NetNs, far_name: &str) -> Result<()> {
        let end = LinkMessageBuilder::<LinkUnspec>::new().name(far_name).setns_by_fd(far.as_raw_fd());
        let pair = LinkMessageBuilder::<LinkVeth>::new(name, far_name)
            .set_info_data(InfoData::Veth(vec![InfoVeth::Peer(end.build())]))
            .up();
        self.create(&RouteNetlinkMessage::NewLink(pair.build()))
            .with_context(|| format!("cannot create veth pair {name} and {far_name}"))?;
        // This needs a separate request: the far end is created first, and fails with ENOTCONN while it has no peer.
        RouteSocket::open(far)?.set_up(far_name)
    }

    /// Adds the interface to the bridge. Does nothing if it is already a port.
    pub fn attach(&self, name: &str, bridge: &str) -> Result<()> {
        let master = self.index(bridge)?;
        self.set_link(LinkUnspec::new_with_name(name).controller(master).build())
            .with_context(|| format!("cannot attach {name} to bridge {bridge}"))
    }

    /// Removes the interface from its bridge, if any. It stays up, so that the far end keeps its carrier.
    pub fn detach(&self, name: &str) -> Result<()> {
        self.set_link(LinkUnspec::new_with_name(name).nocontroller().build())
            .with_context(|| format!("cannot detach {name} from its bridge"))
    }

    /// Sets the interface up.
    pub fn set_up(&self, name: &str) -> Result<()> {
        self.set_link(LinkUnspec::new_with_name(name).up().build()).with_context(|| format!("cannot bring up {name}"))
    }

    /// Adds an address that is usable at once. IPv6 duplicate address detection is skipped, because it would keep the
    /// address tentative for a second or two.
    pub fn add_address(&self, name: &str, address: IpNet) -> Result<()> {
        let index = self.index(name)?;
        let flags = if address.addr().is_ipv6() { AddressFlags::NoDad } else { AddressFlags::empty() };
        let message =
            AddressMessageBuilder::<IpAddr>::new().ifindex(index).address(address.addr(), address.prefix_len());
        let request = RouteNetlinkMessage::NewAddress(message.flags(flags).build());
        self.create(&request).with_context(|| format!("cannot add address {address} to {name}"))
    }

    /// Adds the default route of the gateway's family.
    pub fn add_default_route(&self, gateway: IpAddr) -> Result<()> {
        let anywhere: IpAddr =
            if gateway.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let route = RouteMessageBuilder::<IpAddr>::new_static().destination_prefix(anywhere, 0).gateway(gateway);
        self.create(&RouteNetlinkMessage::NewRoute(route.build()))
            .with_context(|| format!("cannot add a default route via {gateway}"))
    }

    /// The index of an interface.
    pub(super) fn index(&self, name: &str) -> Result<u32> {
        let query = RouteNetlinkMessage::GetLink(LinkUnspec::new_with_name(name).build());
        let answer = self.request(&query, 0).with_context(|| format!("cannot look up the interface {name}"))?;
        let index = answer.first().and_then(|link| u32_at(link, HEADER + 4));
        index.with_context(|| format!("the kernel returned no index for interface {name}"))
    }

    pub(super) fn create(&self, what: &RouteNetlinkMessage) -> nix::Result<()> {
        self.request(what, NLM_F_CREATE | NLM_F_EXCL).map(drop)
    }

    /// `RTM_SETLINK` finds the link by its name and, unlike `RTM_NEWLINK`, never makes one.
    pub(super) fn set_link(&self, link: LinkMessage) -> nix::Result<()> {
        self.request(&RouteNetlinkMessage::SetLink(link), 0).map(drop)
    }
}
