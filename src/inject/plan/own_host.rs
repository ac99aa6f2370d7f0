//! Planning step: notes where peers that were not named one by one include the target itself.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::Result;

use crate::fault::partition::shares::is_link_local;
use crate::fault::{Fault, FaultRequest, Host, NetnsFacts, Note, Ports, Proto, ResolvedPeer, joined};
use crate::linux::netlink::sockets::{Protocol, Served};
use crate::linux::snapshot::Snapshot;
use crate::shell;

/// A fault on DNS must include the local stub resolver, or it would miss most queries.
const DNS_PORT: u16 = 53;

/// An `etcd://` peer stands for the members' whole hosts, and the target may be one of them.
pub(super) fn etcd_member_note(request: &FaultRequest, fault: &Fault, facts: &NetnsFacts) -> Option<Note> {
    let [peer] = &request.peers[..] else { return None };
    let Host::Etcd { endpoint, .. } = &peer.host else { return None };
    let hosts: Vec<_> = fault.peers.iter().filter(|peer| peer.is_named() && peer.ports.is_none()).collect();
    let member = hosts.iter().find(|host| facts.here.contains(&host.net))?.label.as_ref()?;

    let port = endpoint.rsplit_once(':')?.1.parse().ok()?;
    let at_port = |host: &&ResolvedPeer| ResolvedPeer { ports: Some(Ports::single(port)), ..(*host).clone() };
    let peers = shell::quote(joined(hosts.iter().map(at_port), ","));
    Some(Note::bystander(format!(
        "an etcd:// peer covers each member's whole host, and the target runs the member {member}, so the fault affects \
         all of the target's traffic; to affect only etcd's client port, use the peer {peers}"
    )))
}

/// A /0 peer means a port on every host, including the target.
pub(super) fn listener_note(snapshot: &Snapshot, fault: &Fault) -> Result<Option<Note>> {
    let peers: Vec<_> = fault.peers.iter().filter(|peer| peer.is_every_host() && peer.ports.is_some()).collect();
    if peers.is_empty() || fault.scope.is_some() {
        return Ok(None);
    }

    let protocols: &[_] = match fault.proto {
        Proto::Tcp => &[Protocol::Tcp],
        Proto::Udp => &[Protocol::Udp],
        _ => &Protocol::ALL,
    };
    let has_peers_port = |listener: &Served| peers.iter().any(|peer| peer.includes_port(listener.at.port()));
    let mut affected = BTreeSet::<SocketAddr>::new();
    for Served { at, .. } in snapshot.endpoints(protocols, has_peers_port)? {
        let is_peer = peers.iter().any(|peer| peer.names(at.ip(), at.port()));
        if is_peer && at.port() != DNS_PORT && !fault.excepts(at) && !is_link_local(&at.ip()) {
            affected.insert(at);
        }
    }

    if affected.is_empty() {
        return Ok(None);
    }
    let option = shell::option("--except", joined(&affected, ","));
    Ok(Some(Note::bystander(format!(
        "the peer covers this port on every host, so the fault also affects the target's own listener; to exclude that \
         listener, add {option}"
    ))))
}
