//! Nodes that a session or the library names by their containers, pods, processes or namespaces.

use crate::cluster::check::Check;
use crate::cluster::node::{Node, NodeLocation};
use crate::inject::NetnsSelector;

#[derive(Debug, Clone)]
pub(crate) struct NamedSelector {
    pub(crate) name: String,
    pub(crate) selector: NetnsSelector,
}

impl From<NetnsSelector> for NamedSelector {
    fn from(selector: NetnsSelector) -> Self {
        let name = match &selector {
            NetnsSelector::NetNs(name) | NetnsSelector::Container(name) | NetnsSelector::Pod(name) => name.clone(),
            NetnsSelector::Here | NetnsSelector::Pid(_) => selector.to_string(),
        };
        Self { name, selector }
    }
}

/// Adds a node unless it is already there, and returns its unique name.
pub(crate) fn add_node(nodes: &mut Vec<Node>, node: NamedSelector, check: Option<Check>) -> String {
    let NamedSelector { mut name, selector } = node;
    let location = Some(NodeLocation::Local(selector));
    if let Some(known) = nodes.iter().find(|node| node.location == location) {
        return known.name.clone();
    }
    // A container and a namespace can have the same name.
    while nodes.iter().any(|node| node.name == name) {
        name.push_str("-other");
    }
    nodes.push(Node::new(name.clone(), location, check));
    name
}
