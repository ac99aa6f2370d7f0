//! Turns the shares of a partition into faults, and compiles them for namespaces of this host.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use anyhow::{Context, Result};

use super::fault::PlanOptions;
use super::members::{self, blocked_ports};
use super::{forwarded, published};
use crate::error::Usage;
use crate::fault::partition::shares::{Blocked, NodeFacts, is_routable, plan_shares};
use crate::fault::{
    Connections, Direction, Fault, HitCheck, Kind, Lifetime, MacAddresses, Name, Overrides, Partition, PartitionExtent,
    PartitionRequest, Proto, ResolvedPeer,
};
use crate::inject::companion::Companions;
use crate::inject::fault_plan::{FaultPlan, Naming, now};
use crate::inject::netns::sockets::Sockets;
use crate::inject::netns::target::NetnsTarget;
use crate::inject::plan::{self, Namespace, is_empty_share};
use crate::inject::preflight::{Approved, preflight};
use crate::inject::read::nftables::Nftables;
use crate::inject::read::survey::readable;
use crate::linux::netlink::nft::Nft;
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;

/// Reads the identity and the addresses of a namespace.
pub(crate) fn node_facts(name: &str, ns: &NetNs) -> Result<NodeFacts> {
    let snapshot = Snapshot::of(ns);
    let mut devices = BTreeMap::<u32, Vec<IpAddr>>::new();
    for address in snapshot.addresses()? {
        devices.entry(address.device).or_default().push(address.ip());
    }

    let mut macs = BTreeMap::new();
    for device in snapshot.interfaces()? {
        let Some(mac) = device.mac else { continue };
        let addresses = devices.get(&device.index).into_iter().flatten().filter(|address| is_routable(address));
        macs.extend(addresses.map(|address| (*address, mac)));
    }

    let namespace = Some(ns.global_id()?);
    Ok(NodeFacts {
        name: name.to_owned(),
        namespace,
        devices: devices.into_values().collect(),
        macs,
        ..NodeFacts::default()
    })
}

/// Returns the fault for each namespace, with the index of a node in it. `targets` has the namespace of each node that
/// is on this host.
pub(crate) fn partition_faults(
    request: &PartitionRequest,
    partition: &Partition,
    nodes: &[NodeFacts],
    targets: &[Option<&NetnsTarget>],
) -> Result<Vec<(usize, Fault)>> {
    request.lifetime.check().map_err(Usage)?;
    let empty = Fault { proto: partition.proto(), ..block_inbound(Vec::new(), request.lifetime) };
    let mut faults = Vec::new();
    for share in plan_shares(partition, nodes).map_err(Usage)? {
        let fault = match share.blocked {
            Blocked::Addresses { from, to, macs } => Fault { peers: from, connects_to: to, macs, ..empty.clone() },
            Blocked::Processes(processes) => {
                let members = members::find(targets[share.node], processes)?;
                Fault { peers: blocked_ports(&members), members, ..empty.clone() }
            }
        };
        faults.push((share.node, fault));
    }
    let digest = faults.iter().fold(0u32, |digest, (_, fault)| digest.rotate_left(5) ^ fault.digest());
    let name = request.name.clone().unwrap_or_else(|| Name::of_partition(&partition.shown_groups(), digest));
    let shares = faults.iter().filter(|(_, fault)| !is_empty_share(fault)).count();
    let is_local = faults.iter().all(|(node, _)| targets[*node].is_some());
    let extent = if is_local { PartitionExtent::Local(shares) } else { PartitionExtent::Hosts(shares) };
    for (_, fault) in &mut faults {
        fault.name = name.clone();
        fault.partition = Some(extent);
    }
    Ok(faults)
}

/// Plans a partition between namespaces of this host and runs the safety checks. Commits no rules.
pub(crate) fn plan_partition(
    request: &PartitionRequest,
    partition: &Partition,
    nodes: &[NodeFacts],
    targets: &[Option<&NetnsTarget>],
    options: PlanOptions,
    sockets: &mut Sockets,
) -> Result<Approved> {
    let mut nodes = nodes.to_vec();
    let mut warnings = published::read_ports(&mut nodes, targets)?;

    let mut plans = Vec::new();
    let mut companions = Companions::default();
    for (node, share) in partition_faults(request, partition, &nodes, targets)? {
        let target = targets[node].with_context(|| format!("node {} is not on this host", nodes[node].name))?;
        let snapshot = Snapshot::of(&target.ns);
        let nft = sockets.open(target)?;

        let share = Fault { hit_check: options.hit_check, allows_no_hits: options.allows_no_hits, ..share };
        let mut plan = share_plan(target, &snapshot, &nft, share)?;
        plan.naming = Naming::of(request.name.as_ref(), request.overrides.replace);
        plan.separate = request.separate;
        warnings.extend(forwarded::note(&plan, &snapshot)?);
        plan.notes.append(&mut warnings);
        companions.attach(&mut plan, &snapshot, &nft, sockets)?;
        plans.push((plan, nft));
    }

    let mut approved = preflight(plans, request.overrides)?;
    for plan in approved.plans_mut() {
        members::separate(plan, options.dry_run)?;
    }
    Ok(approved)
}

/// Compiles one share that another host has planned, and runs the safety checks.
pub(crate) fn plan_share(
    target: &NetnsTarget,
    share: Fault,
    overrides: Overrides,
    sockets: &mut Sockets,
) -> Result<Approved> {
    let snapshot = Snapshot::of(&target.ns);
    let nft = sockets.open(target)?;
    let mut plan = share_plan(target, &snapshot, &nft, share)?;
    Companions::default().attach(&mut plan, &snapshot, &nft, sockets)?;
    preflight(vec![(plan, nft)], overrides)
}

fn share_plan(target: &NetnsTarget, snapshot: &Snapshot, nft: &Nft, share: Fault) -> Result<FaultPlan> {
    let namespace = Namespace { label: &target.label, snapshot, nftables: Nftables(readable(nft)) };
    Ok(FaultPlan::new(target.try_clone()?, plan::plan_share(share, namespace)?))
}

/// A fault that drops all packets from `peers`. Its name is a placeholder.
pub(crate) fn block_inbound(mut peers: Vec<ResolvedPeer>, lifetime: Lifetime) -> Fault {
    peers.sort();
    Fault {
        name: Name::of_partition("", 0),
        kind: Kind::DeadHost,
        peers,
        connects_to: Vec::new(),
        opened_connections: BTreeSet::new(),
        with: Vec::new(),
        except: Vec::new(),
        direction: Direction::From,
        proto: Proto::All,
        connections: Connections::All,
        scope: None,
        hit_check: HitCheck::default(),
        allows_no_hits: false,
        lifetime,
        since: now(),
        members: Vec::new(),
        macs: MacAddresses::default(),
        partition: None,
    }
}
