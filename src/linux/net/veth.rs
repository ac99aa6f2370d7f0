//! Finds the connections of other namespaces that this one bridges or routes, by following its `veth` devices.

use std::collections::HashMap;
use std::net::IpAddr;

use anyhow::{Context, Result};
use etherparse::{EtherType, Ethernet2Header};
use nix::ifaddrs::getifaddrs;
use nix::sys::socket::LinkAddr;

use crate::linux::netlink::route::Interface;
use crate::linux::netlink::sockets::Socket;
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;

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

/// A namespace that may forward the traffic of the namespaces behind its veth devices.
pub(crate) struct Links<'a> {
    snapshot: &'a Snapshot<'a>,
    is_router: bool,
    /// The link-layer addresses of all devices in the namespace.
    addresses: HashMap<u32, LinkAddr>,
}

impl<'a> Links<'a> {
    /// Returns `None` unless a veth device is a bridge port, or the namespace is a router with any veth device.
    pub(crate) fn find(snapshot: &'a Snapshot<'a>, is_router: bool) -> Result<Option<Self>> {
        if !snapshot.interfaces()?.iter().any(|device| forwards(device, is_router)) {
            return Ok(None);
        }
        Ok(Some(Self { snapshot, is_router, addresses: link_addresses(snapshot.ns()?)? }))
    }

    /// The devices through which the traffic of `other` may be forwarded.
    pub(crate) fn devices_to(&self, other: &Snapshot) -> Result<Vec<&Interface>> {
        let mut devices = self.snapshot.devices_to(other)?;
        devices.retain(|device| forwards(device, self.is_router));
        Ok(devices)
    }

    /// Returns the connections of `other` that match `is_meant` and leave it through one of these devices. For bridged
    /// connections, adds the hops to both ends.
    pub(crate) fn passing(
        &self,
        other: &Snapshot,
        is_meant: impl Fn(&Socket) -> bool,
        hops: &mut Hops,
    ) -> Result<Vec<Socket>> {
        let devices = self.devices_to(other)?;
        if devices.is_empty() {
            return Ok(Vec::new());
        }

        let far_addresses = link_addresses(other.ns()?)?;
        let mut passing = Vec::new();
        for connection in other.connections()?.filter(|connection| is_meant(connection)) {
            let remote = connection.remote.ip();
            let next_hop = other.gateway_to(remote)?.unwrap_or(remote);
            let Some(next) = other.neighbours()?.iter().find(|neighbour| neighbour.ip == next_hop) else { continue };
            let Some(device) = devices.iter().find(|device| device.far_index == Some(next.device)) else { continue };
            passing.push(*connection);

            let own_mac = far_addresses.get(&next.device).and_then(LinkAddr::addr);
            if let Some(bridge) = self.bridge_of(device)
                && let Some(own_mac) = own_mac
                && let Some(next_mac) = next.mac.first_chunk()
                // A frame that is addressed to the bridge itself is routed.
                && bridge.addr() != Some(*next_mac)
            {
                let local = connection.local.ip();
                hops.insert(local, Hop::new(bridge, own_mac, *next_mac, local));
                // A hop that was learned from the remote end's own link is more reliable, so keep it.
                hops.entry(remote).or_insert_with(|| Hop::new(bridge, *next_mac, own_mac, remote));
            }
        }
        Ok(passing)
    }

    fn bridge_of(&self, port: &Interface) -> Option<LinkAddr> {
        if !port.master_is_bridge {
            return None;
        }
        self.addresses.get(&port.master?).copied()
    }
}

fn forwards(device: &Interface, is_router: bool) -> bool {
    device.far_netns.is_some() && (device.master_is_bridge || is_router)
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
