//! Lets the escape detectors look up the nodes of a cluster, which `inject` cannot import.

use std::sync::Arc;

use anyhow::{Error, Result, anyhow};

use crate::cluster::{Cluster, Node, Presence, ResolvedNode};
use crate::fault::ResolvedPeer;
use crate::fault::partition::shares::NodeFacts;
use crate::inject::{FaultContext, LocatedNode, Nodes};
use crate::linux::is_out_of_resources;
use crate::linux::process::tool::is_timeout;

impl Nodes for Cluster {
    fn locate(&self, peers: &[ResolvedPeer]) -> Vec<LocatedNode> {
        let is_wanted = |node: &Node| can_move(node, peers);
        if !self.nodes().iter().any(is_wanted) {
            return Vec::new();
        }
        match self.resolve(is_wanted) {
            Ok(resolved) => resolved.into_iter().map(located).collect(),
            Err(error) => {
                self.nodes().iter().filter(|node| is_wanted(node)).map(|node| unlocated(node, &error)).collect()
            }
        }
    }

    fn is_running(&self, name: &str) -> Result<bool> {
        match self.node(name).and_then(|node| self.require_present(node)) {
            Ok(()) => Ok(true),
            Err(error) if is_inconclusive(&error) => Err(error),
            Err(_) => Ok(false),
        }
    }

    /// Kubernetes may replace a pod on another host.
    fn can_change_host(&self) -> bool {
        self.has_kube_pods()
    }
}

fn can_move(node: &Node, peers: &[ResolvedPeer]) -> bool {
    node.addresses.is_empty() && node.is_tracked() && peers.iter().any(|peer| peer.label.as_ref() == Some(&node.name))
}

/// Whether a lookup has failed without learning anything about the node. A failed login does not count, because the
/// fault may have cut the node off.
fn is_inconclusive(error: &Error) -> bool {
    is_timeout(error) || is_out_of_resources(error)
}

/// Reads the state itself, because [`ResolvedNode::require_running`] keeps only the text of a timeout.
fn located(ResolvedNode { node, facts, state }: ResolvedNode) -> LocatedNode {
    let addresses = match state {
        Presence::Unknown(error) if is_inconclusive(&error) => Err(error),
        _ => Ok(node.addresses),
    };
    LocatedNode { name: node.name, facts, addresses }
}

fn unlocated(node: &Node, error: &Error) -> LocatedNode {
    LocatedNode { name: node.name.clone(), facts: NodeFacts::default(), addresses: Err(anyhow!("{error:#}")) }
}

/// The context of a fault whose verdict covers the nodes of this cluster.
pub(super) fn context_of(cluster: &Arc<Cluster>) -> FaultContext {
    FaultContext { nodes: Some(Arc::<Cluster>::clone(cluster)), ..FaultContext::default() }
}

#[cfg(test)]
mod tests {
    use std::process::Command;
    use std::time::Duration;

    use super::*;
    use crate::error::NotRunning;
    use crate::linux::process::tool::ToolError;

    #[test]
    fn a_lookup_that_timed_out_differs_from_a_stopped_or_unreachable_node() {
        let timeout = ToolError::timed_out(&Command::new("docker"), Duration::from_secs(45));
        for (case, state, is_conclusive) in [
            ("timed out", Presence::Unknown(Error::new(timeout).context("container db")), false),
            ("stopped", Presence::NotRunning(NotRunning { text: "stopped".into(), exists: true }), true),
            ("unreachable", Presence::Unknown(anyhow!("connection lost")), true),
        ] {
            let node = ResolvedNode { node: Node::new("db".into(), None, None), facts: NodeFacts::default(), state };
            assert_eq!(located(node).addresses.is_ok(), is_conclusive, "{case}");
        }
    }
}
