//! Warns if the published ports of a rootless container lead around a fault in that container.

use std::net::{IpAddr, SocketAddr};

use anyhow::Result;
use ipnet::IpNet;

use crate::fault::{Connections, Direction, Fault, Kind, Lifetime, Note, has_host, in_place, joined, same_family};
use crate::inject::fault_plan::FaultPlan;
use crate::inject::netns::localhost::LOOPBACK;
use crate::inject::netns::target::{NetnsSelector, routable_addresses};
use crate::inject::netns::{containers, processes};
use crate::linux::container::{Details, Forwarder, Forwarders, PublishedPort};
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;
use crate::shell;

/// Names the published ports that the plan misses, and a fault on the host that affects them.
pub(super) fn note(FaultPlan { place, fault, .. }: &FaultPlan, snapshot: &Snapshot) -> Result<Option<Note>> {
    if matches!(place.origin, NetnsSelector::Here | NetnsSelector::Pod(_)) || fault.scope.is_some() {
        return Ok(None);
    }
    let own = routable_addresses(snapshot)?;
    let host = routable_addresses(&Snapshot::of(&NetNs::current()?))?;
    let is_named = |address: &IpAddr| fault.peers.iter().any(|peer| !peer.is_published() && peer.net.contains(address));
    if !own.iter().chain(&host).any(is_named) {
        return Ok(None);
    }
    let Some(forwarders) = Forwarders::near(&place.ns) else { return Ok(None) };
    let containers = containers::in_targets([place])?.into_values().next().unwrap_or_default();
    let Some(forwarder) = forwarders.select(&containers) else { return Ok(None) };

    // The container never sees a client on the host by the host's address.
    let is_host_peer = host.iter().any(|address| !own.contains(address) && has_host(&fault.peers, *address));
    let is_missed = |port| is_host_peer || own.iter().any(|address| escapes(fault, forwarder, (*address, port).into()));
    let host = [&LOOPBACK[..], &host].concat();
    let with = if is_host_peer { host.iter().copied().map(IpNet::from).collect() } else { fault.with.clone() };
    let Some(clients) = forwarded_clients(snapshot, forwarder, with)? else { return Ok(None) };
    let is_dialed = |address: &IpAddr| {
        (forwarder == Forwarder::Rootlessport || address.is_loopback())
            && (clients.is_empty() || clients.iter().any(|client| same_family(*client, (*address).into())))
    };
    let mut missed: Vec<_> = containers.iter().flat_map(Details::published_ports).collect();
    missed.retain(|port| is_missed(port.container_port));
    let endpoints = |port: &PublishedPort| {
        let addresses = port.address.map_or_else(|| host.clone(), |bound| vec![bound]).into_iter().filter(is_dialed);
        addresses.map(|address| shell::quote(SocketAddr::new(address, port.host_port).to_string())).collect::<Vec<_>>()
    };
    let peers = match joined(missed.iter().flat_map(endpoints), " ") {
        peers if !peers.is_empty() => peers,
        // The engine of another user cannot be queried.
        _ if containers.is_empty() && processes::ports_served_at(snapshot, &own)?.into_iter().any(is_missed) => {
            "localhost:PORT".to_owned()
        }
        _ => return Ok(None),
    };
    let (name, escaping) =
        if forwarder == Forwarder::Rootlessport { ("rootlessport", "clients") } else { ("pasta", "localhost clients") };
    Ok(Some(Note::gap(format!(
        "{escaping} of a published port bypass the fault {}, because {name} connects from inside the container; \
         to affect them, also run `{}` on the host",
        in_place(&place.label),
        command(fault, &peers, &clients)
    ))))
}

/// The part of `--with` that reaches the container through the forwarder. `None` if no client does.
fn forwarded_clients(snapshot: &Snapshot, forwarder: Forwarder, mut with: Vec<IpNet>) -> Result<Option<Vec<IpNet>>> {
    let is_for_all = with.is_empty();
    let own = snapshot.addresses()?;
    let is_neighbour = |client: &IpNet| own.iter().any(|address| address.net.contains(client));
    with.retain(|client| {
        client.addr().is_loopback() || (forwarder == Forwarder::Rootlessport && !is_neighbour(client))
    });
    if !is_for_all && with.is_empty() {
        return Ok(None);
    }
    Ok(Some(with))
}

/// Whether the fault is about this address and port of the container, but not about the forwarder's connections to it.
fn escapes(fault: &Fault, forwarder: Forwarder, at: SocketAddr) -> bool {
    let peers = |address| fault.peers.iter().filter(move |peer| peer.names(address, at.port()));
    if peers(at.ip()).next().is_none() || fault.excepts(at) {
        return false;
    }
    let dialed = if forwarder == (Forwarder::Pasta { dials_loopback: true }) { LOOPBACK[0] } else { at.ip() };
    let is_matched = match fault.kind {
        // These kinds spare what a host sends to itself: always, or unless the peer has a port or is loopback.
        Kind::Unreachable(_) => false,
        Kind::Lossy(_) | Kind::Slow(_) => peers(dialed).any(|peer| peer.ports.is_some() || dialed.is_loopback()),
        Kind::DeadHost | Kind::DeadProcess(_) | Kind::HungProcess(_) | Kind::Hush | Kind::Rebooted => {
            peers(dialed).next().is_some()
        }
    };
    !is_matched || (forwarder == Forwarder::Rootlessport && !fault.includes((at.ip(), 0).into()))
}

/// The same fault for these quoted peers.
fn command(fault: &Fault, peers: &str, clients: &[IpNet]) -> String {
    let kind = fault.kind;
    let mut options = match kind {
        Kind::Lossy(loss) => vec![("percent", (f64::from(loss.per_myriad) / 100.0).to_string())],
        Kind::Slow(shape) => shape.options(),
        _ => Vec::new(),
    };
    let is_one_way = fault.direction != Direction::Both && !fault.is_share();
    if is_one_way {
        options.push(("direction", fault.direction.name().to_owned()));
    }
    if !fault.proto.is_every() {
        options.push(("proto", fault.proto.name().to_owned()));
    }
    if fault.connections != Connections::All {
        options.push(("connections", fault.connections.name().to_owned()));
    }
    if let Lifetime::Lease(lease) = fault.lifetime {
        options.push(("for", format!("{}ms", lease.as_millis())));
    }
    if !clients.is_empty() {
        options.push(("with", joined(clients, ",")));
    }
    let options: Vec<_> = options.iter().map(|(name, value)| format!(" --{name} {value}")).collect();
    // `unreachable` would spare the clients on the host.
    let kind = if let Kind::Unreachable(_) = kind { Kind::DeadHost } else { kind };
    format!("playdead {} {peers}{}", kind.verb(), options.concat())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::{Code, Loss, LossScope, Ports, ResolvedPeer};
    use crate::inject::block_inbound;

    #[test]
    fn a_forwarder_escapes_the_faults_that_do_not_match_its_connection() {
        let lossy = Kind::Lossy(Loss { per_myriad: 100, scope: LossScope::Packet });
        let forwarders = [
            Forwarder::Rootlessport,
            Forwarder::Pasta { dials_loopback: false },
            Forwarder::Pasta { dials_loopback: true },
        ];
        for (kind, addresses, port, expected) in [
            (Kind::DeadHost, "10.0.0.2", None, [false, false, true]),
            (Kind::DeadHost, "10.0.0.2 127.0.0.1", Some(80), [false; 3]),
            (Kind::Unreachable(Code::Host), "10.0.0.2", Some(80), [true; 3]),
            (Kind::Unreachable(Code::Host), "10.0.0.2", Some(81), [false; 3]),
            (Kind::Unreachable(Code::Host), "10.0.0.3", None, [false; 3]),
            (lossy, "10.0.0.2", None, [true; 3]),
            (lossy, "10.0.0.2", Some(80), [false, false, true]),
        ] {
            let ports = port.map(|port| Ports { first: port, last: port });
            let peer = |text: &str| ResolvedPeer { net: text.parse::<IpAddr>().unwrap().into(), ports, label: None };
            let fault = Fault { kind, ..block_inbound(addresses.split(' ').map(peer).collect(), Lifetime::Open) };
            let found = forwarders.map(|forwarder| escapes(&fault, forwarder, "10.0.0.2:80".parse().unwrap()));
            assert_eq!(found, expected, "{kind} {addresses} {port:?}");
        }
    }
}
