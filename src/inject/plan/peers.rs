//! Planning step: selects the addresses that a fault applies to in one namespace.

use anyhow::{Result, bail};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use crate::error::Usage;
use crate::fault::partition::shares::is_routable;
use crate::fault::{FaultRequest, Host, Note, PeerIndex, PeerSpec, Ports, ResolvedPeer, is_single, same_family};
use crate::linux::netlink::route::Neighbour;
use crate::linux::snapshot::Snapshot;
use crate::nft::disjoint;

/// The peers and exceptions of a fault.
pub(super) struct Selection {
    pub(super) peers: Vec<ResolvedPeer>,
    pub(super) except: Vec<ResolvedPeer>,
    /// The peers including the excepted ones. Empty without exceptions, to avoid copying a long list.
    pub(super) before_exceptions: Vec<ResolvedPeer>,
}

/// Narrows the resolved peers to those that the request can affect in the namespace.
pub(super) fn select(
    snapshot: &Snapshot,
    request: &FaultRequest,
    peers: Vec<ResolvedPeer>,
    with: &[IpNet],
    except: Vec<ResolvedPeer>,
    notes: &mut Vec<Note>,
) -> Result<Selection> {
    let peers = in_with_families(peers, with, notes)?;
    let peers = without_own(snapshot, peers, notes)?;
    notes.extend(every_host_notes(snapshot, &peers)?);
    for peer in request.peers.iter() {
        if let Some(note) = ambiguous_port_note(peer)
            && !is_known_address(snapshot, peer)?
        {
            notes.push(note);
        }
    }

    let except = exceptions(snapshot, except)?;
    if except.is_empty() {
        return Ok(Selection { peers, except, before_exceptions: Vec::new() });
    }
    Ok(Selection { peers: without_excepted(&peers, &except, with)?, except, before_exceptions: peers })
}

/// Keeps the peers whose address family `--with` includes, and notes the others.
fn in_with_families(peers: Vec<ResolvedPeer>, with: &[IpNet], notes: &mut Vec<Note>) -> Result<Vec<ResolvedPeer>> {
    if with.is_empty() {
        return Ok(peers);
    }
    let (kept, left): (Vec<_>, Vec<_>) =
        peers.into_iter().partition(|peer| with.iter().any(|with| same_family(peer.net, *with)));
    let left: Vec<_> = left.iter().map(ToString::to_string).collect();
    if kept.is_empty() {
        let left = left.join(", ");
        return Err(Usage(format!("--with has no address in the same family as the peers ({left}); add one")).into());
    }
    if !left.is_empty() {
        notes.push(Note::gap(format!("skipped {}: --with has no address in the same family", left.join(", "))));
    }
    Ok(kept)
}

/// Removes local addresses from peer prefixes. A /0 peer keeps them, because a stub resolver or a proxy may be local.
fn without_own(snapshot: &Snapshot, peers: Vec<ResolvedPeer>, notes: &mut Vec<Note>) -> Result<Vec<ResolvedPeer>> {
    if peers.iter().all(|peer| is_single(&peer.net)) {
        return Ok(peers);
    }
    let own = own_addresses(snapshot)?;
    let mut kept = Vec::new();
    for peer in peers {
        let parts = split(&peer, &own);
        if parts.iter().all(|part| part.net == peer.net) {
            kept.push(peer);
        } else {
            notes.push(Note::tip(format!("local addresses are excluded from {}", peer.net)));
            kept.extend(parts);
        }
    }
    Ok(kept)
}

/// Removes local addresses from the excepted prefixes that have no ports. A local address is one end of all of this
/// host's traffic, so `--except 10.0.0.0/8` would otherwise spare everything.
fn exceptions(snapshot: &Snapshot, resolved: Vec<ResolvedPeer>) -> Result<Vec<ResolvedPeer>> {
    let (prefixes, mut except): (Vec<_>, Vec<_>) =
        resolved.into_iter().partition(|one| one.ports.is_none() && !is_single(&one.net));
    if !prefixes.is_empty() {
        let own = own_addresses(snapshot)?;
        except.extend(prefixes.iter().flat_map(|prefix| split(prefix, &own)));
    }
    Ok(except)
}

fn own_addresses(snapshot: &Snapshot) -> Result<PeerIndex> {
    Ok(PeerIndex::of_nets(snapshot.ips()?.into_iter().filter(|ip| !ip.is_loopback()).map(IpNet::from)))
}

/// Removes the excepted hosts, so that later steps do not treat them as dead machines, gateways or processes.
pub(in crate::inject) fn without_excepted(
    peers: &[ResolvedPeer],
    except: &[ResolvedPeer],
    with: &[IpNet],
) -> Result<Vec<ResolvedPeer>> {
    let hosts = PeerIndex::new(except.iter().filter(|one| one.ports.is_none()));
    let merged = PeerIndex::new(&disjoint(except.iter()));
    let mut peers: Vec<_> = peers.iter().flat_map(|peer| split(peer, &hosts)).collect();
    peers.retain(|peer| !merged.covers(peer));
    if peers.is_empty() {
        bail!(Usage("--except covers every peer, so the fault would affect nothing".into()));
    }
    if !with.is_empty() && with.iter().all(|net| subtract(*net, &hosts).is_empty()) {
        bail!(Usage("--except covers every --with address, so the fault would affect nothing".into()));
    }
    Ok(peers)
}

/// The parts of a peer that are outside `removed`, labelled with the peer's prefix. A /0 peer is never split.
fn split(peer: &ResolvedPeer, removed: &PeerIndex) -> Vec<ResolvedPeer> {
    let parts = if peer.is_every_host() { vec![peer.net] } else { subtract(peer.net, removed) };
    let mut label = peer.label.clone();
    if label.is_none() && parts != [peer.net] {
        label = Some(peer.net.to_string());
    }
    parts.into_iter().map(|net| ResolvedPeer { net, ports: peer.ports, label: label.clone() }).collect()
}

/// The prefixes that make up `net` without `removed`.
fn subtract(net: IpNet, removed: &PeerIndex) -> Vec<IpNet> {
    let hosts = ResolvedPeer::of_net(net);
    if removed.covers(&hosts) {
        return Vec::new();
    }
    if !removed.meets(&hosts) {
        return vec![net];
    }
    let halves = net.subnets(net.prefix_len() + 1).into_iter().flatten();
    halves.flat_map(|half| subtract(half, removed)).collect()
}

/// Warns where a /0 peer matches less or more than "this port on every host" suggests.
fn every_host_notes(snapshot: &Snapshot, peers: &[ResolvedPeer]) -> Result<Vec<Note>> {
    let mut notes = Vec::new();
    for peer in peers.iter().filter(|peer| peer.is_every_host()) {
        let (family, net) = if peer.net.addr().is_ipv4() {
            ("IPv6", Ipv6Net::default().into())
        } else {
            ("IPv4", Ipv4Net::default().into())
        };
        let other = ResolvedPeer { net, ..peer.clone() };
        let is_in_use = snapshot.ips()?.iter().any(|own| net.contains(own) && is_routable(own));
        if is_in_use && !peers.iter().any(|peer| peer.covers(&other)) {
            notes.push(Note::gap(format!("{peer} does not affect {family}; add the peer {other} to include it")));
        }
        if peer.ports.is_some_and(|ports| ports.meets(Ports::EPHEMERAL)) {
            notes.push(Note::bystander(format!(
                "{peer} is in the ephemeral port range, so it can also match a client's source port"
            )));
        }
    }
    Ok(notes)
}

/// Whether the peer is an address of this host or of a neighbour.
fn is_known_address(snapshot: &Snapshot, peer: &PeerSpec) -> Result<bool> {
    let Host::Net(net) = peer.host else { return Ok(false) };
    let address = net.addr();
    let is_neighbour = |neighbour: &Neighbour| neighbour.ip == address && !neighbour.mac.is_empty();
    Ok(snapshot.ips()?.contains(&address) || snapshot.neighbours()?.iter().any(is_neighbour))
}

/// Warns about an IPv6 address whose last group looks like a port.
fn ambiguous_port_note(peer: &PeerSpec) -> Option<Note> {
    let Host::Net(IpNet::V6(_)) = peer.host else { return None };
    if peer.ports.is_some() {
        return None;
    }
    let (host, end) = peer.text.rsplit_once(':')?;
    let is_port = end.len() > 3 && end.bytes().all(|byte| byte.is_ascii_digit());
    let is_address = host.parse::<std::net::Ipv6Addr>().is_ok();
    if !is_port || !is_address {
        return None;
    }
    Some(Note::advice(format!("{} was parsed as an IPv6 address; for port {end}, use [{host}]:{end}", peer.text)))
}
