//! Explains a missing quorum that Kubernetes will never repair.

use super::snapshot::Snapshot;
use crate::cluster::resolve::Cluster;

/// Describes the readiness deadlock of a StatefulSet, if there is one.
pub(crate) fn stateful_set_deadlock(cluster: &Cluster, snapshot: &Snapshot) -> Option<String> {
    if !snapshot.with_quorum().is_empty() {
        return None;
    }
    let voters: Vec<_> = cluster.members().map(|node| &*node.name).filter(|name| snapshot.is_voter(name)).collect();
    cluster.members().find_map(|member| {
        if !snapshot.view(&member.name, None)?.is_live_without_quorum() {
            return None;
        }
        let deadlock = member.pod.as_ref()?.blocks_stateful_set(&voters);
        deadlock.inspect_err(|error| log::debug!("cannot check for a deadlock: {error:#}")).ok()?
    })
}
