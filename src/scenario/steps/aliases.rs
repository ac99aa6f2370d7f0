//! Resolves the aliases of a step once, when it starts.

use std::time::Duration;

use anyhow::{Result, bail, ensure};

use crate::cleanup::verb::Verb;
use crate::cluster::{Aliases, Evidence, Role};
use crate::scenario::context::aliases::reject_tautology;
use crate::scenario::context::sides::{learn_votes, members_on, not_one_partition};
use crate::scenario::file::Action;
use crate::scenario::file::alias::{Alias, Side};
use crate::scenario::file::expand::step_seed;
use crate::scenario::state::Runner;

/// An action with nodes in place of its aliases.
pub(super) struct Resolved {
    pub(super) action: Action,
    /// The step of the partition whose sides it names.
    pub(super) partition: Option<String>,
}

/// `followers` keeps its nodes while a fault or action on them lasts, which usually leaves no leader or another one.
#[derive(Default)]
pub(super) struct Resolver {
    followers: Vec<String>,
    kept_by: Vec<Disruption>,
}

enum Disruption {
    FaultOfStep(String),
    UndoneBy(Verb),
}

impl Resolver {
    /// Waits up to `limit` for a leader. The inner error says why a role has no node.
    pub(super) fn resolve(&mut self, runner: &Runner, action: &Action, limit: Duration) -> Result<Result<Resolved>> {
        let context = runner.context;
        let found = context.find_aliases(action)?;
        for host in &found.hosts {
            runner.record.note(format!("{} resolves as a host name, so it is not treated as a role", host.name()));
        }
        self.forget_undone(runner);
        let is_kept = !self.kept_by.is_empty() && found.aliases.contains(&Alias::FOLLOWERS);
        reject_tautology(action, &found, is_kept)?;

        let is_assertion = matches!(action, Action::Wait(_) | Action::Expect(_) | Action::Probe(_));
        let mut roles = Vec::new();
        let mut sides = Vec::new();
        let mut partition = None;
        for alias in &found.aliases {
            match alias {
                Alias::Role(Role::Followers) if is_kept => {}
                Alias::Role(Role::Follower) if is_assertion => roles.push(Role::AssertedFollower),
                Alias::Role(role) => roles.push(*role),
                Alias::Side(side) => sides.push(*side),
            }
        }
        let check = || {
            ensure!(!runner.cancel.is_cancelled(), "interrupted");
            runner.require_running_commands()?;
            runner.check_health(Evidence::Active, &[])
        };
        let mut aliases = match Role::resolve(&roles, &context.cluster, step_seed(context.plan.seed), limit, check)? {
            Ok(aliases) => aliases,
            Err(reason) => return Ok(Err(reason)),
        };
        if is_kept {
            aliases.insert(Role::Followers.name(), self.followers.clone());
        }
        for side in sides {
            let (step, members) = side_members(runner, side)?;
            aliases.insert(side.name(), members);
            partition = Some(step);
        }
        for (name, nodes) in aliases.iter() {
            runner.record.note(format!("{name} = {}", nodes.join(", ")));
        }
        self.keep_followers(runner, action, &aliases);
        Ok(Ok(Resolved { action: context.expand_aliases(action, &aliases)?, partition }))
    }

    fn keep_followers(&mut self, runner: &Runner, action: &Action, aliases: &Aliases) {
        let Some(followers) = aliases.get(Role::Followers.name()) else { return };
        self.followers = followers.to_vec();
        self.kept_by.extend(match action {
            Action::Inject(_) => Some(Disruption::FaultOfStep(runner.step.clone())),
            // Kubernetes replaces a killed pod at once.
            Action::Do(Verb::Kill, _) if followers.iter().all(|node| runner.is_pod(node)) => None,
            Action::Do(verb, _) => verb.undone_by().map(Disruption::UndoneBy),
            _ => None,
        });
    }

    fn forget_undone(&mut self, Runner { context, faults, guard, .. }: &Runner) {
        let is_pending = |node: &str, undo| context.action(node, undo).is_ok_and(|undo| guard.is_pending(&undo));
        self.kept_by.retain(|disruption| match disruption {
            Disruption::FaultOfStep(step) => faults.in_effect().iter().any(|(other, _)| other == step),
            Disruption::UndoneBy(undo) => self.followers.iter().any(|node| is_pending(node, *undo)),
        });
    }
}

/// The step of the active partition, and the members on one of its sides.
fn side_members(runner: &Runner, side: Side) -> Result<(String, Vec<String>)> {
    let cluster = &runner.context.cluster;
    cluster.require_members()?;
    learn_votes(cluster, || runner.check_health(Evidence::Passive, &[]))?;
    let faults = runner.faults.in_effect();
    let active: Vec<_> = faults.iter().filter_map(|(step, groups)| Some((step.as_str(), groups.as_ref()?))).collect();
    let [(step, partition)] = active[..] else {
        bail!(not_one_partition(side, &active.iter().map(|(step, _)| *step).collect::<Vec<_>>()))
    };
    Ok((step.to_owned(), members_on(side, partition, cluster)?))
}
