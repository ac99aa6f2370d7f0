//! Decides whether Patroni's replicas replicate. This module does no I/O.
//!
//! Both kinds of evidence are needed. In an idle cluster, a disconnected replica has the leader's position. And after a
//! link has failed, both ends report a stream until it times out, by default after a minute.

use std::net::IpAddr;

use super::snapshot::Snapshot;
use crate::cluster::check::{Quorum, Replication, Standby};
use crate::cluster::node::Node;
use crate::cluster::view::View;

/// A replica has a quorum only if it streams from another server.
pub(super) fn discard_disconnected_replicas(snapshot: &mut Snapshot, nodes: &[Node]) {
    // Only the check of Patroni reports replication.
    let Some(leader) = snapshot.leader().filter(|leader| replication_of(snapshot, leader).is_some()) else { return };
    let leader = leader.to_owned();

    let replicas: Vec<_> = nodes.iter().filter(|node| node.is_member() && node.name != leader).collect();
    let reports = nodes.iter().filter_map(|node| replication_of(snapshot, &node.name));
    let standbys = reports.flat_map(|replication| &replication.standbys);
    let streams: Vec<_> = standbys.map(|standby| possible_nodes(standby, &replicas)).collect();

    for view in snapshot.views.iter_mut().filter(|view| view.node != leader && view.quorum() == Some(true)) {
        if view.answer.replication.as_ref().is_some_and(|replication| !replication.is_streaming) {
            view.answer.quorum = quorum_by_streams(&view.node, &streams);
        }
    }
}

fn replication_of<'a>(snapshot: &'a Snapshot, node: &str) -> Option<&'a Replication> {
    snapshot.views.iter().filter(|view| view.node == node).find_map(|view| view.answer.replication.as_ref())
}

/// The names of the replicas that a standby may be. Older Patroni releases do not report their own member name.
fn possible_nodes<'a>(standby: &Standby, replicas: &[&'a Node]) -> Vec<&'a str> {
    if let Some(node) = replicas.iter().find(|node| node.name == standby.name) {
        return vec![&node.name];
    }
    let Some(source) = standby.address else { return Vec::new() };
    let at_source = replicas.iter().filter(|node| may_connect_from(node, source.to_canonical()));
    at_source.map(|node| node.name.as_str()).collect()
}

/// Nodes that share a namespace may have no address of their own.
fn may_connect_from(node: &Node, source: IpAddr) -> bool {
    let is_on_loopback = source.is_loopback() && node.addresses.iter().any(IpAddr::is_loopback);
    node.addresses.is_empty() || node.addresses.contains(&source) || is_on_loopback
}

/// `streams` has the possible nodes of each standby. Replicas that share an address need one stream each.
fn quorum_by_streams(replica: &str, streams: &[Vec<&str>]) -> Quorum {
    let own: Vec<_> = streams.iter().filter(|nodes| nodes.contains(&replica)).collect();
    if own.iter().any(|nodes| nodes.len() <= streams.iter().filter(|other| other == nodes).count()) {
        return Quorum::Yes;
    }
    if own.is_empty() && !streams.iter().any(Vec::is_empty) {
        return Quorum::No("the replica does not stream from any member".into());
    }
    Quorum::Unknown("cannot tell whether the replica streams; give each node the name of its Patroni member".into())
}

/// Whether a replica was behind the leader in `earlier`, and has received nothing by the time of its `later` view.
pub(super) fn is_stalled(earlier: &Snapshot, later: &View) -> bool {
    let position = |node| replication_of(earlier, node)?.position;
    let (Some(start), Some(target)) = (position(&later.node), earlier.leader().and_then(position)) else {
        return false;
    };
    let now = later.answer.replication.as_ref().and_then(|replication| replication.position);
    later.quorum() == Some(true) && start < target && now == Some(start)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_needs_a_stream_that_cannot_belong_to_another_client() {
        for (streams, expected) in [
            (vec![vec!["a"]], Some(true)),
            (vec![vec!["a", "b"], vec!["a", "b"]], Some(true)),
            (vec![vec!["a", "b"]], None),
            (vec![vec!["a", "b"], vec!["b"]], None),
            (vec![vec!["b"], vec![]], None),
            (vec![vec!["b"]], Some(false)),
            (vec![], Some(false)),
        ] {
            let quorum = quorum_by_streams("a", &streams);
            let answer = (!matches!(quorum, Quorum::Unknown(_))).then_some(quorum == Quorum::Yes);
            assert_eq!(answer, expected, "{streams:?}");
        }
    }
}
