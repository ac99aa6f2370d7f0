//! Detects peers that have an address which the rules do not match.

use std::net::IpAddr;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::Finding;
use super::view::{FaultView, LocatedNode};
use crate::fault::ResolvedPeer;
use crate::inject::evidence::verdict::Cause;
use crate::inject::fault_plan::FaultPlan;
use crate::inject::prepare::partition::node_facts;
use crate::linux::net::resolve;
use crate::linux::netns::NetNs;
use crate::linux::thread::{at_once, start};

/// Another fault may block the name server. A client cannot learn a new address then either.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Peers that are nodes of the cluster.
pub(super) fn nodes(view: &FaultView) -> Vec<Finding> {
    let Some(nodes) = view.nodes else { return Vec::new() };
    let mut findings = Vec::new();
    for peers in view.peer_lists() {
        findings.extend(nodes.locate(peers).iter().filter_map(|node| find_node_move(node, peers)));
    }
    findings
}

fn find_node_move(node: &LocatedNode, peers: &[ResolvedPeer]) -> Option<Finding> {
    let addresses = match &node.addresses {
        Ok(addresses) => addresses,
        Err(error) => return Some(Finding::unverified(&format!("node {} has moved", node.name), error)),
    };

    let own_peers = peers.iter().filter(|peer| peer.label.as_ref() == Some(&node.name));
    let old = own_peers.map(|peer| peer.net.addr()).find(|address| !node.facts.has_address(address))?;
    let new = addresses.iter().find(|address| !peers.iter().any(|peer| peer.net.contains(*address)))?;
    Some(Finding::escape(Cause::Moved, format!("node {} moved from {old} to {new}", node.name)))
}

/// The namespaces of a partition without a cluster.
pub(super) fn members(view: &FaultView) -> Vec<Finding> {
    let mut findings = Vec::new();
    for member in view.members {
        if let Ok(current) = node_facts(&member.facts.name, &member.target.ns)
            && let Some(text) = member.facts.find_move(&current)
        {
            findings.push(Finding::escape(Cause::Moved, text));
        }
    }
    findings
}

/// Peers that are host names. The namespaces are queried concurrently, because each may have to time out.
pub(super) fn host_names(view: &FaultView) -> Vec<Finding> {
    let plans = view.plans().filter(|plan| !plan.host_names.is_empty());
    let lookups = plans.map(|plan| move || Ok(host_names_in(plan))).collect();
    at_once(lookups).into_iter().flat_map(Result::unwrap_or_default).collect()
}

fn host_names_in(plan: &FaultPlan) -> Vec<Finding> {
    let deadline = Instant::now() + LOOKUP_TIMEOUT;
    plan.host_names.iter().filter_map(|old| find_host_move(plan, old, deadline)).collect()
}

/// `old` has the addresses of one host name at the injection.
fn find_host_move(plan: &FaultPlan, old: &[ResolvedPeer], deadline: Instant) -> Option<Finding> {
    let first = old.first()?;
    let name = first.label.as_ref()?;
    for address in look_up_until(&plan.place.ns, name, deadline).ok()? {
        let current = ResolvedPeer { net: address.to_canonical().into(), ports: first.ports, label: None };
        if !old.iter().chain(&plan.fault.peers).any(|peer| peer.covers(&current)) {
            return Some(Finding::escape(Cause::Moved, format!("{name} moved from {} to {address}", first.net.addr())));
        }
    }
    None
}

fn look_up_until(ns: &NetNs, name: &str, deadline: Instant) -> Result<Vec<IpAddr>> {
    ensure!(Instant::now() < deadline, "timed out");
    let ns = ns.try_clone()?;
    let name = name.to_owned();
    let (sender, receiver) = channel();
    start(move || drop(sender.send(resolve::addresses(&ns, &name))))?;
    receiver.recv_timeout(deadline.saturating_duration_since(Instant::now()))?
}
