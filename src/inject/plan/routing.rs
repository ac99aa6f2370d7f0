//! Finds the traffic that is routed through the peers of a fault.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::Result;

use crate::fault::{Fault, Gateway, NetnsFacts, Routing, has_host};
use crate::linux::net::distance;
use crate::linux::netlink::route;
use crate::linux::netns::NetNs;

/// How long to wait for a gateway that is not in the neighbour cache.
const RESOLVE_TIMEOUT: Duration = Duration::from_millis(150);

pub(in crate::inject) fn read(ns: &NetNs, fault: &Fault, facts: &NetnsFacts, may_ping: bool) -> Result<Routing> {
    let may_be_router = fault.stops_machines() && !facts.here.is_empty() && (facts.ports.len() > 1 || facts.forwards);
    let is_dead_router = may_be_router && !peers_on_links(ns, fault)?.is_empty();
    Ok(Routing { is_dead_router, gateways: gateways(ns, fault, may_ping)? })
}

/// The next hops that the fault stops. With `may_ping`, one that is missing from the neighbour cache is pinged to learn
/// its MAC address.
pub(in crate::inject) fn gateways(ns: &NetNs, fault: &Fault, may_ping: bool) -> Result<Vec<Gateway>> {
    let mut addresses = if fault.stops_machines() { route::gateways(ns)? } else { Vec::new() };
    addresses.retain(|(_, address)| has_host(&fault.peers, *address));
    if addresses.is_empty() {
        return Ok(Vec::new());
    }
    let gateways = with_macs(ns, &addresses)?;
    let unknown: Vec<_> = gateways.iter().filter(|one| one.mac.is_none()).map(|one| one.address).collect();
    if !may_ping || unknown.is_empty() {
        return Ok(gateways);
    }
    distance::hops(ns, &unknown, RESOLVE_TIMEOUT)?;
    with_macs(ns, &addresses)
}

/// The peers without ports that are addresses of this host's links. An alias on a loopback or dummy device stands for
/// a service rather than the machine.
pub(super) fn peers_on_links(ns: &NetNs, fault: &Fault) -> Result<Vec<IpAddr>> {
    let links: Vec<_> = route::interfaces(ns)?.into_iter().filter(|one| !one.loopback && !one.is_dummy).collect();
    let is_link = |index| links.iter().any(|link| link.index == index);
    let addresses = route::addresses(ns)?.into_iter().filter(|(index, _)| is_link(*index));
    Ok(addresses.map(|(_, net)| net.addr()).filter(|address| has_host(&fault.peers, *address)).collect())
}

fn with_macs(ns: &NetNs, addresses: &[(u32, IpAddr)]) -> Result<Vec<Gateway>> {
    let neighbours = route::neighbours(ns)?;
    let of = |(device, address): &(u32, IpAddr)| {
        let neighbour = neighbours.iter().find(|(index, ip, _)| index == device && ip == address);
        Gateway { address: *address, mac: neighbour.and_then(|(_, _, mac)| mac.as_slice().try_into().ok()) }
    };
    Ok(addresses.iter().map(of).collect())
}

/// Tells the user about affected traffic that has no address of a peer.
pub(in crate::inject) fn notes(fault: &Fault, facts: &NetnsFacts) -> Vec<String> {
    let of = |Gateway { address, mac }: &Gateway| match mac {
        None if fault.direction.from() => format!(
            "{address} is a gateway whose MAC address is unknown, so packets that it forwards to this host still arrive"
        ),
        _ => format!("{address} is a gateway, so traffic routed through it is blocked too"),
    };
    let own = (facts.routing.is_dead_router && facts.joins_devices())
        .then(|| "the peer is this host, so it also stops forwarding traffic".to_owned());
    own.into_iter().chain(facts.routing.gateways.iter().map(of)).collect()
}
