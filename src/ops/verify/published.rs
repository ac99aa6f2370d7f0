//! Verifies that a share of a partition blocks the published ports of the other side.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::Result;

use super::{FaultVerdict, Look};
use crate::fault::ResolvedPeer;
use crate::fault::symptoms::observation::Probe;
use crate::inject::{ActiveFault, BothHits, NetnsTarget, Surveyed, read};
use crate::ops::probe::probe_addresses;
use crate::ops::request::ProbeRequest;
use crate::probe::source_address;

/// Maximum number of published endpoints probed per share.
const MAX_ENDPOINTS: usize = 32;

/// The published ports that the share blocks in either direction.
pub(super) fn blocked(fault: &ActiveFault) -> impl Iterator<Item = &ResolvedPeer> {
    fault.peers.iter().chain(&fault.connects_to).filter(|peer| peer.is_published())
}

pub(super) fn is_blocked(fault: &ActiveFault, target: SocketAddr) -> bool {
    blocked(fault).any(|peer| peer.names(target.ip(), target.port()))
}

/// The blocked endpoints that the namespace has a route to.
pub(super) fn targets(place: &NetnsTarget, fault: &ActiveFault, report: &mut FaultVerdict) -> Result<Vec<SocketAddr>> {
    let mut all = BTreeSet::new();
    for ResolvedPeer { net, ports, .. } in blocked(fault) {
        let Some(ports) = ports else { continue };
        if source_address(&place.ns, (net.addr(), ports.first).into())?.is_some() {
            all.extend((ports.first..=ports.last).map(|port| (port, net.addr())));
        }
    }
    if all.len() > MAX_ENDPOINTS {
        report.notes.push(format!("probed {MAX_ENDPOINTS} of {} published ports; pass the others as PEER", all.len()));
    }
    Ok(all.into_iter().take(MAX_ENDPOINTS).map(|(port, address)| (address, port).into()).collect())
}

/// Only connects, because the host itself answers ping, and refuses UDP to a port that is published for TCP. Has its own
/// hit count, so that these packets do not count as evidence for the nodes' addresses.
pub(super) fn probe(
    surveyed: &Surveyed,
    fault: &ActiveFault,
    origins: &[(&NetnsTarget, Vec<SocketAddr>)],
    request: &ProbeRequest,
    report: &mut FaultVerdict,
) -> Result<()> {
    if origins.is_empty() {
        return Ok(());
    }
    let hits = || -> Result<BothHits> {
        let current = read(&surveyed.nft)?.into_iter().find(|current| current.name == fault.name);
        Ok(current.as_ref().unwrap_or(fault).hits())
    };
    let before = hits()?;
    let request = ProbeRequest { only: vec![Probe::Connect], ..request.clone() };
    for (from, targets) in origins {
        report.looks.push(Look { from: from.label.clone(), report: probe_addresses(&from.ns, targets, &request)? });
    }
    let after = hits()?;
    if after.packets().total() <= before.packets().total() {
        report.differs.push("no probe of a published port matched the fault's rules".into());
    }
    report.hits_of_look =
        Some(BothHits { to: after.to.since(fault.to), from: after.from.since(fault.from), ..BothHits::default() });
    Ok(())
}
