//! Deals with what a run finds on its nodes before the first step.
//!
//! A fault that is in effect may be another job's test, so it is only reported. The faults of an earlier run have ended
//! with its process, or will with their leases.

use std::collections::BTreeSet;

use anyhow::Result;

use crate::cleanup::cancel::CancelToken;
use crate::error::all_of;
use crate::inject::{deduplicate, may_be_peer};
use crate::ops::{self, FaultLocation, FaultStatus, HealRequest, SearchTargets, Targets};
use crate::record::Record;
use crate::scenario::context::ScenarioContext;

/// Heals the stale faults on the nodes, lists the others, and repairs a lab.
pub(super) fn clean_up(context: &ScenarioContext, record: &Record) -> Result<()> {
    let mut notes = Vec::new();
    for targets in [local_nodes(context)?, remote_nodes(context)] {
        notes.extend(heal_stale(context, targets)?);
    }
    for (node, verb) in context.repairs()? {
        context.action(&node, verb)?.execute(None, &CancelToken::new())?;
        notes.push(format!("restored {node} ({})", verb.name()));
    }

    for note in notes {
        record.note(format!("before the run: {note}"));
    }
    Ok(())
}

fn local_nodes(context: &ScenarioContext) -> Result<SearchTargets> {
    Ok(SearchTargets::AllNodes(Targets::Local(deduplicate(context.running_targets()?)?)))
}

fn remote_nodes(context: &ScenarioContext) -> SearchTargets {
    let cluster = &context.cluster;
    let remote = cluster.nodes().iter().filter(|node| node.via().is_some() && cluster.require_present(node).is_ok());
    // These may not be all nodes of a partition, whose other shares must not count as missing.
    SearchTargets::Named(Targets::Remote(remote.cloned().collect()))
}

/// Returns a note for each fault that it has found.
fn heal_stale(context: &ScenarioContext, targets: SearchTargets) -> Result<Vec<String>> {
    let found = ops::status(&context.cluster, targets.try_clone()?)?;
    all_of(found.errors)?;

    let mut notes = Vec::new();
    let mut names = BTreeSet::new();
    for status in &found.faults {
        let name = &status.fault.name;
        let selects_only_stale = found.faults.iter().all(|other| is_stale(other) || !may_be_healed_by(name, other));
        if selects_only_stale {
            names.insert(name.clone());
        } else if status.active || status.held {
            let place = &status.fault.place;
            notes.push(format!("{name} is active on {place} and may affect this run; if it is left over, heal it"));
        }
    }
    // A request without names would heal everything.
    if names.is_empty() {
        return Ok(notes);
    }

    let names = names.into_iter().collect();
    let request = HealRequest { names, require_hits: Some(false), ..HealRequest::default() };
    let report = ops::heal(targets, &request)?;
    for FaultLocation { place, name, .. } in report.healed {
        notes.push(format!("healed the stale fault {name} on {place}"));
    }
    all_of(report.errors).map(|()| notes)
}

/// A name selects the faults of that name in every namespace, and also those on a peer of that name.
fn may_be_healed_by(name: &str, status: &FaultStatus) -> bool {
    let mut peers = Vec::new();
    for peer in &status.fault.peers {
        peers.push(peer.target());
    }
    status.fault.name == name || may_be_peer(name, &peers)
}

/// Healing a held fault would end the process that holds it.
fn is_stale(status: &FaultStatus) -> bool {
    !status.held && (status.left_ms == Some(0) || status.stale.is_some())
}
