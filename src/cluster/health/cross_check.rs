//! Corrects the answer of one member by the answers of the others. This module does no I/O.

use super::identity::same_id_reason;
use crate::cluster::check::{Answer, Check, Evidence, Live, Quorum};
use crate::cluster::node::Node;
use crate::cluster::view::View;

/// A proxy on the port of a dead member answers with the id of another member.
pub(super) fn discard_forwarded_answers(views: &mut [View], nodes: &[Node]) {
    let reported = views.to_vec();
    let has_server = |name: &str| nodes.iter().any(|node| node.name == name && node.port_evidence.has_server);
    for view in views.iter_mut().filter(|view| view.answer.id.is_some() && !has_server(&view.node)) {
        if let Some(other) = reported.iter().find(|other| other.node != view.node && other.answer.id == view.answer.id)
        {
            // Without its cluster id, a member of another cluster would look like a removed one.
            let cluster_id = view.answer.cluster_id.take();
            let unknown = Answer::unknown(same_id_reason(&other.node));
            view.answer = Answer { evidence: view.answer.evidence, cluster_id, ..unknown };
        }
    }
}

/// A passive Raft member names its old leader until an election starts. `views` refer to leaders by node name.
pub(super) fn discard_dead_leaders(views: &mut [View], nodes: &[Node]) {
    let is_down = |view: &&View| view.from.is_none() && matches!(view.answer.live, Live::No(_));
    let down: Vec<_> = views.iter().filter(is_down).map(|view| view.node.clone()).collect();
    let is_raft = |name: &str| {
        nodes.iter().any(|node| node.name == name && matches!(node.check, Some(Check::Etcd | Check::Consul)))
    };
    for view in views.iter_mut().filter(|view| view.answer.evidence == Evidence::Passive && is_raft(&view.node)) {
        if let Some(leader) = view.answer.leader.take_if(|leader| down.contains(leader)) {
            view.answer.quorum = Quorum::No(format!("its leader {leader} is down"));
        }
    }
}

/// A replica that reports a quorum from its cache must also reach and follow the leader. `leading` is the view that
/// names the leader, and `reported` has the views with all peers, whether or not they vote.
pub(super) fn discard_cached_quorums(views: &mut [View], leading: Option<&View>, reported: &[View]) {
    let (leader, term) = leading.map_or((None, None), |view| (view.answer.leader.as_ref(), view.answer.term));
    for view in views.iter_mut().filter(|view| view.answer.must_reach_leader && view.quorum() == Some(true)) {
        let able = reported.iter().filter(|own| own.node == view.node).find_map(|own| own.able.as_ref());
        view.answer.quorum = match (leader, able, view.answer.term.zip(term)) {
            (Some(leader), ..) if *leader == view.node => continue,
            (Some(leader), Some(able), _) if !able.reaches.contains(leader) => {
                Quorum::No(format!("the member cannot reach leader {leader}"))
            }
            // A former primary that has diverged keeps running, but never receives another write.
            (Some(leader), _, Some((own, newest))) if own < newest => {
                Quorum::No(format!("the replica is on timeline {own}, but leader {leader} is on {newest}"))
            }
            (Some(_), Some(_), _) => continue,
            (Some(_), None, _) => Quorum::Unknown("a replica must be checked from its own namespace".into()),
            (None, ..) => Quorum::Unknown("no node reports that it is the leader".into()),
        };
    }
}
