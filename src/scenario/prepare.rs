//! Turns a step into a prepared operation, and describes it for the record. Nothing is applied here.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::{Result, bail};
use serde_json::json;

use super::context::ScenarioContext;
use super::file::Inject;
use super::request::{FaultStep, Injection, Then};
use crate::cluster::Node;
use crate::error::Usage;
use crate::fault::{Lifetime, Target};
use crate::inject::{FaultDocument, NetnsTarget, PlanOptions, Sockets};
use crate::ops::{self, FaultHandle, Place, PlannedPart, Prepared, ProbeRequest, Targets};
use crate::record::{Event, Record};

/// How much longer than planned a remote fault lasts if its host cannot be reached.
const LEASE_MARGIN: Duration = Duration::from_secs(1);

/// The rules of a step for one namespace.
pub(crate) struct Part {
    pub(crate) place: String,
    pub(crate) name: String,
    pub(crate) rules: String,
}

impl From<&PlannedPart<'_>> for Part {
    fn from(part: &PlannedPart) -> Self {
        Self { place: part.place.to_owned(), name: part.fault.name.to_string(), rules: part.rules.to_string() }
    }
}

/// Completes the events from [`ScenarioContext::fault_events`]. The results are null for a remote node that did not reply.
pub(super) fn add_commit_results(events: &mut [Event], handle: &FaultHandle) {
    let parts: HashMap<_, _> = handle.parts().into_iter().map(|part| (part.place, part)).collect();
    for event in events {
        let Event::Fault { faults, .. } = event else { continue };
        for document in faults {
            let part = document["place"].as_str().and_then(|place| parts.get(place));
            document["took_ms"] = json!(part.map(|part| part.took.as_secs_f64() * 1e3));
            document["connections_ended"] = json!(part.map(|part| part.closed.ended));
            document["replaced"] =
                json!(part.map(|part| part.replaced.iter().map(|(name, _)| name).collect::<Vec<_>>()));
        }
    }
}

impl ScenarioContext {
    /// The request of a step, with the options of the run applied.
    pub(super) fn injection(&self, inject: &Inject, lasts: Option<Duration>) -> Result<Injection> {
        let mut injection = match inject {
            Inject::Arguments(text) => (self.parser.injection)(text, self.plan.seed)?,
            Inject::Request(injection) => (**injection).clone(),
        };
        let (lifetime, allow_lockout, allow_host_network) = match &mut injection {
            Injection::Fault(FaultStep { request, .. }) => {
                (&mut request.lifetime, &mut request.allow_lockout, &mut request.allow_host_network)
            }
            Injection::Partition(request) => {
                (&mut request.lifetime, &mut request.overrides.allow_lockout, &mut request.overrides.allow_host_network)
            }
        };
        *allow_lockout |= self.overrides.allow_lockout;
        *allow_host_network |= self.overrides.allow_host_network;
        // Unlike a held fault, one with a lease may cut the connection to its host.
        if let (Lifetime::Held, Some(lasts), true) = (&lifetime, lasts, self.cluster.has_remote_nodes()) {
            *lifetime = Lifetime::Lease(lasts + LEASE_MARGIN);
        }
        Ok(injection)
    }

    pub(super) fn prepare(&self, injection: &Injection, dry_run: bool, sockets: &mut Sockets) -> Result<Prepared> {
        match injection {
            Injection::Partition(request) => ops::prepare_partition(&self.cluster, request, None, sockets),
            Injection::Fault(step) => {
                let options = PlanOptions { dry_run, flap: step.flap };
                let (request, places) = ops::resolve_subjects(&self.cluster, &step.request, &step.places, step.seed)?;
                ops::prepare_fault(&self.cluster, self.fault_targets(step, &places)?, &request, options, sockets)
            }
        }?
        // The record shows the rules before they are committed.
        .for_this_kernel()
    }

    pub(super) fn fault_targets(&self, step: &FaultStep, places: &[Place]) -> Result<Targets> {
        let targets = self.targets(places)?;
        if matches!(step.then, Some(Then::Run(_))) {
            targets.require_local("--then")?;
        }
        Ok(targets)
    }

    pub(super) fn prepare_probe(&self, text: &str) -> Result<(ProbeRequest, NetnsTarget)> {
        let step = (self.parser.probe)(text)?;
        let target = self.targets(&step.places)?.into_single("a probe step")?;
        Ok((ProbeRequest { peers: self.cluster.substitute_nodes(&step.request.peers, &[])?, ..step.request }, target))
    }

    fn targets(&self, places: &[Place]) -> Result<Targets> {
        if places.is_empty() {
            bail!(Usage("the step needs a target; add --node, --netns, --pid, --container or --pod".into()));
        }
        Targets::locate(&self.cluster, places, |place| match place {
            Place::Node(name) => self.target(name),
            Place::Namespace(selector) => selector.open(),
        })
    }

    /// Writes the rules into the record, and returns the events to add after the commit. The timeline shows a fault on
    /// its peers, and a partition on the nodes that drop packets.
    pub(super) fn fault_events(
        &self,
        prepared: &Prepared,
        step: &str,
        title: &str,
        record: &Record,
    ) -> Result<Vec<Event>> {
        let (local_nodes, mut events) = (self.resolve_local_nodes()?, Vec::new());
        for PlannedPart { place, namespace, fault, rules, .. } in prepared.parts() {
            let file = format!("rules/{step}.{}.{}.nft", fault.name, place.replace(['/', ' '], "-"));
            let file = record.file(file, rules.to_string().as_bytes());
            let mut document = json!(FaultDocument::new(place, fault));
            // A flap ends with this process, and its lease covers only one cycle.
            let lifetime = if prepared.flap.is_some() { Lifetime::Held } else { fault.lifetime };
            document["lease_ms"] = lifetime.lease_ms().into();
            document["held"] = (lifetime == Lifetime::Held).into();
            let peers = self.nodes_among(&fault.peers).unwrap_or_else(|| vec![place.to_owned()]);
            let (text, nodes) = if prepared.partition.is_some() {
                let receiver = local_nodes.iter().find(|node| namespace.is_some() && node.facts.namespace == namespace);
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

    fn nodes_among(&self, peers: &[Target]) -> Option<Vec<String>> {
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
