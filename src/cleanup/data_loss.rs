//! Finds the nodes that a kill would erase, because no clean-up can undo that.
//!
//! Drills and storms ask before a kill that the user has not named. A node's own `kill` command is the user's choice,
//! and a lab keeps its data.

use anyhow::{Context, Result};

use crate::cluster::Node;
use crate::linux::container;

/// Describes the first node whose data is visibly volatile, e.g. `etcd1 has its data on a tmpfs (/data)`.
pub(crate) fn find_volatile<'a>(nodes: impl IntoIterator<Item = &'a Node>) -> Result<Option<String>> {
    for node in nodes {
        let name = &node.name;
        let reason = volatile_storage(node).with_context(|| format!("cannot tell where node {name} has its data"))?;
        if let Some(reason) = reason {
            return Ok(Some(format!("{name} {reason}")));
        }
    }
    Ok(None)
}

/// The order is that in which `node_action` chooses how to kill a node.
fn volatile_storage(node: &Node) -> Result<Option<String>> {
    if node.commands.kill.is_some() {
        return Ok(None);
    }
    if let Some(pod) = &node.pod {
        // No other pod is ever killed.
        return if pod.supports(container::Control::Kill) { pod.volatile_storage(node.is_member()) } else { Ok(None) };
    }
    node.container().map_or(Ok(None), container::volatile_storage)
}
