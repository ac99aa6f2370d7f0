//! Finds the traffic that a slow or lossy fault skips.

use anyhow::Result;

use super::routing::peers_on_links;
use super::target::{NetnsTarget, routable_addresses};
use crate::fault::{Elsewhere, Fault, FaultRequest, NetnsFacts, ResolvedPeer};
use crate::inject::read::facts;
use crate::linux::netns::NetNs;

/// Sets the facts that tell the fault's rules which packets cross no link.
pub(in crate::inject) fn read_facts(ns: &NetNs, fault: &Fault, facts: &mut NetnsFacts) -> Result<()> {
    facts.peers_on_links.clear();
    if fault.kind.is_bad_link() {
        facts.addresses = facts::local_addresses(ns, facts.loopback)?;
        facts.peers_on_links = if facts.here.is_empty() { Vec::new() } else { peers_on_links(ns, fault)? };
    }
    Ok(())
}

/// Returns what each target leaves to the others. `peers` has the peers as each target has resolved them.
pub(in crate::inject) fn divide(
    request: &FaultRequest,
    targets: &[NetnsTarget],
    peers: &[&[ResolvedPeer]],
) -> Result<Vec<Elsewhere>> {
    let are_alike = request.peers.is_empty() || peers.windows(2).all(|pair| pair[0] == pair[1]);
    if targets.len() < 2 || !request.is_divided_between_targets() || !are_alike {
        return Ok(vec![request.elsewhere.clone(); targets.len()]);
    }
    let addresses = targets.iter().map(|target| routable_addresses(&target.ns)).collect::<Result<Vec<_>>>()?;
    Ok(Elsewhere::divide(request, peers[0], &addresses))
}
