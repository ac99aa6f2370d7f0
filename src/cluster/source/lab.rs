//! The nodes of a lab.

use anyhow::Result;

use crate::cluster::check::Check;
use crate::cluster::node::{Node, NodeLocation, PortOrigins};
use crate::fault::{Host, PeerSpec, ResolvedPeer};
use crate::inject::look_up;
use crate::lab;
use crate::linux::netns::NetNs;

/// The nodes that have addresses, of the named lab or the default one.
pub(crate) fn lab_nodes(name: Option<&str>) -> Result<Vec<Node>> {
    let node = |node: lab::Node| {
        let location = NodeLocation::Lab(format!("{}/{}", node.lab, node.name));
        let check = node.role.is_etcd().then_some(Check::Etcd);
        Node {
            log: if node.role.is_etcd() {
                Some(lab::log_directory(&node.lab).join(&node.name).join("log"))
            } else {
                None
            },
            addresses: node.addresses,
            directory: "/".into(),
            // The lab has chosen the ports.
            port_origins: PortOrigins::default(),
            ..Node::new(node.name, Some(location), check)
        }
    };
    Ok(lab::nodes(&lab::choose(name)?).into_iter().filter(|node| !node.addresses.is_empty()).map(node).collect())
}

/// The name of a lab node shows whether it runs etcd.
pub(super) fn default_check(location: &NodeLocation) -> Option<Check> {
    let NodeLocation::Lab(name) = location else { return None };
    lab::Role::named(name.rsplit('/').next()?).filter(|role| role.is_etcd()).map(|_| Check::Etcd)
}

/// Resolves a peer inside the namespace. The names of lab nodes work in every namespace.
pub(crate) fn look_up_host(ns: &NetNs, peer: &PeerSpec) -> Result<Vec<ResolvedPeer>> {
    let found = look_up(ns, peer);
    if let (Err(_), Host::Name(name)) = (&found, &peer.host)
        && let Some(node) = lab::find(None, name)?
    {
        let host = Host::Node { name: name.clone(), addresses: node.addresses };
        return look_up(ns, &PeerSpec { host, ..peer.clone() });
    }
    found
}
