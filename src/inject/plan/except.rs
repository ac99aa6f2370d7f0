//! Planning step: finds the neighbours that excepted traffic depends on, and describes the effect of `--except`.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};

use anyhow::Result;
use ipnet::{IpNet, Ipv6Net};

use crate::fault::{Fault, Kind, NetnsFacts, Note, PeerIndex, Ports, Proto, ResolvedPeer, list_peers, same_family};
use crate::linux::snapshot::Snapshot;

const LINK_LOCAL: IpNet = IpNet::V6(Ipv6Net::new_assert(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 0), 10));

/// The addresses whose ARP and NDP must pass, or excepted traffic would stop once a neighbour entry expires.
pub(super) fn spared_neighbours(snapshot: &Snapshot, fault: &Fault, facts: &NetnsFacts) -> Result<Vec<IpNet>> {
    let has_whole_host = fault.peers.iter().any(|peer| peer.ports.is_none());
    if fault.except.is_empty() || !fault.kind.affects_neighbours() || fault.proto != Proto::All || !has_whole_host {
        return Ok(Vec::new());
    }
    let in_transit = is_in_transit(fault, facts);
    let named = PeerIndex::of_nets(fault.peers.iter().map(|peer| peer.whole().net));
    let mut spared = Vec::new();
    for exception in &fault.except {
        spared.push(exception.net);
        if let Some(gateway) = gateway_to(snapshot, exception)? {
            spared.push(gateway.into());
            // A router solicits from its link-local address, which the route does not have to name.
            if gateway.is_ipv6() {
                spared.push(LINK_LOCAL);
            }
        }
        if in_transit && !named.covers(exception) {
            // The router through which a peer reaches the exception is not known here.
            spared.extend(IpNet::new(exception.net.addr(), 0).map(|every| every.trunc()));
        }
    }
    Ok(IpNet::aggregate(&spared))
}

/// Warns about exceptions that spare less or more than it seems, and about what they make less exact. `selected` are
/// the peers before the excepted ones were removed.
pub(super) fn notes(
    snapshot: &Snapshot,
    fault: &Fault,
    facts: &NetnsFacts,
    selected: &[ResolvedPeer],
) -> Result<Vec<Note>> {
    if fault.except.is_empty() {
        return Ok(Vec::new());
    }
    let own = snapshot.ips()?;
    let notes = [
        unmatched_note(snapshot, fault, facts, selected, &own)?,
        local_note(fault, &own),
        source_port_note(fault, &own),
        neighbour_note(fault, facts),
        masquerade_note(fault, facts, selected),
    ];
    Ok(notes.into_iter().flatten().collect())
}

/// Lists the exceptions that can be at neither end of the affected traffic.
fn unmatched_note(
    snapshot: &Snapshot,
    fault: &Fault,
    facts: &NetnsFacts,
    selected: &[ResolvedPeer],
    own: &[IpAddr],
) -> Result<Option<Note>> {
    // On a plain client, the other end of a peer's traffic is always a local address.
    let is_client = facts.here.is_empty() && !facts.translates && !is_in_transit(fault, facts);
    let has_ipv4_peer = fault.peers.iter().any(|peer| peer.net.addr().is_ipv4());
    let has_ipv6_peer = fault.peers.iter().any(|peer| peer.net.addr().is_ipv6());
    let peers = PeerIndex::new(&fault.peers);
    let selected = PeerIndex::new(selected);
    let with = PeerIndex::of_nets(fault.with.iter().copied());

    let mut matched = Vec::new();
    let mut unmatched = Vec::new();
    for exception in &fault.except {
        let has_peer_in_family = if exception.net.addr().is_ipv4() { has_ipv4_peer } else { has_ipv6_peer };
        let is_other_end = has_peer_in_family
            && (fault.with.is_empty() || with.meets(exception))
            && (!is_client || own.iter().any(|address| exception.net.contains(address)));
        let can_match = is_other_end
            || fault.opened_connections.iter().any(|(_, other)| exception.names(other.ip(), other.port()))
            || selected.meets(exception)
            || gateway_to(snapshot, exception)?.is_some_and(|gateway| peers.covers(&ResolvedPeer::implied(gateway)));
        if can_match {
            matched.push(exception);
        } else {
            unmatched.push(exception.clone());
        }
    }

    // It is enough that one address of a name matches.
    let names: BTreeSet<_> = matched.iter().filter_map(|exception| exception.label.as_ref()).collect();
    unmatched.retain(|exception| exception.label.as_ref().is_none_or(|name| !names.contains(name)));
    if unmatched.is_empty() {
        return Ok(None);
    }
    Ok(Some(Note::advice(format!(
        "--except {} has no effect: the fault does not match that traffic",
        list_peers(&unmatched)
    ))))
}

/// A local address is one end of all of this host's traffic, so excepting it can leave nothing to affect.
fn local_note(fault: &Fault, own: &[IpAddr]) -> Option<Note> {
    let talks_to_peer = |address: &IpAddr| {
        let is_reached = |peer: &ResolvedPeer| peer.net.addr().is_loopback() == address.is_loopback();
        fault.peers.iter().any(|peer| same_family(peer.net, (*address).into()) && is_reached(peer))
    };
    let is_excepted =
        |address: &IpAddr| fault.except.iter().any(|one| one.ports.is_none() && one.net.contains(address));
    let address = own.iter().find(|address| talks_to_peer(address) && is_excepted(address))?;
    Some(Note::gap(format!("--except includes the local address {address}, so none of its traffic is affected")))
}

/// An exception also matches the source port of a local client.
fn source_port_note(fault: &Fault, own: &[IpAddr]) -> Option<Note> {
    let is_local = |one: &ResolvedPeer| own.iter().any(|address| one.net.contains(address));
    let has_source_ports = |one: &ResolvedPeer| one.ports.is_some_and(|ports| ports.meets(Ports::EPHEMERAL));
    let exception = fault.except.iter().find(|one| is_local(one) && has_source_ports(one))?;
    Some(Note::gap(format!(
        "--except {exception} includes ephemeral ports of this host, so it can spare outgoing connections too"
    )))
}

fn neighbour_note(fault: &Fault, facts: &NetnsFacts) -> Option<Note> {
    let spared = PeerIndex::of_nets(facts.spared_neighbours.iter().copied());
    let mut hosts = fault.peers.iter().filter(|peer| peer.is_named() && peer.ports.is_none());
    if fault.kind != Kind::DeadHost || !hosts.any(|host| spared.meets(host)) {
        return None;
    }
    Some(Note::gap(
        "--except needs the peer to answer ARP and NDP, so its neighbours time out instead of getting EHOSTUNREACH",
    ))
}

/// The rules at the edges of a router see a masqueraded client only under the router's address.
fn masquerade_note(fault: &Fault, facts: &NetnsFacts, selected: &[ResolvedPeer]) -> Option<Note> {
    let peers = PeerIndex::new(selected.iter().filter(|peer| !peer.is_every_host()));
    let may_be_client = |exception: &ResolvedPeer| exception.ports.is_none() && !peers.meets(exception);
    let applies = facts.translates && fault.except.iter().any(may_be_client) && is_in_transit(fault, facts);
    if !applies {
        return None;
    }
    Some(Note::bystander(
        "--except cannot spare a client if it is masqueraded here; then list the other clients in --with",
    ))
}

/// Whether affected traffic of other hosts passes through the namespace, as on a router or bridge.
fn is_in_transit(fault: &Fault, facts: &NetnsFacts) -> bool {
    let is_remote = |peer: &ResolvedPeer| peer.is_named() && !facts.here.contains(&peer.whole().net);
    facts.joins_devices() && (facts.routing.is_dead_router || fault.peers.iter().any(is_remote))
}

fn gateway_to(snapshot: &Snapshot, exception: &ResolvedPeer) -> Result<Option<IpAddr>> {
    exception.net.hosts().next().map_or(Ok(None), |host| snapshot.gateway_to(host))
}
