//! Validates a plan before anything starts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use anyhow::{Error, Result, bail};

use super::ScenarioContext;
use super::aliases::reject_tautology;
use super::claims;
use super::stand_ins::{EarlierPartition, Prediction};
use crate::cleanup::verb::Verb;
use crate::cluster::{socket_addresses, suggest_nodes};
use crate::error::{Missing, NotRunning, Usage, is_of};
use crate::fault::{Host, Lifetime, Partition, Sides, joined};
use crate::inject::Sockets;
use crate::ops::{NodeFailures, Planned};
use crate::recorded_run::{DryRun, DryRunStep, Writes};
use crate::scenario::file::alias::Alias;
use crate::scenario::file::describe::{describe, describe_action};
use crate::scenario::file::expand::PlannedStep;
use crate::scenario::file::{Action, Names, Pick, Probe, Step, Test};
use crate::scenario::request::{StepRequest, Then};

/// Stands for the output of a pick's command where a node's name does not fit. It is valid as a port.
const NUMBER_STAND_IN: &str = "65521";

/// Validates every step and compiles every fault. The result lists the steps only for a dry run.
pub(crate) fn check(file: &Path, context: &ScenarioContext, dry_run: bool) -> Result<DryRun> {
    let mut checker = Checker {
        context,
        faults: BTreeSet::new(),
        stand_ins: BTreeMap::new(),
        printed: BTreeSet::new(),
        has_unknown_fault_name: false,
        partitions: Vec::new(),
        background_nodes: BTreeMap::new(),
        may_keep_followers: false,
    };
    let mut known = BTreeSet::new();
    let mut check = |planned: &PlannedStep| {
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

    let mut listing = DryRun::default();
    for planned in &context.plan.steps {
        let writes = check(planned)?;
        if dry_run {
            listing.add(DryRunStep {
                id: planned.id.clone(),
                line: planned.line,
                at: planned.step.at,
                earliest: planned.earliest,
                text: describe(&planned.step),
                writes,
            })?;
        }
    }
    Ok(listing)
}

struct Checker<'a> {
    context: &'a ScenarioContext,
    /// Names of the faults injected by the steps checked so far.
    faults: BTreeSet<String>,
    /// Placeholder values for variables that are picked at run time.
    stand_ins: BTreeMap<String, String>,
    /// The variables that a command prints, and that can therefore have any value.
    printed: BTreeSet<String>,
    /// Whether `faults` may lack a name, because its step can be checked only at run time.
    has_unknown_fault_name: bool,
    partitions: Vec<EarlierPartition>,
    /// The node of each named background step so far.
    background_nodes: BTreeMap<String, Option<String>>,
    /// Whether `followers` may still mean the nodes of an earlier fault or action.
    may_keep_followers: bool,
}

impl Checker<'_> {
    /// Tries a printed value as a node and as a number. An error about the value itself is left to the run.
    fn check(&mut self, planned: &PlannedStep) -> Result<Option<Writes>> {
        let mut numbers = self.stand_ins.clone();
        numbers.extend(self.printed.iter().map(|name| (name.clone(), NUMBER_STAND_IN.into())));
        let with_numbers = planned.filled(&numbers).map_err(Usage)?;
        let with_nodes = planned.filled(&self.stand_ins).map_err(Usage)?;

        match self.check_filled(planned, &with_nodes) {
            Err(error) if with_nodes != with_numbers && self.is_about_printed_node(&error) => {}
            result => return result,
        }
        match self.check_filled(planned, &with_numbers) {
            Err(error) if format!("{error:#}").contains(NUMBER_STAND_IN) => {
                self.remember_unchecked(planned, &with_numbers);
                Ok(None)
            }
            result => result,
        }
    }

    /// Ignores the advice after the semicolon, which may list all nodes.
    fn is_about_printed_node(&self, error: &Error) -> bool {
        let message = format!("{error:#}");
        let problem = message.split(';').next().unwrap_or_default();
        self.printed.iter().filter_map(|name| self.stand_ins.get(name)).any(|node| problem.contains(node))
    }

    /// Keeps what later steps may refer to.
    fn remember_unchecked(&mut self, planned: &PlannedStep, step: &Step) {
        match &step.action {
            Action::Inject(inject) => match self.context.injection(inject) {
                Ok(injection) => {
                    self.has_unknown_fault_name |= injection.name().is_none();
                    self.remember_fault(planned, &injection, Vec::new(), None);
                }
                Err(_) => self.has_unknown_fault_name = true,
            },
            Action::Pick(pick) => self.pick(pick, &Prediction::default()),
            _ => {}
        }
    }

    fn check_filled(&mut self, planned: &PlannedStep, step: &Step) -> Result<Option<Writes>> {
        let found = self.context.find_aliases(&step.action)?;
        reject_tautology(&step.action, &found, self.may_keep_followers)?;
        let prediction = Prediction::new(self.context, &found, &self.partitions)?;
        let mut writes = self.with_any_stand_ins(step, &prediction)?;
        if let Action::Inject(inject) = &step.action {
            let parts = writes.iter().flat_map(|writes| &writes.parts);
            let names: Vec<_> = parts.map(|part| part.fault.name.to_string()).collect();
            // Rules compiled from stand-ins serve only as validation and may differ from the real ones.
            writes.take_if(|_| *step != planned.step);
            let groups = writes.as_ref().and_then(|writes| writes.partition.clone());
            self.remember_fault(planned, &self.context.injection(inject)?, names, groups);
        }
        match &step.action {
            Action::Inject(_) | Action::Do(..) if step.lasts.is_none() => {
                self.may_keep_followers |= found.aliases.contains(&Alias::FOLLOWERS);
            }
            Action::Heal(names) => {
                let is_named = |one: &EarlierPartition| one.name.as_ref().is_some_and(|name| names.0.contains(name));
                self.partitions.retain(|one| !names.is_all() && !is_named(one));
            }
            Action::Pick(pick) => self.pick(pick, &prediction),
            Action::Run(run) if run.background => {
                if let Some(name) = &step.name {
                    self.background_nodes.insert(name.clone(), run.node.clone());
                }
            }
            _ => {}
        }
        Ok(writes)
    }

    /// Fails with the first error if the step is invalid whichever nodes its aliases stand for.
    fn with_any_stand_ins(&self, step: &Step, prediction: &Prediction) -> Result<Option<Writes>> {
        let is_exact = prediction.unresolved.is_empty();
        let mut first_error = None;
        for aliases in prediction.stand_ins() {
            let action = self.context.expand_aliases(&step.action, &aliases);
            match action.and_then(|action| self.action(&action, step.lasts, is_exact)) {
                Ok(writes) => return Ok(writes),
                // An earlier step may start the node.
                Err(error) if !is_exact && is_of::<NotRunning>(&error) => return Ok(None),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        first_error.map_or(Ok(None), Err)
    }

    /// `is_exact` is false if the action has stand-ins for aliases.
    fn action(&self, action: &Action, lasts: Option<Duration>, is_exact: bool) -> Result<Option<Writes>> {
        match action {
            Action::Inject(inject) => return self.inject(&self.context.injection(inject)?, lasts, is_exact),
            Action::Heal(names) if names.is_all() => {}
            Action::Heal(names) => {
                for name in &names.0 {
                    self.fault(name)?;
                }
            }
            Action::Do(verb, nodes) => self.act_on_nodes(nodes, *verb)?,
            Action::Restart(how) => {
                self.act_on_nodes(&how.nodes, Verb::Start)?;
                for name in self.context.expand_all(&how.nodes)? {
                    self.test(&how.ready.test(&name))?;
                }
            }
            Action::Run(run) => self.command(&run.command, run.node.as_deref())?,
            Action::Probe(probe) => self.probe(probe, self.context.scenario.strict)?,
            Action::Wait(condition) | Action::Expect(condition) => self.test(&condition.test)?,
            Action::Pick(Pick { used_by: Some(name), .. }) => self.used_by(name)?,
            Action::Pick(pick) => self.command(pick.command.as_deref().unwrap_or_default(), pick.node.as_deref())?,
            Action::Sleep(_) | Action::Repeat(_) | Action::OneOf(_) => {}
        }
        Ok(Some(Writes::default()))
    }

    fn inject(&self, injection: &StepRequest, lasts: Option<Duration>, is_exact: bool) -> Result<Option<Writes>> {
        let cluster = &self.context.cluster;
        if let Some(Then::Kill(node)) = injection.then() {
            self.act_on_nodes(&Names(vec![node.clone()]), Verb::Kill)?;
        }
        if let StepRequest::Fault(step) = injection {
            cluster.check_request(&step.request).map_err(Usage)?;
        }
        match injection {
            StepRequest::Fault(step) if !is_exact || step.request.is_live() => {
                self.context.fault_targets(step).map(|_| None)
            }
            StepRequest::Partition(step) if !is_exact => self.side_names(&step.request.sides).map(|()| None),
            _ => {
                let Planned { partition, parts, .. } =
                    self.context.prepare(injection, lasts, true, &mut Sockets::default())?.describe()?;
                Ok(Some(Writes { partition, parts }))
            }
        }
    }

    /// Rejects mistyped nodes. Anything that may be an address is left to the run.
    fn side_names(&self, sides: &Sides) -> Result<()> {
        let cluster = &self.context.cluster;
        let names = sides.names();
        if names.iter().any(|name| name.contains(['@', '='])) {
            return Ok(());
        }
        for name in names.iter().filter(|name| !name.contains(['.', ':']) && !cluster.has_name(name)) {
            cluster.node(name)?;
        }
        Ok(())
    }

    /// `names` are those of the compiled fault, if it could be compiled.
    fn remember_fault(
        &mut self,
        planned: &PlannedStep,
        injection: &StepRequest,
        mut names: Vec<String>,
        groups: Option<Partition>,
    ) {
        names.extend(injection.name().map(ToString::to_string));
        for earlier in &mut self.partitions {
            earlier.may_have_ended |=
                injection.replaces() || earlier.name.as_ref().is_some_and(|name| names.contains(name));
        }
        if let (StepRequest::Partition(step), None) = (injection, planned.step.lasts) {
            let name = names.first().cloned();
            let may_have_ended = step.request.lifetime != Lifetime::Held;
            self.partitions.push(EarlierPartition { step: planned.id.clone(), name, groups, may_have_ended });
        }
        self.faults.extend(names);
    }

    fn fault(&self, name: &str) -> Result<()> {
        if self.faults.contains(name) || self.has_unknown_fault_name {
            return Ok(());
        }
        let known = if self.faults.is_empty() { "none".into() } else { joined(&self.faults, ", ") };
        bail!(Usage(format!("unknown fault {name:?}; faults in earlier steps: {known}")))
    }

    fn act_on_nodes(&self, names: &Names, verb: Verb) -> Result<()> {
        let nodes = self.context.expand_all(names)?;
        let mut seen = BTreeSet::new();
        for node in &nodes {
            if !seen.insert(node) {
                bail!(Usage(format!("node {node} is listed twice")));
            }
            self.act_on_node(node, verb)?;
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

    fn used_by(&self, name: &str) -> Result<()> {
        let cluster = &self.context.cluster;
        cluster.require_members()?;
        if let Some(member) = cluster.members().find(|member| member.client_port.is_none()) {
            bail!("cannot find connections to node {}: it has no client-port", member.name);
        }
        if let Some(Some(node)) = self.background_nodes.get(name)
            && cluster.is_remote_node(node)
        {
            bail!("{name:?} runs on the remote node {node}, but `used-by` reads only the sockets of this host");
        }
        Ok(())
    }

    fn probe(&self, probe: &Probe, must_expect: bool) -> Result<()> {
        let (step, target) = self.context.prepare_probe(probe)?;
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
            Test::Probe(probe) => self.probe(probe, true),
            Test::Command(test) => self.command(&test.command, test.node.as_deref()),
            Test::Hits { fault, .. } => self.fault(fault),
        }
    }

    fn pick(&mut self, pick: &Pick, prediction: &Prediction) {
        if pick.command.is_some() {
            self.printed.insert(pick.name.clone());
        } else {
            self.printed.remove(&pick.name);
        }

        let cluster = &self.context.cluster;
        let candidates = match (pick.of.0.first(), prediction.unresolved.first()) {
            (Some(_), Some((_, candidates))) if pick.seed.is_some() => candidates.clone(),
            (Some(chosen), _) => cluster.expand_groups(&prediction.known.expand(chosen)),
            (None, _) if cluster.members().next().is_some() => cluster.member_names(),
            (None, _) => cluster.names(),
        };
        // Each variable gets a different stand-in, so that a partition between two of them is valid.
        let index = self.stand_ins.keys().filter(|name| **name != pick.name).count();
        self.stand_ins.extend(candidates.into_iter().cycle().nth(index).map(|value| (pick.name.clone(), value)));
    }
}
