//! A fault whose peer is the target itself, so that all of its clients are affected.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::{Result, bail};

use crate::error::Usage;
use crate::fault::partition::shares::is_link_local;
use crate::fault::{FaultRequest, Host, PeerSpec, Ports, UNNAMED, in_place};
use crate::inject::netns::processes;
use crate::inject::netns::target::{NetnsSelector, NetnsTarget, routable_addresses};
use crate::inject::preflight::is_host_network;
use crate::linux::netlink::sockets::Protocol;
use crate::linux::snapshot::Snapshot;

/// Longer names do not fit into an nftables comment.
const MAX_NAME_BYTES: usize = 100;

/// Replaces a missing peer and `:PORT` peers by the addresses of the target.
pub(super) fn substitute(target: &NetnsTarget, snapshot: &Snapshot, request: &FaultRequest) -> Result<FaultRequest> {
    if !request.is_about_target() {
        return Ok(request.clone());
    }
    let is_whole_target =
        request.peers_or_target().iter().any(|peer| peer.host == Host::Itself && peer.ports.is_none());
    if is_whole_target && target.origin == NetnsSelector::Here {
        bail!(Usage(FaultRequest::NO_PEER.into()));
    }
    if !is_whole_target && target.origin.is_plain() {
        return substitute_servers(target, snapshot, request);
    }
    // The preflight covers only containers, because other faults in the host's namespace are limited to their peers.
    if !request.allow_host_network && !target.origin.is_container() && is_host_network(&target.ns)? {
        bail!(Usage(format!(
            "{} is in the host network, so the whole host would fail; name a peer such as HOST:PORT or pid:PID, or \
             use --allow-host-network",
            target.origin
        )));
    }
    let name = match &target.origin {
        NetnsSelector::Container(name) | NetnsSelector::Pod(name) if name.len() <= MAX_NAME_BYTES => name,
        _ => UNNAMED,
    };
    let own = routable_addresses(snapshot)?;
    let peer = |ports| peer_at(name, ports, own.clone());
    let mut peers = Vec::new();
    for spec in request.peers_or_target() {
        match (&spec.host, spec.ports) {
            (Host::Itself, _) if own.is_empty() => {
                bail!("{} has no address other than loopback; name a peer such as localhost:PORT", target.origin)
            }
            (Host::Itself, None) if request.kind.needs_port() => {
                let ports = processes::ports_served_at(snapshot, &own)?;
                if ports.is_empty() {
                    // In a plain namespace, `:PORT` needs a listener too.
                    let host = if target.origin.is_plain() { "HOST" } else { "" };
                    bail!("{} is not listening on any port; name the port as {host}:PORT", target.label);
                }
                peers.extend(ports.into_iter().map(|port| peer(Some(Ports::single(port)))));
            }
            (Host::Itself, ports) => peers.push(peer(ports)),
            _ => peers.push(spec),
        }
    }
    Ok(FaultRequest { peers: peers.into(), ..request.clone() })
}

/// In a plain namespace, `:PORT` is the server on that port, and there must be one. Its clients are often local, so this
/// includes loopback.
fn substitute_servers(target: &NetnsTarget, snapshot: &Snapshot, request: &FaultRequest) -> Result<FaultRequest> {
    let mut peers = request.peers_or_target();
    let mut own = routable_addresses(snapshot)?;
    for peer in &mut peers {
        let (Host::Itself, Some(ports)) = (&peer.host, peer.ports) else { continue };
        let addresses = server_addresses(&target.label, snapshot, ports)?;
        own.extend(&addresses);
        *peer = peer_at(UNNAMED, peer.ports, addresses);
    }
    own.sort();
    own.dedup();
    let mut except = request.except.clone();
    for exception in except.iter_mut().filter(|exception| exception.host == Host::Itself) {
        *exception = peer_at(UNNAMED, exception.ports, own.clone());
    }
    Ok(FaultRequest { peers: peers.into(), except, ..request.clone() })
}

/// The addresses at which the target listens on any of these ports. If it has none, the likely cause is an empty
/// variable in `$HOST:PORT` or a sidecar in the wrong namespace.
pub(crate) fn server_addresses(label: &str, snapshot: &Snapshot, ports: Ports) -> Result<Vec<IpAddr>> {
    let served = snapshot.endpoints(&Protocol::ALL, |listener| ports.contains(listener.at.port()))?;
    let addresses: BTreeSet<_> =
        served.iter().map(|endpoint| endpoint.at.ip()).filter(|ip| !is_link_local(ip)).collect();
    if addresses.is_empty() {
        bail!(Usage(format!(
            "nothing listens on :{ports} {}; start the server first, write HOST:{ports}, or select its namespace with \
             --container NAME, --pod, --pid or --node",
            in_place(label)
        )));
    }
    Ok(addresses.into_iter().collect())
}

fn peer_at(name: &str, ports: Option<Ports>, addresses: Vec<IpAddr>) -> PeerSpec {
    PeerSpec { host: Host::Node { name: name.to_owned(), addresses }, ..PeerSpec::named(name, ports) }
}
