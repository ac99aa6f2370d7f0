//! Reads what earlier faults have learned about a process. Such a fault has closed the connections that were the
//! evidence, so repeating or replacing it would otherwise let the process reconnect.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::Result;

use crate::fault::ResolvedPeer;
use crate::inject::read::nftables::Nftables;

/// The endpoints that are blocked for the user of these local peers.
pub(super) fn endpoints(nftables: Nftables, peers: &[ResolvedPeer]) -> Result<BTreeSet<SocketAddr>> {
    Ok(nftables.process_faults_on(peers)?.into_iter().flat_map(|fault| fault.endpoints).collect())
}

/// The ports that these remote peers were seen connecting to, as in `Fault::connects_to`.
pub(super) fn connects_to(nftables: Nftables, peers: &[ResolvedPeer]) -> Result<Vec<ResolvedPeer>> {
    let is_detected = |target: &ResolvedPeer| !target.is_named() && peers.iter().any(|peer| peer.net == target.net);
    let targets = nftables.process_faults_on(peers)?.into_iter().flat_map(|fault| fault.connects_to);
    Ok(targets.filter(is_detected).collect())
}
