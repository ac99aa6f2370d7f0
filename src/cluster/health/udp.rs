//! Every check connects over TCP, so its failure says nothing about a server whose port is open only for UDP.

use anyhow::Result;

use crate::cluster::check::{Live, Quorum};
use crate::cluster::node::Node;
use crate::cluster::view::View;
use crate::linux::netlink::sockets::Protocol;
use crate::linux::snapshot::Snapshot;

/// The ports of a node that are open only for UDP. `snapshot` is of its namespace, which `others` may share.
pub(super) fn udp_only_ports(node: &Node, others: &[&Node], snapshot: &Snapshot) -> Result<Vec<u16>> {
    let mut ports = Vec::new();
    for port in node.ports() {
        if listens(node, others, snapshot, Protocol::Udp, port)?
            && !listens(node, others, snapshot, Protocol::Tcp, port)?
        {
            ports.push(port);
        }
    }
    Ok(ports)
}

fn listens(node: &Node, others: &[&Node], snapshot: &Snapshot, protocol: Protocol, port: u16) -> Result<bool> {
    let sockets = snapshot.listeners(protocol)?.iter().filter(|socket| socket.at.port() == port);
    let mut addresses = sockets.map(|socket| socket.at.ip());
    Ok(addresses.any(|ip| node.addresses.contains(&ip) || !others.iter().any(|other| other.addresses.contains(&ip))))
}

/// Whether the node's own view has found this port of it to be open only for UDP.
pub(super) fn is_udp_only(node: &Node, port: Option<u16>, views: &[View]) -> bool {
    let Some(port) = port else { return false };
    views.iter().any(|view| view.node == node.name && view.answer.udp_ports.contains(&port))
}

/// Makes "not live" unknown in every view of a member whose client port is open only for UDP.
pub(super) fn discard_tcp_failures(views: &mut [View], nodes: &[Node]) {
    for node in nodes {
        if !is_udp_only(node, node.client_port, views) {
            continue;
        }
        let reason = "the client port is open only for UDP, but the check needs TCP";
        for view in views.iter_mut().filter(|view| view.node == node.name && view.live() == Some(false)) {
            view.answer.live = Live::Unknown(reason.into());
            if node.check_command().is_none() {
                view.answer.quorum = Quorum::Unknown(reason.into());
            }
            if let Some(able) = &mut view.able {
                able.serves = true;
            }
        }
    }
}
