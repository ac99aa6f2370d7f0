//! Extends a `dead-host` fault from the named addresses to the machines that have them.

use std::net::IpAddr;

use anyhow::Result;

use super::routing;
use crate::fault::{Fault, NetnsFacts, ResolvedPeer, has_host};
use crate::linux::netlink::route;
use crate::linux::netns::NetNs;

/// Maximum number of extra addresses listed in a note.
const MAX_LISTED: usize = 4;

/// Adds the machines' link-local addresses to the peers, and their devices and routes to the facts.
pub(in crate::inject) fn include(
    ns: &NetNs,
    fault: &mut Fault,
    facts: &mut NetnsFacts,
    may_ping: bool,
) -> Result<Vec<String>> {
    if !fault.stops_machines() {
        return Ok(Vec::new());
    }
    let mut others = other_local_addresses(&fault.peers, &addresses(ns, facts)?);
    others.extend(neighbour_addresses(&fault.peers, &route::neighbours(ns)?));
    let link_local: Vec<_> = others.extract_if(.., |ip| route::is_link_local(ip)).collect();
    // Neighbour discovery for the machine's other IPv6 addresses needs its link-local ones.
    if !others.iter().any(IpAddr::is_ipv6) {
        fault.peers.extend(link_local.into_iter().map(ResolvedPeer::implied));
    }
    read_facts(ns, fault, facts, may_ping)?;
    // The rules for a gateway match its MAC address, which covers its other addresses of the same family.
    let gateways = &facts.routing.gateways;
    others.retain(|ip| !gateways.iter().any(|one| one.mac.is_some() && one.address.is_ipv4() == ip.is_ipv4()));
    Ok(still_reachable(&others).into_iter().chain(routing::notes(fault, facts)).collect())
}

/// Sets the facts that depend on which machines the fault stops.
pub(in crate::inject) fn read_facts(ns: &NetNs, fault: &Fault, facts: &mut NetnsFacts, may_ping: bool) -> Result<()> {
    facts.routing = routing::read(ns, fault, facts, may_ping)?;
    facts.devices_of_peers.clear();
    // The devices stop receiving broadcasts, which `--with` cannot limit to some senders.
    if fault.stops_machines() && fault.with.is_empty() && !facts.here.is_empty() {
        let indexes = devices_with(&fault.peers, &addresses(ns, facts)?);
        let devices = route::interfaces(ns)?.into_iter().filter(|one| !one.loopback && indexes.contains(&one.index));
        facts.devices_of_peers = devices.map(|device| device.name).collect();
    }
    Ok(())
}

/// This host's addresses with the indexes of their devices. Empty unless a peer is local.
fn addresses(ns: &NetNs, facts: &NetnsFacts) -> Result<Vec<(u32, IpAddr)>> {
    let all = if facts.here.is_empty() { Vec::new() } else { route::addresses(ns)? };
    Ok(all.into_iter().map(|(index, net)| (index, net.addr())).collect())
}

/// The devices that have a peer's address. A loopback address does not stand for the machine.
fn devices_with(peers: &[ResolvedPeer], addresses: &[(u32, IpAddr)]) -> Vec<u32> {
    addresses.iter().filter(|(_, ip)| !ip.is_loopback() && has_host(peers, *ip)).map(|(index, _)| *index).collect()
}

/// The other addresses of this host, if it is a peer. Link-local addresses count only on the peers' devices.
fn other_local_addresses(peers: &[ResolvedPeer], addresses: &[(u32, IpAddr)]) -> Vec<IpAddr> {
    let devices = devices_with(peers, addresses);
    let belongs =
        |index: &u32, ip| if route::is_link_local(ip) { devices.contains(index) } else { !devices.is_empty() };
    addresses.iter().filter(|(index, ip)| is_other(peers, ip) && belongs(index, ip)).map(|(_, ip)| *ip).collect()
}

/// The addresses of neighbours that have the same link-layer address as a peer.
fn neighbour_addresses(peers: &[ResolvedPeer], neighbours: &[(u32, IpAddr, Vec<u8>)]) -> Vec<IpAddr> {
    let of_peers = neighbours.iter().filter(|(_, ip, mac)| has_host(peers, *ip) && !mac.is_empty());
    let of_peers: Vec<_> = of_peers.map(|(index, _, mac)| (index, mac)).collect();
    let same = neighbours.iter().filter(|(index, ip, mac)| is_other(peers, ip) && of_peers.contains(&(index, mac)));
    same.map(|(_, ip, _)| *ip).collect()
}

fn is_other(peers: &[ResolvedPeer], ip: &IpAddr) -> bool {
    !ip.is_loopback() && !ip.is_multicast() && !ip.is_unspecified() && !has_host(peers, *ip)
}

fn still_reachable(others: &[IpAddr]) -> Option<String> {
    let listed = others.iter().take(MAX_LISTED).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let more =
        if others.len() > MAX_LISTED { format!(" and {} more", others.len() - MAX_LISTED) } else { String::new() };
    let which = if others.len() == 1 { "that address" } else { "those addresses" };
    (!others.is_empty()).then(|| {
        format!("the peer appears to be still reachable at {listed}{more}; add {which} to block it completely")
    })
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
        let addresses = addresses.map(|(index, text)| (index, ip(text)));
        assert_eq!(other_local_addresses(&peer("10.0.0.1"), &addresses), [ip("fe80::2"), ip("10.1.0.1")]);
        for other in ["127.0.0.1", "127.0.0.9", "10.0.0.2"] {
            assert_eq!(other_local_addresses(&peer(other), &addresses), Vec::<IpAddr>::new(), "{other}");
        }
    }

    #[test]
    fn a_neighbour_is_the_same_machine_if_it_has_the_same_mac_on_the_same_device() {
        let neighbours = [(2, "10.0.0.2", 7), (2, "fd00::2", 7), (2, "10.0.0.3", 8), (3, "10.1.0.2", 7)];
        let neighbours = neighbours.map(|(index, text, mac)| (index, ip(text), vec![mac; 6]));
        assert_eq!(neighbour_addresses(&peer("10.0.0.2"), &neighbours), [ip("fd00::2")]);
    }
}
