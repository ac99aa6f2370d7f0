//! Lets remote hosts compile and validate their parts of a fault.

use std::collections::HashSet;
use std::time::Duration;

use anyhow::{Result, bail};

use super::fault::RemoteFault;
use super::host::{Host, on_all};
use super::login;
use super::naming::{free_name, retry_while_taken};
use super::node_fault::{HELD_LEASE, RemotePart};
use crate::cluster::Node;
use crate::error::Usage;
use crate::fault::partition::shares::is_routable;
use crate::fault::{
    Fault, FaultRequest, LeftToOtherTargets, Lifetime, Partition, PartitionRequest, PeerSpec, ResolvedRequest,
};
use crate::inject::{check_remote_lockout, partition_faults};
use crate::session::protocol::{Part, PartRules, PrepareReply, Share};

/// Parts that have passed the safety checks of their hosts and of this one. Dropping the plan changes nothing.
pub(crate) struct RemotePlan {
    parts: Vec<RemotePart>,
    lease: Duration,
    /// Prepares the parts again, if another fault takes their name before the commit.
    prepare: Box<dyn Fn() -> Result<Vec<RemotePart>> + Send + Sync>,
}

impl RemotePlan {
    fn new(lease: Duration, prepare: impl Fn() -> Result<Vec<RemotePart>> + Send + Sync + 'static) -> Result<Self> {
        Ok(Self { parts: retry_while_taken(&prepare)?, lease, prepare: Box::new(prepare) })
    }

    /// The nodes that get rules, with their plans.
    pub(crate) fn plans(&self) -> impl Iterator<Item = (&str, &PrepareReply)> {
        self.parts.iter().filter(|part| part.has_rules()).map(|part| (part.node.name.as_str(), &part.plan))
    }

    pub(crate) fn commit(self, mut is_interrupted: impl FnMut() -> bool) -> Result<RemoteFault> {
        let mut parts = Some(self.parts);
        retry_while_taken(|| {
            RemoteFault::commit(parts.take().map_or_else(&self.prepare, Ok)?, self.lease, &mut is_interrupted)
        })
    }
}

pub(crate) fn prepare_fault(nodes: &[Node], resolved: ResolvedRequest, allows_no_hits: bool) -> Result<RemotePlan> {
    let lease = lease_for(resolved.request.lifetime)?;
    let nodes = nodes.to_vec();
    RemotePlan::new(lease, move || fault_parts(&nodes, &resolved, lease, allows_no_hits))
}

fn fault_parts(
    nodes: &[Node],
    resolved: &ResolvedRequest,
    lease: Duration,
    allows_no_hits: bool,
) -> Result<Vec<RemotePart>> {
    let request = &resolved.request;
    let mut hosts = Host::connect_all(nodes)?;
    let mut namespaces = HashSet::new();
    hosts.retain(|host| namespaces.insert(host.hello.namespace.clone()));
    // A held fault is a lease on its host, which an identical fault would restart.
    let separate = request.separate || request.lifetime == Lifetime::Held;
    let part = |left_to_others| {
        let request = FaultRequest { separate, ..request.clone() };
        let allow_lockout = request.allow_lockout;
        let rules = PartRules::Fault(ResolvedRequest { request, left_to_others, ..resolved.clone() });
        Part { rules: Some(rules), gone: Vec::new(), lease, allow_lockout, allows_no_hits }
    };
    let parts = divide(request, &hosts).into_iter().map(part);
    prepare_all(hosts.into_iter().zip(parts).collect(), request.lifetime)
}

/// Returns what each host leaves to the others: nothing if they may resolve a peer differently.
fn divide(request: &FaultRequest, hosts: &[Host]) -> Vec<LeftToOtherTargets> {
    let peers: Option<Vec<_>> = if request.is_divided_between_targets() {
        request.peers.iter().map(PeerSpec::known_addresses).collect()
    } else {
        None
    };
    let Some(peers) = peers else {
        return vec![LeftToOtherTargets::default(); hosts.len()];
    };
    let addresses = |host: &Host| host.hello.facts.devices.concat().into_iter().filter(is_routable).collect();
    LeftToOtherTargets::divide(request, &peers.concat(), &hosts.iter().map(addresses).collect::<Vec<_>>())
}

pub(crate) fn prepare_partition(
    nodes: &[Node],
    request: &PartitionRequest,
    partition: &Partition,
    allows_no_hits: bool,
) -> Result<RemotePlan> {
    let lease = lease_for(request.lifetime)?;
    let nodes = nodes.to_vec();
    let request = request.clone();
    let partition = partition.clone();
    RemotePlan::new(lease, move || partition_parts(&nodes, &request, &partition, lease, allows_no_hits))
}

fn partition_parts(
    nodes: &[Node],
    request: &PartitionRequest,
    partition: &Partition,
    lease: Duration,
    allows_no_hits: bool,
) -> Result<Vec<RemotePart>> {
    let overrides = request.overrides;
    let cuts = partition.cuts();
    // A sender with declared addresses needs no login, so it may be down.
    let needs_login = |node: &&Node| {
        let is_involved =
            |(from, to): &(&str, &str)| *to == node.name || (*from == node.name && node.addresses.is_empty());
        node.location.is_some() && (overrides.replace || cuts.iter().any(is_involved))
    };
    let mut hosts = Host::connect_all(&nodes.iter().filter(needs_login).cloned().collect::<Vec<_>>())?;
    let found = |node: &Node| hosts.iter().find(|host| host.node == *node).map(|host| host.hello.facts.clone());
    let facts: Vec<_> = nodes.iter().map(|node| node.facts(found(node).unwrap_or_default())).collect();
    let mut faults = partition_faults(request, partition, &facts, &vec![None; nodes.len()])?;
    let separate = request.lifetime == Lifetime::Held && request.name.is_none() && !overrides.replace;
    for (_, share) in faults.iter_mut().filter(|_| separate) {
        share.name = free_name(&share.name, &hosts)?;
    }
    let mut shares = Vec::new();
    for (node, share) in faults {
        shares.extend(hosts.extract_if(.., |host| host.node == nodes[node]).map(|host| (host, share.clone())));
    }

    // If one share of an older partition is replaced, its other shares go too.
    let mut replaced = Vec::new();
    for (host, share) in shares.iter().filter(|_| overrides.replace) {
        let overlapping = host
            .hello
            .partitions
            .iter()
            .filter(|(_, blocked)| share.peers.iter().any(|peer| blocked.contains(&peer.net.addr())));
        replaced.extend(overlapping.map(|(name, _)| name.clone()));
    }
    let allow_lockout = overrides.allow_lockout;
    let mut parts = Vec::new();
    for (host, share) in shares {
        let Fault { name, peers: blocked, macs, proto, partition, .. } = share;
        let mut part = Part { rules: None, gone: replaced.clone(), lease, allow_lockout, allows_no_hits };
        if blocked.is_empty() {
            part.gone.push(name);
        } else {
            let share = Share { name, needs_free_name: separate, blocked, macs, proto, partition, overrides };
            part.rules = Some(PartRules::Share(share));
        }
        if part.rules.is_some() || host.hello.partitions.iter().any(|(name, _)| part.gone.contains(name)) {
            parts.push((host, part));
        }
    }
    prepare_all(parts, request.lifetime)
}

fn lease_for(lifetime: Lifetime) -> Result<Duration> {
    match lifetime {
        Lifetime::Lease(lease) => Ok(lease),
        Lifetime::Held => Ok(HELD_LEASE),
        Lifetime::Open => {
            bail!(Usage("a fault on a remote node needs --for DURATION, --hold or -- COMMAND".into()))
        }
    }
}

fn prepare_all(parts: Vec<(Host, Part)>, lifetime: Lifetime) -> Result<Vec<RemotePart>> {
    let tasks = parts.into_iter().map(|(host, part)| (host.node.name.clone(), move || prepare(host, part, lifetime)));
    let mut parts = on_all(tasks)?;
    if lifetime != Lifetime::Held
        && let Err(error) = login::mark_cut_off(&mut parts)
    {
        log::debug!("cannot list the connections of the logins: {error:#}");
    }
    Ok(parts)
}

fn prepare(host: Host, part: Part, lifetime: Lifetime) -> Result<RemotePart> {
    let guards_caller = part.rules.is_some() && !part.allow_lockout;
    let mut prepared = login::prepare(host, part, lifetime)?;
    prepared.plan.fault.lifetime = lifetime;
    if guards_caller {
        check_remote_lockout(&prepared.facts, &prepared.plan.fault)?;
    }
    Ok(prepared)
}
