//! Finds the roles that a fault or partition names, and the nodes that have them.

use std::collections::BTreeSet;

use anyhow::Result;

use super::targets::TargetSelector;
use crate::cluster::{Aliases, Cluster, Evidence, HEALTH_TIMEOUT, Role, check_health, resolve_peer};
use crate::fault::{FaultRequest, PeerSpec, Sides};
use crate::inject::NetnsSelector;

/// The nodes that have the roles among these peers and selectors now.
pub(super) fn resolve_roles<'a>(
    cluster: &Cluster,
    peers: impl IntoIterator<Item = &'a PeerSpec>,
    selectors: &[TargetSelector],
    seed: u64,
) -> Result<Aliases> {
    let mut roles = peer_roles(cluster, peers, selectors);
    roles.extend(selectors.iter().filter_map(|selector| cluster.role(selector.node()?)));
    nodes_with_roles(cluster, &roles, seed)
}

/// Replaces the roles among peers that are used in the targets of `selectors` by their nodes.
pub(super) fn expand_roles(
    cluster: &Cluster,
    peers: &[PeerSpec],
    selectors: &[TargetSelector],
    seed: u64,
) -> Result<Vec<PeerSpec>> {
    Ok(nodes_with_roles(cluster, &peer_roles(cluster, peers, selectors), seed)?.expand_peers(peers))
}

/// The roles among peers that are used in the targets of `selectors`. A host named `followers` is no role.
pub(crate) fn peer_roles<'a>(
    cluster: &Cluster,
    peers: impl IntoIterator<Item = &'a PeerSpec>,
    selectors: &[TargetSelector],
) -> Vec<Role> {
    let roles: BTreeSet<_> = peers.into_iter().filter_map(|peer| cluster.role(peer.name()?)).collect();
    roles
        .into_iter()
        .filter(|role| *role != Role::Followers || !is_host_name(cluster, role.name(), selectors))
        .collect()
}

/// Whether the name resolves in the first target that is on this host, or else in the current namespace. Any
/// member stands in for a selector that names no node, such as a role.
pub(crate) fn is_host_name(cluster: &Cluster, name: &str, selectors: &[TargetSelector]) -> bool {
    let open = |selector: &TargetSelector| match selector.node() {
        Some(node) if cluster.has_name(node) => cluster.named(node).find_map(|node| cluster.target(&node.name).ok()),
        Some(_) => {
            selector.open(cluster).ok().or_else(|| cluster.members().find_map(|one| cluster.target(&one.name).ok()))
        }
        None => selector.open(cluster).ok(),
    };
    let target = selectors.iter().find_map(open).or_else(|| NetnsSelector::Here.open().ok());
    target.is_some_and(|target| resolve_peer(&target, &PeerSpec::named(name, None), false).is_ok())
}

/// The names among the peers and selectors of a fault that may be roles. Looks up nothing.
pub(crate) fn roles(cluster: &Cluster, request: &FaultRequest, selectors: &[TargetSelector]) -> Vec<Role> {
    let peers = request.peers_and_filters().filter_map(PeerSpec::name);
    peers.chain(selectors.iter().filter_map(TargetSelector::node)).filter_map(|name| cluster.role(name)).collect()
}

/// The roles among the sides of a partition, even if the cluster has no members to have them.
pub(super) fn side_roles(cluster: &Cluster, sides: &Sides) -> Vec<Role> {
    sides.names().iter().filter(|name| !cluster.has_name(name)).filter_map(|name| Role::parse(name)).collect()
}

/// The nodes that have these roles now.
pub(crate) fn nodes_with_roles(cluster: &Cluster, roles: &[Role], seed: u64) -> Result<Aliases> {
    let check = || check_health(Evidence::Active, cluster, &[], HEALTH_TIMEOUT);
    let found = Role::resolve(roles, cluster, seed, Role::ELECTION_TIMEOUT, check)?;
    // The role may be held by a host that playdead cannot ask, such as one with another version.
    found.or_else(|error| cluster.validate(|node| node.is_member() && node.via().is_some()).and(Err(error)))
}
