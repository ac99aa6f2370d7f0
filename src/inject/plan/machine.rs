//! Planning step: extends a `dead-host` fault from the named addresses to the machines that have them.
//!
//! If the target itself is dead, whole devices fail, except with `--with` or a scope:
//!
//! - for a node or container, all devices, or those that have the node's declared `addresses`
//! - for literal addresses, each device whose addresses are all named
//! - devices that are added later, if the fault covers every address of the target
//!
//! A bridge or router also blocks the MAC address of a peer that is attached only by veths and whose addresses are all
//! named, if the fault has at most 64 peers.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::Result;
use ipnet::IpNet;

use super::devices::dead_devices;
use super::missed::{self, OtherAddresses};
use super::{linked, moving_addresses, multicast, routing};
use crate::fault::partition::shares::{is_link_local, is_routable};
use crate::fault::{DeadDevices, Fault, NetnsFacts, Note, ResolvedPeer, has_host, list_at_most};
use crate::linux::netlink::route::{Address, Neighbour};
use crate::linux::snapshot::Snapshot;

/// Maximum number of extra addresses listed in a note.
const MAX_LISTED: usize = 4;

/// The parts of [`Resolved`](super::Resolved) that this step needs.
#[derive(Clone, Copy)]
pub(super) struct MachineInputs<'a> {
    /// The names of the peers that stand for their devices.
    pub(super) machines: &'a BTreeSet<String>,
    pub(super) login_addresses: &'a [IpAddr],
}

/// Adds the machines' other addresses to the peers, and their devices and routes to the facts.
pub(super) fn include(
    snapshot: &Snapshot,
    MachineInputs { machines, login_addresses }: MachineInputs,
    fault: &mut Fault,
    facts: &mut NetnsFacts,
    may_ping: bool,
) -> Result<OtherAddresses> {
    if !fault.stops_machines() {
        return Ok(OtherAddresses::default());
    }
    let mut others = Vec::new();
    if !facts.here.is_empty() {
        let aliases = aliases_of_nodes(&fault.peers, machines, snapshot.addresses()?);
        facts.here.extend(aliases.iter().map(|alias| IpNet::from(*alias)));
        fault.peers.extend(aliases.into_iter().map(ResolvedPeer::implied));
        others = other_local_addresses(&fault.peers, snapshot.addresses()?);
    }
    others.extend(neighbour_addresses(&fault.peers, snapshot.neighbours()?));

    // Neighbour discovery for the machine's other IPv6 addresses needs its link-local ones.
    let link_local: Vec<_> = others.extract_if(.., |ip| is_link_local(ip)).collect();
    if !others.iter().any(IpAddr::is_ipv6) {
        fault.peers.extend(link_local.into_iter().map(ResolvedPeer::implied));
    }
    read_facts(snapshot, fault, facts, may_ping)?;
    fault.macs.blocked = linked::dead_macs(snapshot, fault, facts)?;

    // The rules for a gateway match its MAC address, which covers its other addresses of the same family.
    let gateways = &facts.routing.gateways;
    others.retain(|ip| !gateways.iter().any(|one| one.mac.is_some() && one.address.is_ipv4() == ip.is_ipv4()));

    // The preflight would refuse these as peers.
    let of_logins: Vec<_> = others.extract_if(.., |ip| login_addresses.contains(ip)).collect();
    let mut notes = Vec::from_iter(still_reachable(&others));
    for address in of_logins {
        notes
            .push(Note::difference(format!("the peer is still reachable at {address}; leave that address unblocked, because your SSH connection uses it")));
    }
    notes.extend(routing::notes(fault, facts));
    notes.extend(multicast::note(snapshot, fault, facts)?);
    notes.extend(moving_addresses::stays_blocked_note(snapshot, machines, fault, facts)?);
    Ok(OtherAddresses { notes, missed: missed::of_machines(snapshot, fault, &others)? })
}

/// Sets the facts that depend on which machines the fault stops.
pub(super) fn read_facts(snapshot: &Snapshot, fault: &Fault, facts: &mut NetnsFacts, may_ping: bool) -> Result<()> {
    facts.routing = routing::read(snapshot, fault, facts, may_ping)?;
    facts.devices_of_peers.clear();
    facts.dead_devices = DeadDevices::default();
    facts.is_with_host = multicast::is_with_host(snapshot, fault, facts)?;
    if fault.stops_machines() && !facts.here.is_empty() {
        let indexes = devices_with(&fault.peers, snapshot.addresses()?);
        let devices = snapshot.interfaces()?.iter().filter(|one| !one.loopback && indexes.contains(&one.index));
        facts.devices_of_peers = devices.map(|device| device.name.clone()).collect();
        if fault.scope.is_none() && fault.with.is_empty() {
            facts.dead_devices = dead_devices(snapshot, &fault.peers)?;
        }
    }
    Ok(())
}

/// The unnamed addresses on the devices of these nodes, such as a virtual one.
fn aliases_of_nodes(peers: &[ResolvedPeer], nodes: &BTreeSet<String>, addresses: &[Address]) -> Vec<IpAddr> {
    let of_nodes = peers.iter().filter(|peer| peer.label.as_ref().is_some_and(|name| nodes.contains(name)));
    let devices = devices_with(&of_nodes.cloned().collect::<Vec<_>>(), addresses);
    let on_devices = addresses.iter().filter(|address| devices.contains(&address.device)).map(Address::ip);
    on_devices.filter(|ip| is_routable(ip) && is_other(peers, *ip)).collect()
}

/// The devices that have a peer's address. A loopback address does not stand for the machine.
fn devices_with(peers: &[ResolvedPeer], addresses: &[Address]) -> Vec<u32> {
    let of_peers = addresses.iter().filter(|address| !address.ip().is_loopback() && has_host(peers, address.ip()));
    of_peers.map(|address| address.device).collect()
}

/// The other addresses of this host, if it is a peer. Link-local addresses count only on the peers' devices.
fn other_local_addresses(peers: &[ResolvedPeer], addresses: &[Address]) -> Vec<IpAddr> {
    let devices = devices_with(peers, addresses);
    if devices.is_empty() {
        return Vec::new();
    }
    let belongs = |address: &&Address| !is_link_local(&address.ip()) || devices.contains(&address.device);
    addresses.iter().filter(belongs).map(Address::ip).filter(|ip| is_other(peers, *ip)).collect()
}

/// The addresses of neighbours that have the same link-layer address as a peer.
fn neighbour_addresses(peers: &[ResolvedPeer], neighbours: &[Neighbour]) -> Vec<IpAddr> {
    let of_peers: Vec<_> = neighbours.iter().filter(|one| has_host(peers, one.ip) && !one.mac.is_empty()).collect();
    let is_same_machine =
        |one: &&Neighbour| of_peers.iter().any(|peer| peer.device == one.device && peer.mac == one.mac);
    neighbours.iter().filter(is_same_machine).map(|one| one.ip).filter(|ip| is_other(peers, *ip)).collect()
}

fn is_other(peers: &[ResolvedPeer], ip: IpAddr) -> bool {
    !ip.is_loopback() && !ip.is_multicast() && !ip.is_unspecified() && !has_host(peers, ip)
}

fn still_reachable(others: &[IpAddr]) -> Option<Note> {
    if others.is_empty() {
        return None;
    }
    let listed = list_at_most(MAX_LISTED, others, ", ");
    let which = if others.len() == 1 { "that address" } else { "those addresses" };
    Some(Note::gap(format!("the peer appears to be still reachable at {listed}; add {which} to block it completely")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    fn peer(text: &str) -> [ResolvedPeer; 1] {
        [ResolvedPeer { net: ip(text).into(), ports: None, label: None }]
    }

    #[test]
    fn only_an_address_that_stands_for_this_host_brings_in_its_other_addresses() {
        let addresses = [(1, "127.0.0.1"), (2, "10.0.0.1"), (2, "fe80::2"), (3, "10.1.0.1"), (3, "fe80::3")];
        let addresses = addresses.map(|(device, text)| Address { device, net: ip(text).into() });
        assert_eq!(other_local_addresses(&peer("10.0.0.1"), &addresses), [ip("fe80::2"), ip("10.1.0.1")]);
        for other in ["127.0.0.1", "127.0.0.9", "10.0.0.2"] {
            assert_eq!(other_local_addresses(&peer(other), &addresses), Vec::<IpAddr>::new(), "{other}");
        }
    }

    #[test]
    fn a_neighbour_is_the_same_machine_if_it_has_the_same_mac_on_the_same_device() {
        let neighbours = [(2, "10.0.0.2", 7), (2, "fd00::2", 7), (2, "10.0.0.3", 8), (3, "10.1.0.2", 7)];
        let neighbours = neighbours.map(|(device, text, mac)| Neighbour { device, ip: ip(text), mac: vec![mac; 6] });
        assert_eq!(neighbour_addresses(&peer("10.0.0.2"), &neighbours), [ip("fd00::2")]);
    }
}
