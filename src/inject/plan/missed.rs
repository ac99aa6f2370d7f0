//! Finds the addresses at which a failed server still answers. The leak check watches them.
//!
//! A gap may also name another server's address, as where several members share a host. A client that fails over to
//! it is sound, so an address counts only with evidence that the failed server is behind it.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use anyhow::Result;
use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use crate::fault::partition::shares::is_link_local;
use crate::fault::{Fault, Note, Ports, ResolvedPeer, has_endpoint, has_host};
use crate::inject::netns::processes::{are_one_server, implied};
use crate::linux::netlink::route::Neighbour;
use crate::linux::netlink::sockets::{Protocol, Served};
use crate::linux::snapshot::{Snapshot, WantedPeer};

/// Maximum number of a machine's other addresses that are examined.
const MAX_EXAMINED: usize = 64;
/// A test rig logs in to a dead machine through its management address.
const SSH_PORT: u16 = 22;

/// The result of a step that looks for the peers' other addresses.
#[derive(Default)]
pub(super) struct OtherAddresses {
    pub(super) notes: Vec<Note>,
    /// Those that belong to a failed server, and that the fault does not affect.
    pub(super) missed: Vec<ResolvedPeer>,
}

/// The selected TCP endpoints whose server also listens at a peer, on the same port.
pub(super) fn of_failed_servers(
    snapshot: &Snapshot,
    fault: &Fault,
    is_selected: impl Fn(SocketAddr) -> bool,
) -> Result<Vec<ResolvedPeer>> {
    let has_peers_port = |listener: &Served| fault.peers.iter().any(|peer| peer.includes_port(listener.at.port()));
    let endpoints = snapshot.endpoints(&[Protocol::Tcp], has_peers_port)?;
    let (failed, others): (Vec<Served>, Vec<_>) = endpoints.iter().partition(|one| has_endpoint(&fault.peers, one.at));

    let mut missed = Vec::new();
    for other in others.iter().filter(|other| is_selected(other.at)) {
        let mut same_port = failed.iter().filter(|one| one.at.port() == other.at.port() && !fault.excepts(one.at));
        if same_port.any(|one| are_one_server(snapshot, one, other)) {
            missed.push(implied(other.at));
        }
    }
    Ok(missed)
}

/// What the dead machines serve at their `other` addresses.
pub(super) fn of_machines(snapshot: &Snapshot, fault: &Fault, other: &[IpAddr]) -> Result<Vec<ResolvedPeer>> {
    let mut missed = Vec::new();
    if other.is_empty() {
        return Ok(missed);
    }
    let other: BTreeSet<_> = other.iter().copied().take(MAX_EXAMINED).collect();
    let is_other = |at: SocketAddr| other.contains(&at.ip()) && at.port() != SSH_PORT;
    missed.extend(of_failed_servers(snapshot, fault, is_other)?);

    let neighbours = snapshot.neighbours()?;
    let mut unseen: Vec<_> = neighbours.iter().filter(|neighbour| other.contains(&neighbour.ip)).collect();
    let wanted = unseen.iter().map(|neighbour| WantedPeer::by_address(neighbour.ip.into())).collect();
    for located in snapshot.locate(wanted)? {
        unseen.retain(|neighbour| !located.peers.contains(&neighbour.ip.into()));
        // The namespace may be disappearing.
        missed.extend(of_failed_servers(&located.snapshot, fault, is_other).unwrap_or_default());
    }

    for neighbour in unseen {
        if is_second_family(neighbour, neighbours, fault) {
            for ports in [Ports { first: 1, last: SSH_PORT - 1 }, Ports { first: SSH_PORT + 1, last: u16::MAX }] {
                missed.push(ResolvedPeer { ports: Some(ports), ..ResolvedPeer::implied(neighbour.ip) });
            }
        }
    }
    Ok(missed)
}

/// Whether all addresses that the neighbour's MAC address has in the other family are dead. Within one family, several
/// machines can share a MAC address, as with ipvlan or proxy ARP.
fn is_second_family(neighbour: &Neighbour, all: &[Neighbour], fault: &Fault) -> bool {
    let same_mac = all.iter().filter(|one| one.device == neighbour.device && one.mac == neighbour.mac);
    let mut addresses: Vec<_> = same_mac.map(|one| one.ip).collect();
    addresses.retain(|ip| ip.is_ipv4() != neighbour.ip.is_ipv4() && !is_link_local(ip));
    !addresses.is_empty() && addresses.iter().all(|ip| has_host(&fault.peers, *ip))
}

/// The ports that fail on every host of one family, in the other family. The user means every server there.
pub(super) fn of_every_host(fault: &Fault) -> Vec<ResolvedPeer> {
    let mut missed = Vec::new();
    for peer in fault.peers.iter().filter(|peer| peer.is_every_host()) {
        let net: IpNet = if peer.net.addr().is_ipv4() { Ipv6Net::default().into() } else { Ipv4Net::default().into() };
        let other = ResolvedPeer { net, ..peer.clone() };
        let is_server = peer.ports.is_some_and(|ports| !ports.meets(Ports::EPHEMERAL));
        if is_server && !fault.peers.iter().any(|peer| peer.covers(&other)) {
            missed.push(other);
        }
    }
    missed
}
