//! Unplugs nodes from the switch and plugs them back in.
//!
//! A node is unplugged by removing its port from the bridge. The port stays up, so the node keeps its carrier and its
//! addresses, but its packets go nowhere. To the other nodes it is a dead host, which does not even answer ARP or
//! neighbour solicitations. Setting the port down would remove the node's carrier, which its programs can detect and
//! which the death of another host never causes. The bridge forgets the node's MAC address at once, as a switch does
//! when a cable is pulled.

use anyhow::{Context, Result, bail};

use super::build::BRIDGE;
use super::layout::{Role, netns_name};
use super::nodes::Node;
use crate::linux::netlink::route::RouteSocket;
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;

/// Removes the node's port from the switch. Does nothing if it is already unplugged.
///
/// # Errors
/// When the node has no port there, or the kernel refuses.
pub fn unplug(node: &Node) -> Result<()> {
    switch_socket(node)?.detach(&node.name).with_context(|| why(node))
}

/// Adds the node's port to the switch again. Does nothing if it is already plugged in.
///
/// # Errors
/// When the node has no port there, or the kernel refuses.
pub fn plug(node: &Node) -> Result<()> {
    switch_socket(node)?.attach(&node.name, BRIDGE).with_context(|| why(node))
}

/// Returns the name of each node that has a port, and whether that port is plugged in.
pub(super) fn ports(lab: &str) -> Result<Vec<(String, bool)>> {
    let switch = NetNs::named(&netns_name(lab, Role::Switch))?;
    let snapshot = Snapshot::of(&switch);
    let ports = snapshot.interfaces()?.iter().filter(|interface| Role::named(&interface.name).is_some());
    Ok(ports.map(|port| (port.name.clone(), port.master_is_bridge)).collect())
}

fn switch_socket(node: &Node) -> Result<RouteSocket> {
    if node.role == Role::Switch {
        bail!("cannot plug or unplug the switch; choose another node");
    }
    if !ports(&node.lab)?.iter().any(|(name, _)| *name == node.name) {
        bail!("node {} is connected to the router, not the switch; plug or unplug the router instead", node.name);
    }
    RouteSocket::open(&NetNs::named(&netns_name(&node.lab, Role::Switch))?)
}

fn why(node: &Node) -> String {
    format!("cannot configure the switch of lab {:?}", node.lab)
}
