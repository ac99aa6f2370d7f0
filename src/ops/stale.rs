//! Detects faults whose rules are still there but no longer do their job, usually because a node has restarted.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use crate::cluster::{Cluster, Node, ResolvedNode};
use crate::fault::{PartitionExtent, ResolvedPeer};
use crate::inject::{ActiveFault, Surveyed, everywhere, faults_of, outlines};

const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

/// Describes each peer that is a tracked node and has changed its address.
pub(super) fn moved_peers(cluster: &Cluster, peers: &[ResolvedPeer]) -> Vec<String> {
    let is_of = |peer: &ResolvedPeer, node: &Node| peer.label.as_ref() == Some(&node.name);
    let can_move =
        |node: &Node| node.addresses.is_empty() && node.is_tracked() && peers.iter().any(|peer| is_of(peer, node));
    if !cluster.nodes().iter().any(can_move) {
        return Vec::new();
    }
    let moved = |ResolvedNode { node, facts, .. }: ResolvedNode| {
        let old = peers.iter().find(|peer| is_of(peer, &node) && !facts.has_address(&peer.net.addr()))?.net.addr();
        let new = node.addresses.iter().find(|address| !peers.iter().any(|peer| peer.net.contains(*address)))?;
        Some(format!("node {} moved from {old} to {new}", node.name))
    };
    cluster.resolve(can_move).unwrap_or_default().into_iter().filter_map(moved).collect()
}

/// The faults of all namespaces of this host, without their details. `None` if some cannot be read, or if this process
/// sees only its own namespace, as in a container.
pub(super) fn search_host() -> Option<Vec<Surveyed>> {
    drop(everywhere().ok()?.nth(1)?);
    outlines(everywhere().ok()?, false, Some(Instant::now() + SEARCH_TIMEOUT)).check().ok()
}

/// Checks that a partition within this host still has all of its shares.
pub(super) fn missing_local_shares<'a>(
    fault: &ActiveFault,
    surveyed: &[Surveyed],
    whole_host: impl FnOnce() -> Option<&'a [Surveyed]>,
) -> Option<String> {
    let Some(PartitionExtent::Local(expected)) = fault.partition() else { return None };
    let namespaces = |surveyed: &[Surveyed]| -> HashSet<_> {
        let shares =
            faults_of(surveyed).filter(|(_, other)| other.name == fault.name && other.since() == fault.since());
        shares.filter_map(|(namespace, _)| namespace.place.ns.id().ok()).collect()
    };
    let mut found = namespaces(surveyed);
    if found.len() < expected {
        found.extend(namespaces(whole_host()?));
    }
    missing_shares(found.len(), expected)
}

pub(super) fn missing_shares(found: usize, expected: usize) -> Option<String> {
    (found < expected).then(|| {
        format!("only {found} of its {expected} namespaces still have rules (a node restarted, stopped or was healed)")
    })
}
