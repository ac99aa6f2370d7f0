//! Prepares a partition: chooses the sides, and collects the facts for the planner.

use std::sync::Arc;

use anyhow::{Result, bail};

use crate::cluster::{Cluster, Evidence, HEALTH_TIMEOUT, Node, Presence, Question, ResolvedNode, check_health};
use crate::error::Usage;
use crate::fault::{FlapSchedule, Note, Partition, PartitionExtent, PartitionRequest, Sides, Split};
use crate::inject::{FaultContext, NetnsTarget, Sockets, plan_partition, read, unblocked_ports_note};
use crate::linux::netlink::nft::Nft;
use crate::ops::nodes::context_of;
use crate::ops::prepared::{Plans, Prepared};
use crate::ops::remote;
use crate::ops::request::PrepareOptions;
use crate::ops::targets::not_remote;

/// Compiles the partition for each namespace and runs the safety checks. Commits no rules.
pub(in crate::ops) fn prepare_partition(
    cluster: &Arc<Cluster>,
    request: &PartitionRequest,
    flap: Option<FlapSchedule>,
    options: PrepareOptions,
    sockets: &mut Sockets,
) -> Result<Prepared> {
    let mut is_remote = involves_remote_node(cluster, &request.sides);
    if is_remote && flap.is_some() {
        bail!(not_remote("flapping", cluster.nodes()));
    }
    let mut local = Vec::new();
    let mut absent = Vec::new();
    let mut notes = Vec::new();
    let listed = named_groups(cluster, request)?;
    let resolved = cluster.resolve(Node::is_tracked)?;
    let supporting = cluster.supporting_nodes(&resolved);
    let mut candidates = candidates(cluster, &request.sides, &listed.concat(), &supporting, &resolved);
    if !matches!(request.sides, Sides::Split(Split::Ring | Split::Bridge)) {
        notes.extend(cluster.uncut_support_note(&resolved, &supporting, &candidates).map(Note::gap));
    }
    for node in resolved {
        match node.require_running() {
            Ok(()) => local.push(node),
            Err(error) if is_required(&node, &request.sides, &listed.concat(), &candidates) => return Err(error),
            Err(error) => {
                notes.push(Note::gap(format!("excluded from the partition: {error:#}")));
                absent.push(node.node.name);
            }
        }
    }
    let left_out = candidates.extract_if(.., |name| absent.contains(name)).collect();
    for node in local.iter().filter(|node| !listed.concat().contains(&node.node.name)) {
        let is_allowed = request.overrides.allow_host_network && node.is_optional_on_host();
        if let Some(reason) =
            node.lacks_own_network(&local).filter(|_| !is_allowed && candidates.contains(&node.node.name))
        {
            notes.push(Note::gap(format!("excluded from the partition: {reason}")));
            candidates.retain(|name| *name != node.node.name);
        }
    }
    // Replacing one share of a partition removes the others, also from hosts that the new one does not involve.
    let may_replace_remotely = request.overrides.replace && flap.is_none() && cluster.has_remote_nodes();
    is_remote |= may_replace_remotely && local.iter().filter_map(ResolvedNode::target).any(has_share_across_hosts);
    let present =
        cluster.nodes().iter().filter(|node| !absent.contains(&node.name) && (is_remote || node.via().is_none()));
    let names: Vec<_> = present.clone().map(|node| node.name.clone()).collect();
    let partition = choose_sides(cluster, request, &names, listed, candidates)?;
    log::debug!("partition into {}", partition.shown_groups());

    let plans = if is_remote {
        notes.extend(unblocked_ports_note(local.iter().filter_map(ResolvedNode::target))?);
        let request =
            PartitionRequest { lifetime: options.lifetime_on_remote_nodes(request.lifetime), ..request.clone() };
        let involved: Vec<_> = present.cloned().collect();
        Plans::Remote(remote::prepare_partition(&involved, &request, &partition, options.allows_no_hits)?)
    } else {
        local.retain(|node| names.contains(&node.node.name));
        let facts: Vec<_> = local.iter().map(|node| node.facts.clone()).collect();
        let targets: Vec<_> = local.iter().map(ResolvedNode::target).collect();
        // A flap runs on its own thread, and two threads cannot share a netlink socket.
        let sockets = if flap.is_some() { &mut Sockets::default() } else { sockets };
        Plans::Local(plan_partition(request, &partition, &facts, &targets, options.for_plan(flap), sockets)?)
    };
    let context = FaultContext { partition: Some(partition), left_out, notes, ..context_of(cluster) };
    Ok(Prepared { plans, flap, replaces: request.overrides.replace, context })
}

/// Whether a node with a `via` can be on one of the sides.
pub(super) fn involves_remote_node(cluster: &Cluster, sides: &Sides) -> bool {
    let isolated = match sides {
        Sides::Isolate(name) if cluster.role(name).is_some() => cluster.member_names().into_iter().take(1).collect(),
        Sides::Isolate(_) => cluster.expand_groups(&sides.names()),
        Sides::Groups(_) | Sides::Split(_) => Vec::new(),
    };
    candidates(cluster, sides, &isolated, &cluster.supporting_nodes(&[]), &[])
        .iter()
        .chain(&isolated)
        .any(|name| cluster.is_remote_node(name))
}

fn has_share_across_hosts(target: &NetnsTarget) -> bool {
    let faults = Nft::open(&target.ns).and_then(|nft| read(&nft)).unwrap_or_default();
    faults.iter().any(|fault| matches!(fault.partition(), Some(PartitionExtent::Hosts(_) | PartitionExtent::Unknown)))
}

/// The groups or the isolated nodes, with services replaced by their running nodes.
fn named_groups(cluster: &Cluster, request: &PartitionRequest) -> Result<Vec<Vec<String>>> {
    let expand = |names: &[String]| -> Result<Vec<String>> {
        Ok(names.iter().map(|name| cluster.expand_to_running(name)).collect::<Result<Vec<_>>>()?.concat())
    };
    match &request.sides {
        Sides::Groups(groups) => groups.iter().map(|group| expand(group)).collect(),
        Sides::Isolate(_) => Ok(vec![expand(&request.sides.names())?]),
        Sides::Split(_) => Ok(Vec::new()),
    }
}

/// The nodes to divide: those in the groups, else the members with their store and replicas, else all nodes. A service
/// that has all of those is isolated from all nodes.
fn candidates(
    cluster: &Cluster,
    sides: &Sides,
    listed: &[String],
    supporting: &[String],
    resolved: &[ResolvedNode],
) -> Vec<String> {
    let members = cluster.member_names();
    match sides {
        Sides::Groups(groups) => cluster.expand_groups(&groups.concat()),
        _ if members.is_empty() => cluster.names(),
        // These shapes have no side that could keep the store.
        Sides::Split(Split::Ring | Split::Bridge) => members,
        Sides::Split(_) => [&members, supporting].concat(),
        Sides::Isolate(_) => {
            let mut inside = [&members, supporting].concat();
            // Another node in the namespace of an isolated one cannot be on the other side.
            let namespace = |name: &str| resolved.iter().find(|one| one.node.name == name)?.facts.namespace.as_ref();
            let isolated: Vec<_> = listed.iter().filter_map(|name| namespace(name)).collect();
            inside.retain(|name| {
                cluster.node(name).is_ok_and(Node::is_member)
                    || namespace(name).is_none_or(|own| !isolated.contains(&own))
            });
            let named = cluster.expand_groups(&sides.names());
            if inside.iter().all(|name| named.contains(name)) { cluster.names() } else { inside }
        }
    }
}

/// A stopped container may be left out, unless it was named or the size of a side depends on it.
fn is_required(node: &ResolvedNode, sides: &Sides, listed: &[String], candidates: &[String]) -> bool {
    let is_candidate = candidates.contains(&node.node.name);
    let is_stopped = matches!(&node.state, Presence::NotRunning(reason) if reason.exists);
    let decides_size = matches!(sides, Sides::Split(_)) && node.node.is_member();
    listed.contains(&node.node.name) || (is_candidate && (decides_size || !is_stopped))
}

fn choose_sides(
    cluster: &Cluster,
    request: &PartitionRequest,
    names: &[String],
    mut listed: Vec<Vec<String>>,
    mut candidates: Vec<String>,
) -> Result<Partition> {
    let partition = match &request.sides {
        Sides::Groups(_) => Partition::new(names, &listed, request.one_way),
        Sides::Isolate(_) => {
            candidates.retain(|name| !listed[0].contains(name));
            listed.push(candidates);
            Partition::new(names, &listed, request.one_way)
        }
        Sides::Split(how) => {
            let non_voters = non_voters(cluster)?;
            let members = cluster.member_names();
            let has_members = cluster.members().next().is_some();
            let supporting: Vec<_> = candidates.extract_if(.., |name| has_members && !members.contains(name)).collect();
            candidates.retain(|name| !non_voters.contains(name));
            Partition::split(names, &candidates, *how, request.seed, request.one_way).map(|mut partition| {
                partition.join_largest_group(&supporting);
                partition.join_first_group(&non_voters);
                partition
            })
        }
    };
    Ok(partition.map_err(Usage)?)
}

fn non_voters(cluster: &Cluster) -> Result<Vec<String>> {
    let must_query = cluster.members().any(|member| member.voter.is_none() && member.can_answer(Question::Voter));
    let snapshot = if must_query { Some(check_health(Evidence::Passive, cluster, &[], HEALTH_TIMEOUT)?) } else { None };
    let is_voter = |name: &str| snapshot.as_ref().is_none_or(|snapshot| snapshot.is_voter(name));
    let non_voters = cluster.members().filter(|member| !member.voter.unwrap_or_else(|| is_voter(&member.name)));
    Ok(non_voters.map(|member| member.name.clone()).collect())
}
