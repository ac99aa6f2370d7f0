//! Lists the connections that a bridge or router passes on. It has no sockets for them, and conntrack may not see them.

use std::collections::BTreeSet;

use anyhow::Result;

use crate::fault::{Fault, NetnsFacts, is_single};
use crate::inject::fault_plan::FaultPlan;
use crate::linux::net::veth::{Hops, Links};
use crate::linux::netlink::sockets::Socket;
use crate::linux::netns::NetNs;
use crate::linux::snapshot::{Snapshot, WantedPeer};

/// Where to look for the forwarded connections of a fault.
pub(super) struct Forwarded<'a> {
    snapshot: &'a Snapshot<'a>,
    links: Option<Links<'a>>,
    /// The linked namespaces that have a peer's address.
    of_peers: Vec<NetNs>,
    /// Whether those namespaces or conntrack know all connections.
    pub(super) is_complete: bool,
}

impl<'a> Forwarded<'a> {
    /// `None` if the fault affects no forwarded traffic.
    pub(super) fn find(plan: &FaultPlan, snapshot: &'a Snapshot<'a>) -> Result<Option<Self>> {
        let FaultPlan { fault, facts, program, .. } = plan;
        if !facts.passes_traffic() || program.is_some() {
            return Ok(None);
        }
        let links = Links::find(snapshot, facts.forwards)?;

        let mut of_peers = Vec::new();
        let mut missing: BTreeSet<_> = fault.peers.iter().map(|peer| peer.net).collect();
        if let Some(links) = &links {
            for located in snapshot.locate(missing.iter().copied().map(WantedPeer::by_address).collect())? {
                if !links.devices_to(&located.snapshot)?.is_empty() {
                    of_peers.push(located.snapshot.ns()?.try_clone()?);
                    missing.retain(|net| !is_single(net) || !located.peers.contains(net));
                }
            }
        }

        let is_complete = missing.is_empty() || is_tracked(snapshot, facts)?;
        Ok(Some(Self { snapshot, links, of_peers, is_complete }))
    }

    /// The sockets of the fault's connections right now. Adds the hops to their ends.
    pub(super) fn connections(&self, fault: &Fault, hops: &mut Hops) -> Result<Vec<Socket>> {
        let Some(links) = &self.links else { return Ok(Vec::new()) };
        let is_affected = |connection: &Socket| fault.is_about(connection.local, connection.remote);

        let mut connections = Vec::new();
        for ns in &self.of_peers {
            connections.extend(links.passing(&Snapshot::of(ns), is_affected, hops).unwrap_or_default());
        }
        // Querying the clients' namespaces takes milliseconds each, so it is the last resort.
        if !self.is_complete {
            for client in self.snapshot.linked()? {
                connections.extend(links.passing(&client, is_affected, hops).unwrap_or_default());
            }
        }
        Ok(connections)
    }
}

/// Whether conntrack tracks forwarded connections.
fn is_tracked(snapshot: &Snapshot, facts: &NetnsFacts) -> Result<bool> {
    // Bridged packets are tracked only if they also pass the IP hooks.
    let is_bridge = facts.ports.len() > 1;
    if is_bridge && snapshot.sysctl("bridge/bridge-nf-call-iptables")?.as_deref() != Some("1") {
        return Ok(false);
    }
    Ok(!snapshot.tracked()?.is_empty())
}
