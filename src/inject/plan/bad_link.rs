//! Planning step: finds the traffic that a slow or lossy fault skips.

use anyhow::Result;
use ipnet::IpNet;

use super::routing::peers_on_links;
use crate::fault::{Fault, FaultRequest, LeftToOtherTargets, NetnsFacts, ResolvedPeer, is_single};
use crate::inject::netns::target::routable_addresses;
use crate::linux::snapshot::Snapshot;

/// Sets the facts that tell the fault's rules which packets cross no link.
pub(super) fn read_facts(snapshot: &Snapshot, fault: &Fault, facts: &mut NetnsFacts) -> Result<()> {
    facts.peers_on_links.clear();
    if fault.kind.is_slow_or_lossy() {
        facts.addresses = snapshot.local_prefixes(facts.loopback)?;
        // With a local address, `--with` asks for exactly this traffic.
        let is_local = |with: &IpNet| is_single(with) && facts.addresses.iter().any(|own| own.contains(with));
        if !facts.here.is_empty() && !fault.with.iter().any(is_local) {
            facts.peers_on_links = peers_on_links(snapshot, fault)?;
        }
    }
    Ok(())
}

/// Returns what each target leaves to the others, or `None` if the traffic is not divided.
/// `peers` has the peers as each target has resolved them.
pub(in crate::inject) fn divide(
    request: &FaultRequest,
    targets: Vec<Snapshot>,
    peers: &[&[ResolvedPeer]],
) -> Result<Option<Vec<LeftToOtherTargets>>> {
    let are_alike = request.peers.is_empty() || peers.windows(2).all(|pair| pair[0] == pair[1]);
    if targets.len() < 2 || !request.is_divided_between_targets() || !are_alike {
        return Ok(None);
    }
    let addresses = targets.into_iter().map(|target| routable_addresses(&target)).collect::<Result<Vec<_>>>()?;
    Ok(Some(LeftToOtherTargets::divide(request, peers[0], &addresses)))
}
