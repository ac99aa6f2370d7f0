//! Finds the nodes that etcd has removed from its member list. This module does no I/O.
//!
//! A removed member exits, so it looks like a dead one, and only the lists of the others show the difference. A dead
//! member that is mistaken for a removed one would make a broken cluster healthy, so every doubt keeps its vote.

use super::snapshot::identify;
use crate::cluster::check::Check;
use crate::cluster::node::Node;
use crate::cluster::resolve::Membership;
use crate::cluster::view::View;

impl Membership {
    /// A member without a quorum may have an outdated list. If no member has a quorum, the last conclusion stands.
    pub(super) fn update(&mut self, node: &Node, views: &[View], nodes: &[Node]) {
        if node.check != Some(Check::Etcd) || node.voter == Some(true) {
            return;
        }
        let mut own_views = views.iter().filter(|view| view.node == node.name);
        if let Some(reported) = own_views.clone().find_map(|view| view.answer.cluster_id.clone()) {
            self.cluster_id = Some(reported);
        }

        let has_list = |view: &&View| view.quorum() == Some(true) && !view.answer.members.is_empty();
        let reporters: Vec<_> = views.iter().filter(has_list).collect();
        if own_views.any(|view| view.quorum() == Some(true)) {
            self.is_removed = false;
        } else if !reporters.is_empty() {
            self.is_removed = reporters.iter().all(|reporter| self.is_omitted_by(reporter, node, views, nodes));
        }
    }

    /// An entry that matches no node may be this one, under another name or address.
    fn is_omitted_by(&self, reporter: &View, node: &Node, views: &[View], nodes: &[Node]) -> bool {
        let list = &reporter.answer.members;
        for references in list {
            let listed = references.iter().find_map(|reference| identify(reference, views, nodes));
            if listed.is_none_or(|name| name == node.name) {
                return false;
            }
        }

        // The reporter may have lost its data and started a cluster of its own.
        match (&self.cluster_id, &reporter.answer.cluster_id) {
            (Some(own), Some(theirs)) => own == theirs,
            _ => 2 * list.len() > nodes.iter().filter(|other| other.check == node.check).count(),
        }
    }
}
