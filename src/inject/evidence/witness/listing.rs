//! Lists the sockets of a fault's connections, whose ends may be in other namespaces than its rules.

use std::collections::BTreeMap;

use anyhow::Result;

use super::judge::{AtStart, SocketTable};
use crate::inject::evidence::surroundings::Surroundings;
use crate::inject::fault_plan::FaultPlan;
use crate::linux::netlink::conntrack;
use crate::linux::netns::NetNs;
use crate::linux::snapshot::{Snapshot, WantedPeer};

/// The sockets of the target and its linked peers.
pub(super) fn sockets(surroundings: &Surroundings) -> Result<SocketTable> {
    let mut table = SocketTable::of(surroundings.target.tcp_sockets()?);
    for peer in surroundings.linked_peers()? {
        // Any namespace but the target may be disappearing.
        table.add_linked(peer.tcp_sockets().unwrap_or_default());
    }
    Ok(table)
}

/// Adds the other ends of the peers' sockets, and returns the namespaces that it has searched. A test's client is usually in
/// playdead's `own` namespace, which may NAT it. Searching the others takes milliseconds each, which is worth it only if
/// hits are required.
pub(super) fn add_clients<'a>(
    table: &mut SocketTable,
    plan: &FaultPlan,
    target: &Snapshot,
    own: &'a NetNs,
) -> Result<Vec<Snapshot<'a>>> {
    let fault = &plan.fault;
    if plan.facts.translates {
        table.nated.add(&conntrack::in_any_state(&plan.place.ns)?);
    }
    if table.has_nated(fault) {
        table.add_nated_clients(fault, target.tracked()?);
    }

    let mut searched = Vec::new();
    if !table.missing_clients(fault).is_empty() {
        let snapshot = Snapshot::of(own);
        table.nated.add(&conntrack::in_any_state(own)?);
        table.add_other_ends(snapshot.tcp_sockets().unwrap_or_default());
        searched.push(snapshot);
    }

    if fault.needs_exact_hits() {
        let missing = table.missing_clients(fault).into_iter();
        let wanted = missing.map(|(host, ends)| WantedPeer::new(host.into(), ends)).collect();
        for located in target.locate(wanted)? {
            table.add_other_ends(located.snapshot.tcp_sockets().unwrap_or_default());
            searched.push(located.snapshot);
        }
    }
    Ok(searched)
}

pub(super) fn sockets_with_clients(plan: &FaultPlan, surroundings: &Surroundings) -> Result<SocketTable> {
    let mut table = sockets(surroundings)?;
    add_clients(&mut table, plan, &surroundings.target, &NetNs::current()?)?;
    Ok(table)
}

/// Adds the servers' ends of unfinished transfers, and returns the namespaces that it has searched.
pub(super) fn add_transfer_ends(start: &mut AtStart, target: &Snapshot) -> Result<Vec<Snapshot<'static>>> {
    let missing = start.missing_transfer_ends();
    let mut by_host = BTreeMap::<_, Vec<_>>::new();
    for flow in &missing {
        by_host.entry(flow.source.ip()).or_default().push((flow.source, flow.destination));
    }

    let wanted = by_host.into_iter().map(|(host, ends)| WantedPeer::new(host.into(), ends)).collect();
    let mut searched = Vec::new();
    for located in target.locate(wanted)? {
        start.add_transfer_ends(&missing, located.snapshot.tcp_sockets().unwrap_or_default());
        searched.push(located.snapshot);
    }
    Ok(searched)
}
