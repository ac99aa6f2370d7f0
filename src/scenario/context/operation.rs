//! Turns a step into a prepared operation, and describes it for the record. Nothing is applied here.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::{Result, bail};
use serde_json::json;

use super::ScenarioContext;
use crate::cluster::Node;
use crate::error::Usage;
use crate::fault::{Lifetime, PartitionRequest, ResolvedPeer};
use crate::inject::{FaultDocument, NetnsTarget, Sockets};
use crate::ops::{
    self, Injected, Planned, PlannedPart, PrepareOptions, Prepared, ProbeRequest, Subject, TargetSelector, Targets,
};
use crate::record::{Event, Record};
use crate::scenario::file::{Inject, Probe};
use crate::scenario::request::{FaultStep, StepRequest, Then};

/// How much longer than planned a remote fault lasts if its host cannot be reached.
const LEASE_MARGIN: Duration = Duration::from_secs(1);

/// Completes the events from [`ScenarioContext::fault_events`]. The results are null for a remote node that did not reply.
pub(in crate::scenario) fn add_commit_results(events: &mut [Event], injected: &Injected) {
    let parts: HashMap<_, _> = injected.parts.iter().map(|part| (part.place.as_str(), part)).collect();
    for event in events {
        let Event::Fault { name, faults, .. } = event else { continue };
        for document in faults {
            let Some(part) = document["place"].as_str().and_then(|place| parts.get(place)) else { continue };
            // The commit may have added a suffix.
            *name = part.fault.name.to_string();
            document["name"] = json!(name);
            let commit = part.commit.as_ref();
            document["took_ms"] = json!(commit.map(|commit| commit.took.as_secs_f64() * 1e3));
            document["connections_ended"] = json!(commit.map(|commit| commit.closed.ended));
            document["replaced"] =
                json!(commit.map(|commit| commit.replaced.iter().map(|(name, _)| name).collect::<Vec<_>>()));
        }
    }
}

impl ScenarioContext {
    /// The request of a step, with the options of the run applied.
    pub(in crate::scenario) fn injection(&self, inject: &Inject) -> Result<StepRequest> {
        let mut injection = match inject {
            Inject::Arguments(text) => (self.parser.injection)(text, self.plan.seed)?,
            Inject::Request(injection) => (**injection).clone(),
        };
        let (allow_lockout, allow_host_network) = match &mut injection {
            StepRequest::Fault(FaultStep { request, .. }) => {
                (&mut request.allow_lockout, &mut request.allow_host_network)
            }
            StepRequest::Partition(PartitionRequest { overrides, .. }) => {
                (&mut overrides.allow_lockout, &mut overrides.allow_host_network)
            }
        };
        *allow_lockout |= self.overrides.allow_lockout;
        *allow_host_network |= self.overrides.allow_host_network;
        Ok(injection)
    }

    /// `lasts` is the duration of the step.
    pub(in crate::scenario) fn prepare(
        &self,
        injection: &StepRequest,
        lasts: Option<Duration>,
        dry_run: bool,
        sockets: &mut Sockets,
    ) -> Result<Prepared> {
        let (subject, flap) = match injection.clone() {
            StepRequest::Partition(request) => (Subject::Partition(request), None),
            StepRequest::Fault(FaultStep { request, selectors, seed, flap, .. }) => {
                require_target(&selectors)?;
                (Subject::Fault { request, selectors, seed }, flap)
            }
        };
        let local_only = matches!(injection.then(), Some(Then::Run(_))).then_some("--then");
        let remote_lease = lasts.map(|lasts| lasts + LEASE_MARGIN);
        let ignores_health_checks = !self.is_drill && self.cluster.members().next().is_some();
        let options = PrepareOptions { dry_run, is_step: true, ignores_health_checks, local_only, remote_lease };
        self.executor.prepare(&ops::Injection { subject, flap }, options, sockets)
    }

    pub(super) fn fault_targets(&self, step: &FaultStep) -> Result<Targets> {
        let targets = self.targets(&step.selectors)?;
        if matches!(step.then, Some(Then::Run(_))) {
            targets.require_local("--then")?;
        }
        Ok(targets)
    }

    pub(in crate::scenario) fn prepare_probe(&self, probe: &Probe) -> Result<(ProbeRequest, NetnsTarget)> {
        let step = (self.parser.probe)(&probe.arguments)?;
        let target =
            self.targets(&ops::expand_selectors(&probe.aliases, &step.selectors))?.into_single("a probe step")?;
        let peers = self.cluster.substitute_nodes(&probe.aliases.expand_peers(&step.request.peers), &[])?;
        Ok((ProbeRequest { peers, ..step.request }, target))
    }

    fn targets(&self, selectors: &[TargetSelector]) -> Result<Targets> {
        require_target(selectors)?;
        Targets::of_step(&self.cluster, selectors)
    }

    /// Writes the rules into the record, and returns the events to add after the commit. The timeline shows a fault on
    /// its peers, and a partition on the nodes that drop packets.
    pub(in crate::scenario) fn fault_events(
        &self,
        planned: &Planned,
        step: &str,
        title: &str,
        record: &Record,
    ) -> Result<Vec<Event>> {
        let (local_nodes, mut events) = (self.resolve_local_nodes()?, Vec::new());
        for PlannedPart { place, namespace, fault, rules, .. } in &planned.parts {
            let file = format!("rules/{step}.{}.{}.nft", fault.name, place.replace(['/', ' '], "-"));
            let file = record.file(file, rules.as_bytes());
            let mut document = json!(FaultDocument::new(place, fault));
            // A flap ends with this process, and its lease covers only one cycle.
            let lifetime = if planned.flap.is_some() { Lifetime::Held } else { fault.lifetime };
            document["lease_ms"] = lifetime.lease_ms().into();
            document["held"] = (lifetime == Lifetime::Held).into();
            let peers = self.nodes_among(&fault.peers).unwrap_or_else(|| vec![place.to_owned()]);
            let (text, nodes) = if planned.partition.is_some() {
                let receiver =
                    local_nodes.iter().find(|node| namespace.is_some() && node.facts.namespace == *namespace);
                (
                    format!("drops packets from {}", peers.join(", ")),
                    vec![receiver.map_or(place, |node| &node.node.name).to_owned()],
                )
            } else {
                (title.to_owned(), peers)
            };
            match events.last_mut() {
                Some(Event::Fault { text: last_text, nodes: last_nodes, rules, faults, .. })
                    if *last_text == text && *last_nodes == nodes =>
                {
                    rules.push(file);
                    faults.push(document);
                }
                _ => events.push(Event::Fault {
                    name: fault.name.to_string(),
                    text,
                    nodes,
                    rules: vec![file],
                    faults: vec![document],
                }),
            }
        }
        Ok(events)
    }

    fn nodes_among(&self, peers: &[ResolvedPeer]) -> Option<Vec<String>> {
        let is_peer = |node: &&Node| {
            let addresses = self.cluster.last_known_addresses(&node.name);
            peers.iter().any(|peer| {
                peer.label.as_ref() == Some(&node.name) || addresses.iter().any(|address| peer.net.contains(address))
            })
        };
        let names: Vec<_> = self.cluster.nodes().iter().filter(is_peer).map(|node| node.name.clone()).collect();
        (!names.is_empty()).then_some(names)
    }
}

fn require_target(selectors: &[TargetSelector]) -> Result<()> {
    if selectors.is_empty() {
        bail!(Usage("the step needs a target; add --node, --netns, --pid, --container or --pod".into()));
    }
    Ok(())
}
