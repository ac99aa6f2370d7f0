//! Resolves PEER arguments to addresses, inside the namespace that uses them.

use std::net::SocketAddr;

use anyhow::{Context, Result, bail};

use super::node::Node;
use super::source::{EtcdCluster, look_up_host};
use crate::error::Usage;
use crate::fault::{Host, Members, PeerSpec, Ports, Target, is_single};
use crate::inject::{NetnsTarget, Selector};

/// `as_process` makes an `etcd://` peer mean the ports of the members instead of their hosts.
pub(crate) fn resolve_peer(target: &NetnsTarget, peer: &PeerSpec, as_process: bool) -> Result<Vec<Target>> {
    let found = match &peer.host {
        Host::Etcd { endpoint, which } => etcd_members(target, endpoint, *which, as_process),
        _ => look_up_host(&target.ns, peer),
    };
    let preposition = if target.origin == Selector::Here { "" } else { "in " };
    found.with_context(|| format!("{}, looked up {preposition}{}", peer.text, target.label))
}

/// The addresses to probe. Each peer needs exactly one port.
pub(crate) fn socket_addresses(target: &NetnsTarget, peers: &[PeerSpec]) -> Result<Vec<SocketAddr>> {
    let mut found = Vec::new();
    for peer in peers {
        let text = &peer.text;
        let Some(ports) = peer.ports else { bail!(Usage(format!("{text}: a probe needs a port: write {text}:PORT"))) };
        if ports.first != ports.last {
            let single = text.trim_end_matches(&format!("-{}", ports.last));
            bail!(Usage(format!("{text}: a probe needs one port, not a range: write {single}")));
        }
        for resolved in resolve_peer(target, peer, true)? {
            if !is_single(&resolved.net) {
                bail!(Usage(format!("{text}: a probe needs an address, not a prefix")));
            }
            found.push(SocketAddr::new(resolved.net.addr(), ports.first));
        }
    }
    found.dedup();
    Ok(found)
}

fn etcd_members(target: &NetnsTarget, contact: &str, which: Members, as_process: bool) -> Result<Vec<Target>> {
    let cluster = EtcdCluster::discover(&target.ns, contact)?;
    let (selected, others) = cluster.nodes(&cluster.select(which)?);
    for node in &selected {
        if let Some(error) = node.listing.as_ref().and_then(|listing| listing.error.as_ref()) {
            bail!("member {} advertises an unusable URL: {error}", node.name);
        }
    }
    let ports = selected.iter().flat_map(port_targets);
    if as_process {
        return Ok(ports.collect());
    }
    let mut hosts = Vec::new();
    for node in &selected {
        for address in &node.addresses {
            if let Some(other) = others.iter().find(|other| other.addresses.contains(address)) {
                let ports = ports.map(|port| port.to_string()).collect::<Vec<_>>().join(" ");
                bail!(Usage(format!(
                    "{} has the same address, {address}, and would be cut as well: name the ports, {ports}",
                    other.name
                )));
            }
            hosts.push(Target { net: (*address).into(), ports: None, label: Some(node.name.clone()) });
        }
    }
    Ok(hosts)
}

fn port_targets(node: &Node) -> impl Iterator<Item = Target> {
    node.client_addresses().into_iter().chain(node.peer_addresses()).map(|address| Target {
        net: address.ip().into(),
        ports: Some(Ports { first: address.port(), last: address.port() }),
        label: Some(node.name.clone()),
    })
}
