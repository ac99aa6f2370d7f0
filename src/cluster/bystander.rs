//! Services that come with a project, but have no network of their own in which a fault could be injected.

use super::node::Node;
use super::resolve::ResolvedNode;
use crate::inject::is_host_network;

impl Node {
    /// Whether the node was found with its project or workload, and is no member. A command that covers all nodes may
    /// leave it out.
    pub(crate) fn is_optional(&self) -> bool {
        self.group.is_some() && !self.is_member()
    }
}

impl ResolvedNode {
    /// Whether the node is optional, and its faults would be those of the whole host.
    pub(crate) fn is_optional_on_host(&self) -> bool {
        self.node.is_optional() && self.target().is_some_and(|target| is_host_network(&target.ns).unwrap_or(false))
    }

    /// Why a running optional node cannot be cut off by itself. Of `all` nodes in a namespace, the first one can be.
    pub(crate) fn lacks_own_network(&self, all: &[Self]) -> Option<String> {
        let name = &self.node.name;
        let namespace = self.facts.namespace.as_ref().filter(|_| self.node.is_optional())?;
        let first = all.iter().find(|other| other.facts.namespace.as_ref() == Some(namespace))?;
        if self.is_optional_on_host() {
            Some(format!("node {name} uses the host network"))
        } else if self.facts.detected().is_empty() {
            Some(format!("node {name} has no network"))
        } else {
            (first.node.name != *name).then(|| format!("node {name} shares the network of {}", first.node.name))
        }
    }
}
