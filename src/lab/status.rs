//! Reads the current state of a lab from the system.

use anyhow::Result;

use super::nodes::{self, Node};
use super::{etcd, link};
use crate::id::ProcessId;

/// The current state of a node.
#[derive(Debug)]
pub struct NodeStatus {
    /// The node.
    pub node: Node,
    /// Whether its namespace exists. It does not after a reboot, or in a partly created lab.
    pub exists: bool,
    /// Whether its port is in the switch; `None` where it has none.
    pub plugged: Option<bool>,
    /// The state of its etcd process. `None` if it is not an etcd node.
    pub etcd: Option<EtcdStatus>,
}

/// The current state of an etcd process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EtcdStatus {
    /// The PID, or `None` if etcd is not running.
    pub pid: Option<ProcessId>,
    /// Whether it is stopped by a signal.
    pub paused: bool,
}

/// Returns the state of every node of the lab, the switch first.
///
/// # Errors
/// Fails if `/proc` or a namespace cannot be read. A missing or partly created node is not an error.
pub fn status(lab: &str) -> Result<Vec<NodeStatus>> {
    let ports = link::ports(lab).unwrap_or_default();
    let looked = nodes::nodes(lab).into_iter().map(|node| {
        let exists = node.namespace().is_ok();
        let plugged = ports.iter().find(|(name, _)| *name == node.name).map(|(_, plugged)| *plugged);
        let process = if node.role.is_etcd() && exists { etcd::running(&node)? } else { None };
        let pid = process.map(|process| process.pid);
        let paused = process.is_some_and(|process| process.is_stopped());
        let etcd = node.role.is_etcd().then_some(EtcdStatus { pid, paused });
        Ok(NodeStatus { node, exists, plugged, etcd })
    });
    looked.collect()
}
