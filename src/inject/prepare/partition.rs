//! Turns the shares of a partition into faults, and compiles them for namespaces of this host.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use anyhow::{Context, Result, bail};

use super::{forwarded, published};
use crate::error::{Missing, Usage};
use crate::fault::partition::shares::{Blocked, NodeFacts, Process, plan_shares};
use crate::fault::{
    Connections, ControlGroup, Direction, Fault, Feature, Kind, Lifetime, MacAddresses, Member, Name, Overrides,
    Partition, PartitionExtent, PartitionRequest, Proto, ResolvedPeer,
};
use crate::inject::companion::Companions;
use crate::inject::fault_plan::{FaultPlan, Naming, now};
use crate::inject::netns::sockets::Sockets;
use crate::inject::netns::target::NetnsTarget;
use crate::inject::netns::{kernel, processes};
use crate::inject::plan::{self, Namespace, is_empty_share};
use crate::inject::preflight::{Approved, preflight};
use crate::inject::read::nftables::Nftables;
use crate::inject::read::survey::readable;
use crate::linux::netlink::nft::Nft;
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;

/// Reads the identity and the addresses of a namespace.
pub(crate) fn node_facts(name: &str, ns: &NetNs) -> Result<NodeFacts> {
    let mut devices = BTreeMap::<u32, Vec<IpAddr>>::new();
    for address in Snapshot::of(ns).addresses()? {
        devices.entry(address.device).or_default().push(address.ip());
    }
    let (namespace, devices) = (Some(ns.global_id()?), devices.into_values().collect());
    Ok(NodeFacts { name: name.to_owned(), namespace, devices, ..NodeFacts::default() })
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
    let empty = Fault {
        proto: partition.proto(),
        ignores_health_checks: request.ignores_health_checks,
        ..block_inbound(Vec::new(), request.lifetime)
    };
    let mut faults = Vec::new();
    for share in plan_shares(partition, nodes).map_err(Usage)? {
        let fault = match share.blocked {
            Blocked::Addresses { from, to } => Fault { peers: from, connects_to: to, ..empty.clone() },
            Blocked::Processes(processes) => {
                let members = find_cgroups(targets[share.node], processes)?;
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
        (fault.name, fault.partition) = (name.clone(), Some(extent));
    }
    Ok(faults)
}

/// Plans a partition between namespaces of this host and runs the safety checks. Applies nothing.
pub(crate) fn plan_partition(
    request: &PartitionRequest,
    partition: &Partition,
    nodes: &[NodeFacts],
    targets: &[Option<&NetnsTarget>],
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

        let mut plan = share_plan(target, &snapshot, &nft, share)?;
        plan.naming = Naming::of(request.name.as_ref(), request.overrides.replace);
        plan.separate = request.separate;
        warnings.extend(forwarded::note(&plan, &snapshot)?);
        plan.notes.append(&mut warnings);
        companions.attach(&mut plan, &snapshot, &nft, sockets)?;
        plans.push((plan, nft));
    }

    preflight(plans, request.overrides)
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
        with: Vec::new(),
        except: Vec::new(),
        direction: Direction::From,
        proto: Proto::All,
        connections: Connections::All,
        scope: None,
        ignores_health_checks: false,
        lifetime,
        since: now(),
        members: Vec::new(),
        macs: MacAddresses::default(),
        partition: None,
    }
}

fn find_cgroups(target: Option<&NetnsTarget>, processes: Vec<Process>) -> Result<Vec<Member>> {
    let Some(target) = target else {
        let names = processes.iter().map(|process| process.name.as_str()).collect::<Vec<_>>().join(", ");
        bail!(Usage(format!("{names} share a network namespace; run the partition on their host, without via")));
    };
    let snapshot = Snapshot::of(&target.ns);
    if !kernel::offers(&snapshot, Feature::Cgroup) {
        let needed = Feature::Cgroup.requirement();
        bail!(Missing::new(format!("a partition between processes in one network namespace needs {needed}")));
    }
    let mut members: Vec<Member> = Vec::new();
    for Process { name, listens_at, blocked } in processes {
        let (group, pids) = cgroup_of(&snapshot, &name, &listens_at)?;
        if let Some(same) = members.iter().find(|other| other.group == group) {
            bail!(Usage(format!("{} and {name} are the same process; check their ports", same.name)));
        }
        members.push(Member { name, group, pids, serves: listens_at, unheard: blocked });
    }
    Ok(members)
}

/// The cgroup of the process that listens at these addresses. Fails unless the process is alone in it.
fn cgroup_of(snapshot: &Snapshot, name: &str, listens_at: &[SocketAddr]) -> Result<(ControlGroup, Vec<u32>)> {
    let refusal =
        |reason: String| Usage(format!("node {name} shares a network namespace with other nodes, and {reason}"));
    let mut cgroup = None;
    for address in listens_at {
        let target = processes::target(address.ip(), address.port(), name);
        let found = processes::find(snapshot, std::slice::from_ref(&target), &[target.net])?;
        if found.sockets.is_empty() {
            bail!(refusal(format!("no process is listening on {address}; start the node or check its ports")));
        }
        let Some(group) = found.group.filter(|group| cgroup.as_ref().is_none_or(|(known, _)| known == group)) else {
            bail!(refusal(format!("the process at {address} shares its cgroup; start it with `systemd-run --scope`")));
        };
        cgroup = Some((group, found.pids));
    }
    Ok(cgroup.ok_or_else(|| refusal("has no client-port or peer-port to identify its process".into()))?)
}

/// The listening addresses of the blocked processes, labelled for `status`.
fn blocked_ports(members: &[Member]) -> Vec<ResolvedPeer> {
    let mut peers = Vec::new();
    for (index, Member { name, serves, .. }) in (0..).zip(members) {
        let receivers = members.iter().filter(|other| other.unheard.contains(&index));
        let receivers: Vec<_> = receivers.map(|other| other.name.as_str()).collect();
        if !receivers.is_empty() {
            // An nftables comment holds 127 bytes.
            let by = if receivers.len() > 3 { format!("{} others", receivers.len()) } else { receivers.join(",") };
            let label = format!("{name} unheard by {by}");
            peers.extend(serves.iter().map(|address| processes::target(address.ip(), address.port(), &label)));
        }
    }
    peers.sort();
    peers
}
