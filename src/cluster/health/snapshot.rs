//! The answers of all members at one time, and the conclusions drawn from them. This module does no I/O.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::cross_check::{discard_cached_quorums, discard_dead_leaders};
use super::identity::discard_separate_clusters;
use crate::cluster::check::Answer;
use crate::cluster::node::Node;
use crate::cluster::view::View;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Snapshot {
    /// The members' own views, then those of each observer.
    pub(crate) views: Vec<View>,
    pub(crate) took: Duration,
}

impl Snapshot {
    /// Replaces the references to leaders by node names, decides which members vote, and counts only those in `able`.
    /// `remember_voter` gets what is reported about a member now, and returns the last known value.
    pub(super) fn new(
        mut views: Vec<View>,
        nodes: &[Node],
        took: Duration,
        remember_voter: impl Fn(&str, Option<bool>) -> Option<bool>,
    ) -> Self {
        discard_separate_clusters(&mut views, nodes);
        let reported = views.clone();
        let listed_non_voters = reported.iter().flat_map(|view| &view.answer.non_voters);
        let listed_non_voters: Vec<_> =
            listed_non_voters.filter_map(|reference| identify(reference, &reported, nodes)).collect();
        let mut voters = Vec::new();
        for node in nodes.iter().filter(|node| node.is_member()) {
            let own = reported.iter().filter(|view| view.node == node.name).find_map(|view| view.answer.voter);
            let by_others = listed_non_voters.contains(&node.name.as_str()).then_some(false);
            let mut voter = remember_voter(&node.name, node.voter.or(own).or(by_others));
            if reported.iter().any(|view| view.node == node.name && view.answer.is_removed) {
                voter = Some(false);
            }
            for view in views.iter_mut().filter(|view| view.node == node.name) {
                view.answer.voter = voter;
            }
            if voter != Some(false) {
                voters.push(&node.name);
            }
        }
        for view in &mut views {
            if let Some(name) = leader_node(&view.answer, &reported, nodes) {
                view.answer.leader = Some(name.to_owned());
            }
            if let Some(able) = &mut view.able {
                able.reaches.retain(|name| voters.contains(&name));
                able.misses.retain(|(name, _)| voters.contains(&name));
                able.serves &= voters.contains(&&view.node);
                able.needs = voters.len() / 2 + 1;
            }
        }
        discard_dead_leaders(&mut views, nodes);
        let mut snapshot = Self { views, took };
        let leader = snapshot.leading().cloned();
        discard_cached_quorums(&mut snapshot.views, leader.as_ref(), &reported);
        snapshot
    }

    /// The view of a member from an observer, or with `None` from its own namespace.
    pub(crate) fn view(&self, node: &str, from: Option<&str>) -> Option<&View> {
        self.views.iter().find(|view| view.node == node && view.from.as_deref() == from)
    }

    pub(crate) fn is_voter(&self, node: &str) -> bool {
        self.views.iter().filter(|view| view.node == node).all(View::is_voter)
    }

    /// The views that have a quorum and the highest term must agree on the leader.
    fn leading(&self) -> Option<&View> {
        let trusted = || self.views.iter().filter(|view| view.quorum() == Some(true) && view.answer.leader.is_some());
        let newest = trusted().max_by_key(|view| view.answer.term)?;
        let mut same_term = trusted().filter(|view| view.answer.term == newest.answer.term);
        let is_unanimous = same_term.all(|view| view.answer.leader == newest.answer.leader);
        is_unanimous.then_some(newest)
    }

    /// A node name, or the cluster's own reference if no node matches it.
    pub(crate) fn leader(&self) -> Option<&str> {
        self.leading()?.answer.leader.as_deref()
    }

    /// The leaders that the views with a quorum follow.
    pub(super) fn named_leaders(&self) -> BTreeSet<&str> {
        let trusted = self.views.iter().filter(|view| view.quorum() == Some(true));
        trusted.filter_map(|view| view.answer.leader.as_deref()).collect()
    }

    pub(crate) fn why_no_leader(&self) -> String {
        let named = self.named_leaders();
        if named.len() > 1 {
            return format!("no known leader (members disagree: {})", Vec::from_iter(named).join(", "));
        }
        let cause = self.views.iter().find_map(|view| Some(format!(" ({}: {})", view.node, view.reason()?)));
        format!("no known leader{}", cause.unwrap_or_default())
    }

    pub(crate) fn term(&self) -> Option<u64> {
        self.leading()?.answer.term
    }

    /// Whether there are voters, and every view of each has a quorum.
    pub(crate) fn is_healthy(&self) -> bool {
        let mut voters = self.views.iter().filter(|view| view.is_voter()).peekable();
        voters.peek().is_some() && voters.all(|view| view.quorum() == Some(true))
    }

    /// The members that have a quorum in any view.
    pub(crate) fn with_quorum(&self) -> Vec<&str> {
        let mut names = Vec::new();
        for view in self.views.iter().filter(|view| view.quorum() == Some(true)) {
            if !names.contains(&view.node.as_str()) {
                names.push(view.node.as_str());
            }
        }
        names
    }

    /// For example `quorum through a, b; the leader is a, term 2`.
    pub(crate) fn summary(&self) -> String {
        let through = self.with_quorum().join(", ");
        if !through.is_empty() {
            let leader = self.leader().map_or_default(|leader| format!("; the leader is {leader}"));
            let term = self.term().map_or_default(|term| format!(", term {term}"));
            let alarms = self.describe_alarms().map_or_default(|alarms| format!("; {alarms}"));
            return format!("quorum through {through}{leader}{term}{alarms}");
        }
        let voters: Vec<_> = self.views.iter().filter(|view| view.is_voter()).collect();
        let is_certain = !voters.is_empty() && voters.iter().all(|view| view.quorum().is_some());
        if is_certain { "no quorum through any member" } else { "quorum unknown" }.into()
    }
}

/// The node that an answer names as the leader. One member that has resolved a host name is enough for all that report
/// the same name in the same term.
fn leader_node<'a>(answer: &Answer, views: &'a [View], nodes: &'a [Node]) -> Option<&'a str> {
    let reference = answer.leader.as_deref()?;
    let agreeing = views.iter().filter(|view| view.answer.leader == answer.leader && view.answer.term == answer.term);
    let addresses = agreeing.flat_map(|view| &view.answer.leader_addresses);
    let hosts: BTreeSet<_> = addresses.filter_map(|address| host_of(*address, nodes)).collect();
    if hosts.len() == 1 {
        return hosts.first().copied();
    }
    identify(reference, views, nodes).or_else(|| host_of(reference.parse().ok()?, nodes))
}

/// The node that a member refers to by id, by peer address, or by the name of a node that reported no id.
pub(super) fn identify<'a>(reference: &str, views: &'a [View], nodes: &'a [Node]) -> Option<&'a str> {
    if let Some(view) = views.iter().find(|view| view.answer.id.as_deref() == Some(reference)) {
        return Some(&view.node);
    }
    let is_meant = |node: &&Node| {
        let has_id = views.iter().any(|view| view.node == node.name && view.answer.id.is_some());
        node.listing.as_ref().is_some_and(|listing| listing.id == reference)
            || reference.parse().is_ok_and(|address| node.peer_addresses().contains(&address))
            || (node.name == reference && !has_id)
    };
    nodes.iter().find(is_meant).map(|node| node.name.as_str())
}

/// The node with this client address, or else the only node with this IP address.
fn host_of(address: SocketAddr, nodes: &[Node]) -> Option<&str> {
    match nodes.iter().filter(|node| node.addresses.contains(&address.ip())).collect::<Vec<_>>()[..] {
        [only] => Some(&only.name),
        ref several => {
            several.iter().find(|node| node.client_port == Some(address.port())).map(|node| node.name.as_str())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::check::{Check, Evidence, Live, Quorum};
    use crate::cluster::view::PeerReachability;

    /// The members are n1, n2, ... at 10.0.0.1, 10.0.0.2, ... Each reaches only n3.
    fn snapshot(answers: Vec<Answer>) -> Snapshot {
        let node = |number: u8| Node {
            addresses: vec![[10, 0, 0, number].into()],
            ..Node::new(format!("n{number}"), None, Some(Check::Etcd))
        };
        let nodes: Vec<_> = (1..).take(answers.len()).map(node).collect();
        let able = PeerReachability { reaches: vec!["n3".into()], serves: true, ..PeerReachability::default() };
        let view =
            |(node, answer): (&Node, _)| View { node: node.name.clone(), from: None, answer, able: Some(able.clone()) };
        Snapshot::new(nodes.iter().zip(answers).map(view).collect(), &nodes, Duration::ZERO, |_, voter| voter)
    }

    fn following(leader: &str, term: Option<u64>) -> Answer {
        Answer { leader: Some(leader.into()), term, ..Answer::new(Live::Yes, Quorum::Yes) }
    }

    #[test]
    fn the_highest_term_names_the_leader_and_a_disagreement_names_none() {
        let leader = |terms: [_; 2]| {
            let answers = vec![following("10.0.0.1:2380", terms[0]), following("10.0.0.2:6379", terms[1])];
            snapshot(answers).leader().map(str::to_owned)
        };
        assert_eq!(leader([Some(3), Some(2)]).as_deref(), Some("n1"));
        assert_eq!(leader([Some(3), Some(4)]).as_deref(), Some("n2"));
        assert_eq!(leader([None, None]), None);
    }

    #[test]
    fn a_host_name_stands_for_a_node_only_if_the_members_resolve_it_to_that_node_alone() {
        let leader = |resolved: [&[&str]; 2]| {
            let answer = |addresses: &[&str]| Answer {
                leader_addresses: addresses.iter().map(|address| address.parse().unwrap()).collect(),
                ..following("db", Some(1))
            };
            snapshot(resolved.map(answer).into()).leader().map(str::to_owned)
        };
        assert_eq!(leader([&["[fd00::2]:6379", "10.0.0.2:6379"], &[]]).as_deref(), Some("n2"));
        assert_eq!(leader([&["10.0.0.1:6379"], &["10.0.0.2:6379"]]).as_deref(), Some("db"));
    }

    #[test]
    fn a_passive_answer_that_names_a_dead_leader_is_no_quorum() {
        for (evidence, quorum) in [(Evidence::Passive, Some(false)), (Evidence::Active, Some(true))] {
            let seen = snapshot(vec![Answer::down("refused".into()), Answer { evidence, ..following("n1", Some(2)) }]);
            assert_eq!((seen.views[1].quorum(), seen.leader().is_some()), (quorum, evidence == Evidence::Active));
        }
    }

    #[test]
    fn a_replica_on_an_older_timeline_has_no_quorum() {
        let replica = |term| Answer { must_reach_leader: true, term, ..Answer::new(Live::Yes, Quorum::Yes) };
        let seen = snapshot(vec![replica(Some(3)), replica(Some(4)), following("n3", Some(4)), replica(None)]);
        assert_eq!(seen.with_quorum(), ["n2", "n3", "n4"]);
    }

    #[test]
    fn a_member_that_others_list_as_a_non_voter_does_not_count() {
        let voter = Answer { non_voters: vec!["10.0.0.3:2380".into()], ..following("n1", None) };
        let seen = snapshot(vec![voter.clone(), voter, Answer::down("refused".into())]);
        assert!(seen.is_healthy() && !seen.is_voter("n3"));
        assert_eq!(seen.views[0].able(), Some(false));
    }

    #[test]
    fn an_unknown_answer_or_a_cluster_without_voters_gives_no_verdict() {
        let down = Answer::down(String::new());
        let unknown = Answer::unknown(String::new());
        assert_eq!(snapshot(vec![down.clone()]).summary(), "no quorum through any member");
        for answers in [vec![down, unknown.clone()], vec![Answer { voter: Some(false), ..unknown }]] {
            let seen = snapshot(answers);
            assert_eq!((seen.is_healthy(), seen.summary().as_str()), (false, "quorum unknown"));
        }
    }
}
