//! Detects what a session on a remote node cannot see from inside its old namespace.

use anyhow::Result;

use super::Finding;
use super::view::{FaultView, RemoteView};
use crate::error::{NotRunning, is_of};
use crate::inject::evidence::verdict::Cause;
use crate::linux::process::tool::is_timeout;
use crate::linux::thread::at_once;

/// Nodes whose `via` now leads to a namespace without the rules, or to another address. One login answers both.
pub(super) fn changed_nodes(view: &FaultView) -> Vec<Finding> {
    let mut logins = Vec::new();
    for node in &view.remote {
        let can_move = is_peer(node, view) && !node.has_declared_addresses;
        if node.has_rules || can_move {
            logins.push(move || Ok(find_change(node, can_move)));
        }
    }
    at_once(logins).into_iter().filter_map(Result::unwrap_or_default).collect()
}

fn is_peer(node: &RemoteView, view: &FaultView) -> bool {
    let mut peers = view.remote.iter().flat_map(|other| other.peers);
    peers.any(|peer| peer.label.as_ref() == Some(&node.facts.name))
}

fn find_change(node: &RemoteView, can_move: bool) -> Option<Finding> {
    let current = (node.log_in)();
    let has_restarted = match &current {
        Ok(current) => current.namespace != node.facts.namespace,
        // Only a tool of this host, such as kubectl, times out in this way. A node that is cut off does not.
        Err(error) if is_timeout(error) => {
            return Some(Finding::unverified(&format!("node {} has restarted or moved", node.facts.name), error));
        }
        Err(error) => is_of::<NotRunning>(error),
    };
    if has_restarted && node.has_rules {
        let text = format!("{} restarted with a new network namespace", node.facts.name);
        return Some(Finding::escape(Cause::Restarted, text));
    }

    if !can_move {
        return None;
    }
    let moved = node.facts.find_move(&current.ok()?)?;
    Some(Finding::escape(Cause::Moved, format!("node {moved}")))
}
