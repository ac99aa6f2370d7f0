//! Describes faults for the record, in terms of the run's nodes.

use std::collections::HashMap;
use std::sync::Arc;

use anyhow::Result;
use serde_json::json;

use crate::cluster::{Cluster, Node};
use crate::fault::{Lifetime, ResolvedPeer};
use crate::inject::{FaultDocument, Injected};
use crate::ops::{Planned, PlannedPart};
use crate::record::{Event, Record};

/// What recording a fault needs to know about its run.
pub(crate) struct RunContext {
    cluster: Arc<Cluster>,
    /// Whether the record gets the problems in a fault's evidence when it is healed.
    pub(super) records_problems: bool,
    /// Whether the record gets the notes from the commit of a fault that follows another active fault of the run, such
    /// as what it replaced. The notes from its plan are recorded in any case.
    pub(super) records_replacements: bool,
}

impl RunContext {
    pub(crate) fn new(cluster: &Arc<Cluster>) -> Self {
        Self { cluster: Arc::clone(cluster), records_problems: true, records_replacements: true }
    }

    /// For a caller that reports the problems of its faults itself.
    pub(crate) fn without_problem_notes(self) -> Self {
        Self { records_problems: false, ..self }
    }

    /// For a caller whose faults replace each other by design, so that the replacement does not concern the user.
    pub(crate) fn without_replacement_notes(self) -> Self {
        Self { records_replacements: false, ..self }
    }

    /// Writes the rules into the record, and returns the events to add after the commit. The timeline shows a fault on
    /// its peers, and a partition on the nodes that drop packets.
    pub(super) fn fault_events(
        &self,
        planned: &Planned,
        step: &str,
        title: &str,
        record: &Record,
    ) -> Result<Vec<Event>> {
        let local_nodes = self.cluster.resolve(|node| node.via().is_none())?;
        let mut events = Vec::new();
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
        if names.is_empty() { None } else { Some(names) }
    }
}

/// Completes the events from [`RunContext::fault_events`]. The results are null for a remote node that did not reply.
pub(super) fn add_commit_results(events: &mut [Event], injected: &Injected) {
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
            document["connections_ended"] = json!(commit.map(|commit| commit.closed.of_programs()));
            document["replaced"] =
                json!(commit.map(|commit| commit.replaced.iter().map(|(name, _)| name).collect::<Vec<_>>()));
        }
    }
}
