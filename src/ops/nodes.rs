//! Lets the escape detectors look up the nodes of a cluster, which `inject` cannot import.

use std::sync::Arc;

use crate::cluster::{Cluster, Node, ResolvedNode};
use crate::fault::ResolvedPeer;
use crate::inject::{FaultContext, LocatedNode, Nodes};

impl Nodes for Cluster {
    fn locate(&self, peers: &[ResolvedPeer]) -> Vec<LocatedNode> {
        let is_wanted = |node: &Node| can_move(node, peers);
        if !self.nodes().iter().any(is_wanted) {
            return Vec::new();
        }
        self.resolve(is_wanted).unwrap_or_default().into_iter().map(located).collect()
    }

    fn is_running(&self, name: &str) -> bool {
        self.node(name).is_ok_and(|node| self.require_present(node).is_ok())
    }

    /// Kubernetes may replace a pod on another host.
    fn can_change_host(&self) -> bool {
        self.has_kube_pods()
    }
}

fn can_move(node: &Node, peers: &[ResolvedPeer]) -> bool {
    node.addresses.is_empty() && node.is_tracked() && peers.iter().any(|peer| peer.label.as_ref() == Some(&node.name))
}

fn located(ResolvedNode { node, facts, .. }: ResolvedNode) -> LocatedNode {
    LocatedNode { name: node.name, facts, addresses: node.addresses }
}

/// The context of a fault whose verdict covers the nodes of this cluster.
pub(super) fn context_of(cluster: &Arc<Cluster>) -> FaultContext {
    FaultContext { nodes: Some(Arc::<Cluster>::clone(cluster)), ..FaultContext::default() }
}
