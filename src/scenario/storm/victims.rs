//! Chooses the nodes that a storm affects, and its default kinds of faults.

use anyhow::{Result, bail};

use super::lab_route::LabVictims;
use super::{Storm, StormKind};
use crate::cleanup::data_loss::find_volatile;
use crate::cluster::{Cluster, Node, Question, ResolvedNode};
use crate::error::Usage;
use crate::fault::Overrides;
use crate::inject::ports_served_at;
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;
use crate::scenario::file::Scenario;

pub(in crate::scenario) struct Victims {
    pub(in crate::scenario) nodes: Vec<Node>,
    /// The store and replicas of the members, which a partition also divides.
    pub(in crate::scenario) supporting: Vec<String>,
    /// The kinds to use without `--kinds`.
    pub(in crate::scenario) default_kinds: Vec<StormKind>,
    /// What the storm leaves out or cannot verify.
    pub(in crate::scenario) notes: Vec<String>,
    /// The lab nodes that COMMAND must be able to reach.
    pub(in crate::scenario) required_route: Option<LabVictims>,
}

impl Victims {
    /// The members, or else the running services of a project that has none.
    pub(in crate::scenario) fn choose(
        cluster: &Cluster,
        storm: &Storm,
        settings: &Scenario,
        overrides: Overrides,
        can_kill: impl Fn(&Node) -> bool,
    ) -> Result<Self> {
        let mut chosen = cluster.members().cloned().collect();
        let mut notes = Vec::new();
        let mut has_network = true;
        let supporting = cluster.separable_supporting_nodes()?;
        if cluster.nodes().iter().all(Node::is_optional) {
            (chosen, has_network) = services(cluster, storm, overrides, &mut notes)?;
            notes.push(
                "no service has a health check, so the storm verifies only that they are running afterwards; add one \
                 with --check, e.g. --check db=tcp:5432"
                    .into(),
            );
        } else {
            cluster.require_members()?;
            let is_left_out = |node: &&Node| node.is_optional() && !supporting.contains(&node.name);
            let others: Vec<_> = cluster.nodes().iter().filter(is_left_out).map(|node| &*node.name).collect();
            if !others.is_empty() {
                notes.push(format!(
                    "left out of the storm: {} (no health check); add one with --check",
                    others.join(", ")
                ));
            }
        }

        if settings.strict && storm.command.is_none() {
            require_quorum_checks(&chosen)?;
        }

        let mut required_route = None;
        if storm.command.is_some()
            && let Some(in_lab) = LabVictims::of(&chosen)?
        {
            if storm.node.is_none() && !in_lab.is_reachable_from(&NetNs::current()?)? {
                notes.push(in_lab.no_route_note());
            }
            required_route = settings.requires_hits(None).then_some(in_lab);
        }

        let in_project = |node: &Node| node.group.is_some() && node.container().is_some();
        // The containers of a nodes file are killed only on request.
        let has_commands = |node: &Node| node.commands.kill.is_some() && node.commands.start.is_some();
        let kills_by_default =
            |node: &Node| can_kill(node) && (node.container().is_none() || in_project(node) || has_commands(node));
        let mut kills = chosen.iter().all(kills_by_default);
        if kills
            && storm.kinds.is_empty()
            && let Some(volatile) = find_volatile(&chosen)?
        {
            let note =
                format!("left out of the storm: kill, because {volatile}; to kill it anyway, name kill in --kinds");
            if !has_network && !chosen.iter().all(in_project) {
                bail!(Usage(format!("the storm has no kind of fault left; {note}")));
            }
            notes.push(note);
            kills = false;
        }
        let kinds = [
            (StormKind::DeadHost, has_network),
            (StormKind::Partition, has_network && chosen.len() > 1),
            (StormKind::Kill, kills),
            (StormKind::Pause, chosen.iter().all(in_project)),
        ];
        let default_kinds = kinds.into_iter().filter(|(_, is_possible)| *is_possible).map(|(kind, _)| kind).collect();
        Ok(Self { nodes: chosen, supporting, default_kinds, notes, required_route })
    }
}

/// Without a COMMAND, only the health checks can show that the cluster works again.
fn require_quorum_checks(victims: &[Node]) -> Result<()> {
    for node in victims {
        if node.voter != Some(false) && !node.can_answer(Question::Quorum) {
            bail!(Usage(format!(
                "a strict storm cannot tell whether node {} recovers; add a check that knows its quorum, or a COMMAND \
                 that uses it",
                node.name
            )));
        }
    }
    Ok(())
}

/// The services that the storm can affect, and whether they have their own networks.
fn services(
    cluster: &Cluster,
    storm: &Storm,
    overrides: Overrides,
    notes: &mut Vec<String>,
) -> Result<(Vec<Node>, bool)> {
    let all = cluster.resolve(|_| true)?;
    let is_client = |one: &ResolvedNode| storm.node.as_ref() == Some(&one.node.name);
    let is_cuttable = |one: &ResolvedNode| one.require_running().is_ok() && one.lacks_own_network(&all).is_none();
    let needs_network = if storm.kinds.is_empty() {
        overrides.allow_host_network || all.iter().any(|one| is_cuttable(one) && !is_client(one))
    } else {
        storm.kinds.iter().any(|kind| !matches!(kind, StormKind::Kill | StormKind::Pause))
    };
    let needs_port = storm
        .kinds
        .iter()
        .any(|kind| matches!(kind, StormKind::DeadProcess | StormKind::HungProcess | StormKind::Hush));
    let mut chosen = Vec::new();
    for one in all.iter().filter(|one| !is_client(one)) {
        let is_allowed = overrides.allow_host_network && one.is_optional_on_host();
        let port = match one.target().filter(|_| needs_port) {
            Some(target) => ports_served_at(&Snapshot::of(&target.ns), &one.facts.detected())?.first().copied(),
            None => None,
        };
        let reason = if let Err(error) = one.require_running() {
            Some(format!("{error:#}"))
        } else if let Some(reason) = one.lacks_own_network(&all)
            && needs_network
            && !is_allowed
        {
            Some(reason)
        } else if needs_port && port.is_none() {
            Some(format!("node {} has no known port", one.node.name))
        } else {
            None
        };
        match reason {
            Some(reason) => notes.push(format!("left out of the storm: {reason}")),
            None => chosen.push(Node { client_port: port, ..one.node.clone() }),
        }
    }
    if chosen.is_empty() {
        let reasons: String = notes.iter().flat_map(|note| ["; ", note]).collect();
        bail!(Usage(format!("the storm has no service to affect{reasons}")));
    }
    Ok((chosen, needs_network))
}
