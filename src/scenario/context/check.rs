//! Validates a plan before anything starts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};

use super::ScenarioContext;
use super::claims;
use crate::cluster::{Question, Role, socket_addresses, suggest_nodes};
use crate::error::{Missing, Usage, is_of};
use crate::fault::{Host, Partition};
use crate::inject::Sockets;
use crate::ops::{NodeFailures, Planned, PlannedPart};
use crate::scenario::drill_spec::Round;
use crate::scenario::file::describe::describe_action;
use crate::scenario::file::plan::PlannedStep;
use crate::scenario::file::{Action, Inject, Names, Pick, Test, Verb};
use crate::scenario::request::{FaultStep, StepRequest, Then};

/// The rules that a step would commit.
#[derive(Default)]
pub(crate) struct Writes {
    pub(crate) partition: Option<Partition>,
    pub(crate) parts: Vec<PlannedPart>,
}

/// Maximum size of the rules that a dry run prints.
const MAX_RULES_BYTES: usize = 64 << 20;

/// Validates every step and compiles every fault. For a dry run, returns each step's rules, or `None` for a step whose
/// rules depend on the cluster's state at run time.
pub(crate) fn check(file: &Path, context: &ScenarioContext, dry_run: bool) -> Result<Vec<Option<Writes>>> {
    let mut checker = Checker { context, faults: BTreeSet::new(), stand_ins: BTreeMap::new() };
    let mut known = BTreeSet::new();
    let mut check = |planned: &PlannedStep| {
        if let Action::Drill(round) = &planned.step.action {
            return check_round(context, round, dry_run);
        }
        // A storm has thousands of steps, but only a few different ones.
        if planned.step.while_running && !known.insert(describe_action(&planned.step.action)) {
            return Ok(Some(Writes::default()));
        }
        checker.check(planned).map_err(|error| {
            let line = if planned.line == 0 { String::new() } else { format!("{}:{}: ", file.display(), planned.line) };
            let at = format!("{line}step {}: {}", planned.id, planned.step.key);
            if is_of::<Missing>(&error) || is_of::<NodeFailures>(&error) {
                return error.context(at);
            }
            Usage(format!("{at}: {error:#}")).into()
        })
    };
    let (mut kept, mut bytes) = (Vec::new(), 0);
    for planned in &context.plan.steps {
        let writes = check(planned)?;
        if dry_run {
            bytes += writes.iter().flat_map(|writes| &writes.parts).map(|part| part.rules.len()).sum::<usize>();
            kept.push(writes);
        }
        if bytes > MAX_RULES_BYTES {
            bail!(Usage(format!(
                "--dry-run would print more than {} MiB of rules; use fewer steps",
                MAX_RULES_BYTES >> 20
            )));
        }
    }
    Ok(kept)
}

/// Also lets the kernel validate the rules, so that a drill does not fail after several rounds. Errors are those of the
/// fault subcommands.
fn check_round(context: &ScenarioContext, round: &Round, dry_run: bool) -> Result<Option<Writes>> {
    let mut parts = Vec::new();
    for fault in round.faults() {
        let mut prepared = context.prepare(&StepRequest::Fault(fault), None, dry_run, &mut Sockets::default())?;
        if !dry_run {
            prepared.validate()?;
        }
        parts.extend(prepared.describe()?.parts);
    }
    Ok(Some(Writes { partition: None, parts }))
}

struct Checker<'a> {
    context: &'a ScenarioContext,
    /// Names of the faults injected by the steps checked so far.
    faults: BTreeSet<String>,
    /// Placeholder values for variables that are picked at run time.
    stand_ins: BTreeMap<String, String>,
}

impl Checker<'_> {
    fn check(&mut self, planned: &PlannedStep) -> Result<Option<Writes>> {
        let step = planned.filled(&self.stand_ins).map_err(Usage)?;
        match &step.action {
            Action::Inject(inject) => {
                let writes = self.inject(inject, step.lasts)?;
                // Rules compiled from stand-ins serve only as validation and may differ from the real ones.
                return Ok(writes.filter(|_| step == planned.step));
            }
            Action::Heal(names) if names.is_all() => {}
            Action::Heal(names) => names.0.iter().try_for_each(|name| self.fault(name))?,
            Action::Do(verb, nodes) => self.act_on_nodes(nodes, *verb)?,
            Action::Restart(how) => {
                self.act_on_nodes(&how.nodes, Verb::Start)?;
                for name in self.context.expand_all(&how.nodes) {
                    self.test(&how.ready.test(&self.candidates(&name)?[0]))?;
                }
            }
            Action::Run(run) => self.command(&run.command, run.node.as_deref())?,
            Action::Probe(arguments) => self.probe(arguments, false)?,
            Action::Wait(condition) | Action::Expect(condition) => self.test(&condition.test)?,
            Action::Pick(pick) => self.pick(pick)?,
            Action::Drill(_) | Action::Sleep(_) | Action::Repeat(_) | Action::OneOf(_) => {}
        }
        Ok(Some(Writes::default()))
    }

    fn inject(&mut self, inject: &Inject, lasts: Option<Duration>) -> Result<Option<Writes>> {
        let injection = self.context.injection(inject)?;
        self.faults.extend(injection.name().map(ToString::to_string));
        if let Some(Then::Kill(node)) = injection.then() {
            self.act_on_nodes(&Names(vec![node.clone()]), Verb::Kill)?;
        }
        if injection.depends_on_cluster(&self.context.cluster) {
            return match &injection {
                StepRequest::Fault(step) => self.fault_at_run_time(step).map(|()| None),
                StepRequest::Partition(_) => Role::require_support(&self.context.cluster).map(|()| None),
            };
        }
        let Planned { partition, parts, .. } =
            self.context.prepare(&injection, lasts, true, &mut Sockets::default())?.describe()?;
        self.faults.extend(parts.iter().map(|part| part.fault.name.to_string()));
        Ok(Some(Writes { partition, parts }))
    }

    /// Validates a fault whose peers or targets are known only at run time.
    fn fault_at_run_time(&self, step: &FaultStep) -> Result<()> {
        let cluster = &self.context.cluster;
        step.request.check_with_nodes(|name| cluster.has_ports(name)).map_err(Usage)?;
        if step.has_roles(cluster) {
            Role::require_support(cluster)?;
        }
        let mut places = step.places.clone();
        places.retain(|place| place.node().is_none_or(|name| cluster.role(name).is_none()));
        if places.is_empty() && !step.places.is_empty() {
            return Ok(());
        }
        self.context.fault_targets(step, &places).map(drop)
    }

    /// The nodes that `name` may resolve to. There are several for `leader` and `a-follower`.
    fn candidates(&self, name: &str) -> Result<Vec<String>> {
        if Role::parse(name).is_none() {
            return Ok(vec![name.to_owned()]);
        }
        let cluster = &self.context.cluster;
        Role::require_support(cluster)?;
        let members = cluster.members().filter(|member| member.can_answer(Question::Leader));
        // With Redis Sentinel, the leader can be a node without a check.
        let servers = cluster.nodes().iter().filter(|node| !node.is_member() && node.client_port.is_some());
        Ok(members.chain(servers).map(|node| node.name.clone()).collect())
    }

    fn fault(&self, name: &str) -> Result<()> {
        if self.faults.contains(name) {
            return Ok(());
        }
        let known: Vec<_> = self.faults.iter().map(String::as_str).collect();
        let known = if known.is_empty() { "none".into() } else { known.join(", ") };
        bail!(Usage(format!("unknown fault {name:?}; faults in earlier steps: {known}")))
    }

    fn act_on_nodes(&self, names: &Names, verb: Verb) -> Result<()> {
        let nodes = self.context.expand_all(names);
        let mut seen = BTreeSet::new();
        for node in &nodes {
            if !seen.insert(node) {
                bail!(Usage(format!("node {node} is listed twice")));
            }
            let results = self.candidates(node)?.into_iter().map(|candidate| self.act_on_node(&candidate, verb));
            results.reduce(|first, next| next.or(first)).transpose()?;
        }
        Ok(())
    }

    fn act_on_node(&self, node: &str, verb: Verb) -> Result<()> {
        if !self.context.is_node(node) {
            bail!("unknown node {node:?}; nodes: {}", self.context.cluster.names().join(", "));
        }
        self.context.action(node, verb)?;
        verb.undone_by().map(|undo| self.context.action(node, undo)).transpose().map(drop)
    }

    /// Only a local node needs a namespace. Commands for remote nodes run through `via`.
    fn command(&self, command: &str, node: Option<&str>) -> Result<()> {
        let script = self.context.script(command, node)?;
        node.filter(|_| script.via.is_none()).map_or(Ok(()), |node| self.context.target(node).map(drop))
    }

    fn probe(&self, arguments: &str, must_expect: bool) -> Result<()> {
        let (step, target) = self.context.prepare_probe(arguments)?;
        if must_expect && step.expect.is_none() {
            bail!(Usage("a probe condition needs --expect KIND or --expect alive".into()));
        }
        let fixed: Vec<_> = step.peers.into_iter().filter(|peer| !matches!(peer.host, Host::Etcd { .. })).collect();
        socket_addresses(&target, &fixed).map(drop).map_err(|error| suggest_nodes(error, self.context.cluster.nodes()))
    }

    fn test(&self, test: &Test) -> Result<()> {
        match test {
            Test::Cluster(test) => claims::validate(test, &self.context.cluster),
            Test::Recovered(_) => claims::validate_recovery(&self.context.cluster),
            Test::Running(_) => Ok(()),
            Test::Probe(arguments) => self.probe(arguments, true),
            Test::Command(test) => self.command(&test.command, test.node.as_deref()),
            Test::Hits { fault, .. } => self.fault(fault),
        }
    }

    fn pick(&mut self, pick: &Pick) -> Result<()> {
        self.command(pick.command.as_deref().unwrap_or_default(), pick.node.as_deref())?;
        let cluster = &self.context.cluster;
        let candidates = match pick.of.0.first() {
            Some(chosen) => self.candidates(chosen)?,
            None if cluster.members().next().is_some() => cluster.member_names(),
            None => cluster.names(),
        };
        // Each variable gets a different stand-in, so that a partition between two of them is valid.
        let index = self.stand_ins.keys().filter(|name| **name != pick.name).count();
        self.stand_ins.extend(candidates.into_iter().cycle().nth(index).map(|value| (pick.name.clone(), value)));
        Ok(())
    }
}
