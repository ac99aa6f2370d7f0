//! Optional nodes, such as a project's services that have no network namespace of their own to inject a fault into.

use super::node::Node;
use super::resolve::ResolvedNode;
use crate::inject::is_host_network;

impl Node {
    /// Whether the node was discovered with its project or workload, and is not a member. A command that covers all
    /// nodes may skip it.
    pub(crate) fn is_optional(&self) -> bool {
        self.group.is_some() && !self.is_member()
    }
}

impl ResolvedNode {
    /// Whether the node is optional and uses the host's network, so that a fault in it would affect the whole host.
    pub(crate) fn is_optional_on_host(&self) -> bool {
        self.node.is_optional() && self.target().is_some_and(|target| is_host_network(&target.ns).unwrap_or(false))
    }

    /// Returns why a running optional node cannot be isolated. If several of `all` share a namespace, only the first
    /// can be.
    pub(crate) fn lacks_own_network(&self, all: &[Self]) -> Option<String> {
        let name = &self.node.name;
        let namespace = self.facts.namespace.as_ref().filter(|_| self.node.is_optional())?;
        let first = all.iter().find(|other| other.facts.namespace.as_ref() == Some(namespace))?;
        if self.is_optional_on_host() {
            Some(format!("node {name} uses the host network"))
        } else if self.facts.detected().is_empty() {
            Some(format!("node {name} has no network"))
        } else if first.node.name == *name {
            None
        } else {
            Some(format!("node {name} shares the network of {}", first.node.name))
        }
    }
}
