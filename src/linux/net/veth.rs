//! Finds the connections of other namespaces that this one bridges or routes, by following its `veth` devices.

use std::collections::HashMap;
use std::net::IpAddr;

use anyhow::{Context, Result};
use etherparse::{EtherType, Ethernet2Header};
use nix::ifaddrs::getifaddrs;
use nix::sys::socket::LinkAddr;

use crate::linux::netlink::route::{Interface, RouteSocket, interfaces, neighbours};
use crate::linux::netlink::sockets::{Connection, connections};
use crate::linux::netns::NetNs;

/// How to send frames to an address through a bridge, which may have no IP address itself.
#[derive(Debug, Clone, Copy)]
pub struct Hop {
    /// The bridge.
    pub bridge: LinkAddr,
    /// The Ethernet header: both link-layer addresses and the protocol.
    pub header: [u8; 14],
}

/// The hops to the ends of connections that pass through bridges.
pub type Hops = HashMap<IpAddr, Hop>;

/// The devices that lead to other namespaces and whose traffic this namespace may forward.
pub struct Links {
    socket: RouteSocket,
    devices: Vec<Interface>,
    /// The link-layer addresses of all devices in the namespace.
    addresses: HashMap<u32, LinkAddr>,
}

impl Links {
    /// Finds the links of `ns`: its bridge ports, and in a router all other links too. Returns `None` if there are
    /// none.
    pub fn find(ns: &NetNs, is_router: bool) -> Result<Option<Self>> {
        let mut devices = interfaces(ns)?;
        devices.retain(|device| device.far_netns.is_some() && (device.master_is_bridge || is_router));
        if devices.is_empty() {
            return Ok(None);
        }
        Ok(Some(Self { socket: RouteSocket::open(ns)?, devices, addresses: link_addresses(ns)? }))
    }

    /// Whether one leads to `other`.
    pub fn lead_to(&self, other: &NetNs) -> bool {
        let number = self.socket.number_of(other);
        number.is_some() && self.devices.iter().any(|device| device.far_netns == number)
    }

    /// Returns the connections of `other` that match `is_meant` and leave it through one of these devices. For bridged
    /// connections, adds the hops to both ends.
    pub fn passing(
        &self,
        other: &NetNs,
        is_meant: impl Fn(&Connection) -> bool,
        hops: &mut Hops,
    ) -> Result<Vec<Connection>> {
        let number = self.socket.number_of(other);
        let meant: Vec<_> = connections(other)?.into_iter().filter(is_meant).collect();
        let (routes, neighbours, addresses) = (RouteSocket::open(other)?, neighbours(other)?, link_addresses(other)?);
        let mut passing = Vec::new();
        for connection in meant {
            let (local, remote) = (connection.local.ip(), connection.remote.ip());
            let next = routes.gateway_to(remote).unwrap_or(remote);
            let Some((index, _, next)) = neighbours.iter().find(|(_, ip, _)| *ip == next) else { continue };
            let leads_there = |device: &&Interface| device.far_netns == number && device.far_index == Some(*index);
            let Some(device) = self.devices.iter().find(leads_there) else { continue };
            passing.push(connection);
            let bridge =
                device.master.filter(|_| device.master_is_bridge).and_then(|master| self.addresses.get(&master));
            let own = addresses.get(index).and_then(LinkAddr::addr);
            if let (Some(bridge), Some(own), Some(next)) = (bridge, own, next.first_chunk())
                // A frame that is addressed to the bridge itself is routed.
                && bridge.addr() != Some(*next)
            {
                hops.insert(local, Hop::new(*bridge, own, *next, local));
                // A hop that was learned from the remote end's own link is more reliable, so keep it.
                hops.entry(remote).or_insert_with(|| Hop::new(*bridge, *next, own, remote));
            }
        }
        Ok(passing)
    }
}

impl Hop {
    fn new(bridge: LinkAddr, to: [u8; 6], from: [u8; 6], ip: IpAddr) -> Self {
        let ether_type = if ip.is_ipv4() { EtherType::IPV4 } else { EtherType::IPV6 };
        Self { bridge, header: Ethernet2Header { source: from, destination: to, ether_type }.to_bytes() }
    }
}

/// The link-layer addresses of a namespace by the index of the device.
fn link_addresses(ns: &NetNs) -> Result<HashMap<u32, LinkAddr>> {
    let all = ns.run(|| getifaddrs().map(Iterator::collect::<Vec<_>>))?.context("cannot list the devices")?;
    let links = all.iter().filter_map(|one| one.address.as_ref()?.as_link_addr().copied());
    Ok(links.filter_map(|link| Some((u32::try_from(link.ifindex()).ok()?, link))).collect())
}
