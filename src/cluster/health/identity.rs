//! Finds the nodes that have formed a cluster of their own. This module does no I/O.
//!
//! Debian starts etcd and ZooKeeper before provisioning configures them, and each such server has a quorum. It is not
//! the quorum of the cluster that the nodes describe, so it counts as unknown.

use std::collections::BTreeSet;

use crate::cluster::check::{Answer, Check, Live, Quorum};
use crate::cluster::node::Node;
use crate::cluster::view::View;

pub(super) fn discard_separate_clusters(views: &mut [View], nodes: &[Node]) {
    for check in [Check::Etcd, Check::Zookeeper] {
        let is_compared = |view: &View| {
            let has_check = nodes.iter().any(|node| node.name == view.node && node.check.as_ref() == Some(&check));
            has_check && view.answer.live == Live::Yes && view.answer.id.is_some()
        };
        let compared: Vec<_> = views.iter().filter(|view| is_compared(view)).cloned().collect();

        for view in views.iter_mut().filter(|view| is_compared(view) && view.quorum() == Some(true)) {
            if let Some(reason) = find_conflict(view, &compared, &check) {
                view.answer.quorum = Quorum::Unknown(reason);
                view.answer.leader = None;
            }
        }
    }
}

/// The cluster that has most of the nodes keeps its answers.
fn find_conflict(view: &View, all: &[View], check: &Check) -> Option<String> {
    let others: Vec<_> = all.iter().filter(|other| other.node != view.node).collect();
    if let Some(same_id) = others.iter().find(|other| other.answer.id == view.answer.id) {
        return Some(same_id_reason(&same_id.node));
    }

    let other_cluster = others.iter().find(|other| {
        have_different_ids(&view.answer, &other.answer)
            || (*check == Check::Etcd && have_separate_leaders(&view.answer, &other.answer))
    })?;
    let nodes: BTreeSet<_> = all.iter().map(|other| &other.node).collect();
    let same_cluster: BTreeSet<_> =
        all.iter().filter(|other| includes(&view.answer, &other.answer)).map(|other| &other.node).collect();
    if 2 * same_cluster.len() > nodes.len() {
        return None;
    }
    Some(format!("the member is not in the same cluster as node {}", other_cluster.node))
}

pub(super) fn same_id_reason(other: &str) -> String {
    format!(
        "node {other} reports the same member id; either both run etcd's default configuration, or client-port is wrong"
    )
}

fn have_different_ids(one: &Answer, other: &Answer) -> bool {
    one.cluster_id.is_some() && other.cluster_id.is_some() && one.cluster_id != other.cluster_id
}

/// `--force-new-cluster` keeps both ids, and an etcd without its gateway reports no cluster id. Members that list each
/// other have only had an election between the two checks.
fn have_separate_leaders(one: &Answer, other: &Answer) -> bool {
    let are_proven = [one, other]
        .iter()
        .all(|answer| answer.evidence.is_active() && answer.quorum == Quorum::Yes && answer.leader.is_some());
    are_proven && one.leader != other.leader && !(includes(one, other) && includes(other, one))
}

/// Whether `other` is known to be in the cluster of `one`.
fn includes(one: &Answer, other: &Answer) -> bool {
    if one.members.is_empty() {
        return one.cluster_id.is_some() && one.cluster_id == other.cluster_id;
    }
    let is_listed = one.members.iter().flatten().any(|reference| Some(reference) == other.id.as_ref());
    is_listed && !have_different_ids(one, other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::check::Evidence;

    /// Each member is its id, its cluster's id, its leader and its member list, with `-` for what it does not report.
    fn with_quorum(check: &Check, evidence: Evidence, members: [&str; 3]) -> String {
        let mut nodes = Vec::new();
        let mut views = Vec::new();
        for (name, member) in ["a", "b", "c"].into_iter().zip(members) {
            let field = |index| member.split(' ').nth(index).filter(|text| *text != "-").map(str::to_owned);
            let answer = Answer {
                id: field(0),
                cluster_id: field(1),
                leader: field(2),
                members: field(3).unwrap_or_default().chars().map(|id| vec![id.to_string()]).collect(),
                evidence,
                ..Answer::new(Live::Yes, Quorum::Yes)
            };
            nodes.push(Node::new(name.into(), None, Some(check.clone())));
            views.push(View { node: name.into(), from: None, answer: answer.clone(), able: None });
            views.push(View { node: name.into(), from: Some("client".into()), answer, able: None });
        }
        discard_separate_clusters(&mut views, &nodes);
        views.retain(|view| view.from.is_none() && view.quorum() == Some(true));
        views.into_iter().map(|view| view.node).collect()
    }

    #[test]
    fn only_the_cluster_with_most_of_the_nodes_has_a_quorum() {
        for (name, members, expected) in [
            ("one cluster", ["1 X 1 123", "2 X 1 123", "3 X 1 123"], "abc"),
            ("an election", ["1 X 1 123", "2 X 2 123", "3 X 2 123"], "abc"),
            ("a new member", ["1 X 1 123", "2 X 1 12", "3 X 1 123"], "abc"),
            ("default settings", ["1 X 1 1", "1 X 1 1", "1 X 1 1"], ""),
            ("three clusters", ["1 X 1 1", "2 Y 2 2", "3 Z 3 3"], ""),
            ("one was wiped", ["1 X 1 123", "2 X 1 123", "3 Z 3 3"], "ab"),
            ("--force-new-cluster", ["1 X 1 123", "2 X 1 123", "3 X 3 3"], "ab"),
            ("no gateway", ["1 - 1 -", "2 - - -", "3 - - -"], "abc"),
            ("no gateway, three clusters", ["1 - 1 -", "2 - 2 -", "3 - 3 -"], ""),
            ("no gateway, two clusters", ["1 - 1 12", "2 - - 12", "3 - 3 3"], "ab"),
        ] {
            assert_eq!(with_quorum(&Check::Etcd, Evidence::Active, members), expected, "{name}");
        }
    }

    #[test]
    fn a_former_leader_that_still_claims_the_role_is_not_another_cluster() {
        let members = ["1 - 1 -", "2 - 2 -", "3 - - -"];
        assert_eq!(with_quorum(&Check::Etcd, Evidence::Passive, members), "abc");
        assert_eq!(with_quorum(&Check::Zookeeper, Evidence::Active, members), "abc");
        assert_eq!(with_quorum(&Check::Zookeeper, Evidence::Active, ["1 X 1 -", "2 X - -", "3 Z 3 -"]), "ab");
    }
}
