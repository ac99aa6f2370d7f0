//! Prepares every fault before the first round, so that a drill does not fail after several rounds.

use std::time::Duration;

use anyhow::Result;

use super::context::Setup;
use crate::drill::spec::{Drill, Round};
use crate::inject::Sockets;
use crate::recorded_run::{DryRun, DryRunStep, Writes};

/// Errors are those of the fault subcommands. The result lists the rounds only for a dry run.
pub(crate) fn check(setup: &Setup, dry_run: bool) -> Result<DryRun> {
    let mut listing = DryRun::default();
    let mut earliest = Duration::ZERO;
    let resolved = setup.resolve_roles()?;
    for round in resolved.drill.rounds() {
        let writes = check_round(setup, &round, dry_run)?;
        if dry_run {
            listing.add(DryRunStep {
                id: round.number.to_string(),
                line: 0,
                at: None,
                earliest,
                text: round.describe(),
                writes: Some(writes),
            })?;
        }
        earliest += round.shortest_duration();
    }
    Ok(listing)
}

/// The dry run of `--etcd`. It has no rules, because they depend on the members that the service uses.
pub(crate) fn list_etcd_rounds(drill: &Drill) -> Result<DryRun> {
    let mut listing = DryRun::default();
    let jobs: Vec<_> = drill.split().iter().map(Drill::titles).collect();
    for (number, text) in (1..).zip(drill.titles()) {
        let earlier_rounds = jobs.iter().find_map(|titles| titles.iter().position(|title| *title == text));
        let earliest = drill.settle * u32::try_from(earlier_rounds.unwrap_or_default())?;
        listing.add(DryRunStep { id: format!("{number}"), line: 0, at: None, earliest, text, writes: None })?;
    }
    Ok(listing)
}

/// Except in a dry run, the kernel also validates the rules.
fn check_round(setup: &Setup, round: &Round, dry_run: bool) -> Result<Writes> {
    let mut parts = Vec::new();
    for fault in round.faults() {
        let mut prepared = setup.prepare(round.drill, fault, dry_run, &mut Sockets::default())?;
        if !dry_run {
            prepared.validate()?;
        }
        parts.extend(prepared.describe()?.parts);
    }
    Ok(Writes { partition: None, parts })
}
