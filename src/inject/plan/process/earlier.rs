//! Reads what earlier faults have learned about a process. Such a fault has closed the connections that were the
//! evidence, so repeating or replacing it would otherwise let the process reconnect.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::Result;

use crate::fault::{ResolvedPeer, meet, named};
use crate::inject::read::active::ActiveFault;
use crate::inject::read::survey::complete;
use crate::inject::read::tables::search;
use crate::linux::netlink::nft::Nft;
use crate::nft::index::FaultSummary;

/// The endpoints that are blocked for the user of these local peers.
pub(super) fn endpoints(nft: Option<&Nft>, peers: &[ResolvedPeer]) -> Result<BTreeSet<SocketAddr>> {
    let Some(nft) = nft else { return Ok(BTreeSet::new()) };
    Ok(faults(nft, peers)?.into_iter().flat_map(|fault| fault.endpoints).collect())
}

/// The ports that these remote peers were seen connecting to, as in `Fault::connects_to`.
pub(super) fn connects_to(nft: Option<&Nft>, peers: &[ResolvedPeer]) -> Result<Vec<ResolvedPeer>> {
    let Some(nft) = nft else { return Ok(Vec::new()) };
    let is_detected = |target: &ResolvedPeer| !target.is_named() && peers.iter().any(|peer| peer.net == target.net);
    Ok(faults(nft, peers)?.into_iter().flat_map(|fault| fault.connects_to).filter(is_detected).collect())
}

/// The process faults on any of these peers, including expired ones.
fn faults(nft: &Nft, peers: &[ResolvedPeer]) -> Result<Vec<ActiveFault>> {
    let is_candidate = |fault: &FaultSummary| {
        fault.meta.as_ref().is_some_and(|meta| meta.kind.needs_port()) && fault.may_overlap(peers)
    };
    let mut faults = complete(nft, search(nft, is_candidate)?)?;
    faults.retain(|fault| meet(&named(&fault.peers), peers));
    Ok(faults)
}
