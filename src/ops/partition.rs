//! Prepares a partition: chooses the sides, and collects the facts for the planner.

use anyhow::{Context, Result, bail};

use super::prepared::{Plans, Prepared};
use super::remote;
use super::targets::not_remote;
use crate::cluster::{Cluster, HEALTH_TIMEOUT, Node, Question, ResolvedNode, Role, State, check_health};
use crate::error::Usage;
use crate::fault::{FlapSchedule, Partition, PartitionRequest, Sides};
use crate::inject::{Sockets, plan_partition};

/// Compiles the partition for each namespace and runs the safety checks. Changes nothing.
pub(crate) fn prepare_partition(
    cluster: &Cluster,
    request: &PartitionRequest,
    flap: Option<FlapSchedule>,
    sockets: &mut Sockets,
) -> Result<Prepared> {
    if cluster.has_remote_nodes() && flap.is_some() {
        bail!(not_remote("flapping", cluster.nodes()));
    }
    let (mut local, mut absent, mut notes) = (Vec::new(), Vec::new(), Vec::new());
    let mut candidates = candidates(cluster, &request.sides);
    for node in cluster.resolve(Node::is_tracked)? {
        match node.require_running() {
            Ok(()) => local.push(node),
            Err(error) if is_required(&node, &request.sides, &candidates) => return Err(error),
            Err(error) => {
                notes.push(format!("excluded from the partition: {error:#}"));
                absent.push(node.node.name);
            }
        }
    }
    let left_out = candidates.extract_if(.., |name| absent.contains(name)).collect();
    let mut names = cluster.names();
    names.retain(|name| !absent.contains(name));
    let partition = choose_sides(cluster, request, &names, candidates)?;
    log::debug!("partition into {}", partition.shown_groups());

    let plans = if cluster.has_remote_nodes() {
        let present: Vec<_> = cluster.nodes().iter().filter(|node| names.contains(&node.name)).cloned().collect();
        Plans::Remote(remote::prepare_partition(&present, request, &partition)?)
    } else {
        let facts: Vec<_> = local.iter().map(|node| node.facts.clone()).collect();
        let targets: Vec<_> = local.iter().map(ResolvedNode::target).collect();
        Plans::Local(plan_partition(request, &partition, &facts, &targets, sockets)?)
    };
    Ok(Prepared { plans, flap, partition: Some(partition), left_out, notes })
}

/// The nodes to divide: those in the groups, else the members, else all nodes.
fn candidates(cluster: &Cluster, sides: &Sides) -> Vec<String> {
    match sides {
        Sides::Groups(groups) => groups.concat(),
        _ if cluster.members().next().is_some() => cluster.member_names(),
        _ => cluster.names(),
    }
}

/// A stopped container may be left out, unless it was named or the size of a side depends on it.
fn is_required(node: &ResolvedNode, sides: &Sides, candidates: &[String]) -> bool {
    let is_candidate = candidates.contains(&node.node.name);
    let is_stopped = matches!(&node.state, State::NotRunning(reason) if reason.exists);
    match sides {
        Sides::Groups(_) => is_candidate,
        Sides::Isolate(name) => *name == node.node.name || (is_candidate && !is_stopped),
        Sides::Split(_) => is_candidate && (node.node.is_member() || !is_stopped),
    }
}

fn choose_sides(
    cluster: &Cluster,
    request: &PartitionRequest,
    names: &[String],
    mut candidates: Vec<String>,
) -> Result<Partition> {
    let partition = match &request.sides {
        Sides::Groups(groups) => Partition::new(names, groups, request.one_way),
        Sides::Isolate(name) => {
            let choices = match Role::parse(name) {
                Some(role) => role.find(cluster, || check_health(cluster, &[], HEALTH_TIMEOUT))?,
                None => vec![name.clone()],
            };
            let isolated = fastrand::Rng::with_seed(request.seed).choice(choices).context("no node has that role")?;
            Partition::isolate(names, &candidates, &isolated, request.one_way)
        }
        Sides::Split(how) => {
            let non_voters = non_voters(cluster)?;
            candidates.retain(|name| !non_voters.contains(name));
            Partition::split(names, &candidates, *how, request.seed, request.one_way).map(|mut partition| {
                partition.join_first_group(&non_voters);
                partition
            })
        }
    };
    Ok(partition.map_err(Usage)?)
}

fn non_voters(cluster: &Cluster) -> Result<Vec<String>> {
    let must_query = cluster.members().any(|member| member.voter.is_none() && member.can_answer(Question::Voter));
    let snapshot = must_query.then(|| check_health(cluster, &[], HEALTH_TIMEOUT)).transpose()?;
    let is_voter = |name: &str| snapshot.as_ref().is_none_or(|snapshot| snapshot.is_voter(name));
    let non_voters = cluster.members().filter(|member| !member.voter.unwrap_or_else(|| is_voter(&member.name)));
    Ok(non_voters.map(|member| member.name.clone()).collect())
}
