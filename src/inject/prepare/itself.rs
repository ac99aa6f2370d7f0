//! A fault whose peer is the target itself, so that all of its clients are affected.

use std::net::IpAddr;

use anyhow::{Result, bail};

use crate::error::Usage;
use crate::fault::{FaultRequest, Host, PeerSpec, Ports};
use crate::inject::netns::processes;
use crate::inject::netns::target::{NetnsTarget, Selector, routable_addresses};
use crate::inject::plan::preflight::is_host_network;

/// Longer names do not fit into an nftables comment.
const MAX_NAME_BYTES: usize = 100;

/// Replaces a missing peer and `:PORT` peers by the addresses of the target.
pub(super) fn substitute(target: &NetnsTarget, request: &FaultRequest) -> Result<FaultRequest> {
    if !request.is_about_target() {
        return Ok(request.clone());
    }
    if !target.origin.can_be_own_peer() {
        bail!(Usage(FaultRequest::NO_PEER.into()));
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
        Selector::Container(name) | Selector::Pod(name) if name.len() <= MAX_NAME_BYTES => name,
        _ => "itself",
    };
    let own = routable_addresses(&target.ns)?;
    let peer = |ports: Option<Ports>, addresses: Vec<IpAddr>| PeerSpec {
        text: ports.map_or_else(|| name.to_owned(), |ports| format!("{name}:{ports}")),
        host: Host::Node { name: name.to_owned(), addresses },
        ports,
    };
    let mut peers = Vec::new();
    for spec in request.peers_or_target() {
        match (&spec.host, spec.ports) {
            (Host::Itself, _) if own.is_empty() => {
                bail!("{} has no address other than loopback; name a peer such as localhost:PORT", target.origin)
            }
            (Host::Itself, None) if request.kind.needs_port() => {
                let ports = processes::ports_served_at(&target.ns, &own)?;
                if ports.is_empty() {
                    bail!("{} is not listening on any port; name the port as :PORT", target.origin);
                }
                peers.extend(ports.into_iter().map(|port| peer(Some(Ports { first: port, last: port }), own.clone())));
            }
            (Host::Itself, ports) => peers.push(peer(ports, own.clone())),
            _ => peers.push(spec),
        }
    }
    Ok(FaultRequest { peers: peers.into(), ..request.clone() })
}
