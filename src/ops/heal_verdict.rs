//! The verdict of a strict heal. The evidence is read first, because the heal erases it, but a namespace or
//! host whose evidence cannot be read is still healed.

use std::collections::BTreeMap;

use anyhow::{Context, Error, Result};
use serde::{Deserialize, Serialize};

use super::heal::HealReport;
use super::targets::SearchTargets;
use crate::cluster::{Cluster, LOGIN_TIMEOUT, Node};
use crate::fault::{Name, PartitionExtent};
use crate::inject::{FaultEvidence, FaultView, Listing, ShareCount, Verdict, faults_of, listed_evidence};
use crate::linux::thread::at_once;
use crate::session::protocol::Request;

const ONLY_TRAFFIC_COUNTS: &str =
    "heal cannot see a client that only reads a close or times out on keepalives; wrap such a test with `-- COMMAND`";

/// What the kernels know about the faults of a search. It is also the reply to [`Request::Evidence`].
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct EvidenceReport {
    parts: Vec<PartEvidence>,
    #[serde(with = "crate::error::as_reports")]
    errors: Vec<Error>,
}

/// A fault in one namespace.
#[derive(Serialize, Deserialize)]
struct PartEvidence {
    place: String,
    name: Name,
    partition: Option<PartitionExtent>,
    evidence: FaultEvidence,
}

impl EvidenceReport {
    pub(crate) fn read(cluster: &Cluster, scope: SearchTargets) -> Result<Self> {
        if let Some(nodes) = scope.remote_nodes() {
            return Ok(Self::read_remote(nodes, matches!(scope, SearchTargets::AllNodes(_))));
        }

        let survey = scope.survey()?;
        let listing = Listing::new(&survey.found);
        let mut parts = Vec::new();
        for (namespace, fault) in faults_of(&survey.found) {
            let mut evidence = listed_evidence(namespace, fault);
            if !fault.has_expired() {
                evidence.early_ends.extend(FaultView::of_listed(fault, namespace, &listing, cluster).listed_escapes());
            }
            let place = namespace.place.label.clone();
            parts.push(PartEvidence { place, name: fault.name.clone(), partition: fault.partition(), evidence });
        }
        Ok(Self { parts, errors: survey.failed })
    }

    fn read_remote(nodes: &[Node], is_whole_cluster: bool) -> Self {
        let mut report = Self::default();
        for reply in at_once(nodes.iter().map(|node| || query(node).with_context(|| node.name.clone())).collect()) {
            match reply {
                Ok(reply) => {
                    report.parts.extend(reply.parts);
                    report.errors.extend(reply.errors);
                }
                Err(error) => report.errors.push(error),
            }
        }
        if is_whole_cluster && report.errors.is_empty() {
            report.check_remote_shares();
        }
        report
    }

    /// A single host cannot see that a share is missing on another.
    fn check_remote_shares(&mut self) {
        let names: Vec<_> = self.parts.iter().map(|part| part.name.clone()).collect();
        for part in &mut self.parts {
            let Some(PartitionExtent::Hosts(expected)) = part.partition else { continue };
            let found = names.iter().filter(|name| **name == part.name).count();
            let view = FaultView::of_remote_shares(ShareCount { found, expected });
            part.evidence.early_ends.extend(view.listed_escapes());
        }
    }

    /// Adds the problems of the healed faults to the report. The parts of one name get one verdict.
    pub(crate) fn judge(self, report: &mut HealReport) {
        let mut faults: BTreeMap<&Name, FaultEvidence> = BTreeMap::new();
        // A companion's hits count for its fault.
        for healed in report.healed.iter().filter(|healed| !healed.name.is_companion()) {
            let evidence = faults.entry(&healed.name).or_default();
            if let Some(part) = self.parts.iter().find(|part| part.name == healed.name && part.place == healed.place) {
                evidence.add(part.evidence.clone());
            }
        }
        if faults.values().any(|evidence| evidence.verdict() == Verdict::Untested && evidence.packets.is_some()) {
            report.notes.push(ONLY_TRAFFIC_COUNTS.into());
        }
        for (name, evidence) in faults {
            if let Some(witnesses) = evidence.describe_witnesses(name.as_str()) {
                log::debug!("{witnesses}");
            }
            report.problems.extend(evidence.explain(name.as_str()));
        }

        // A namespace that could not be read has usually failed the heal in the same way.
        if report.errors.is_empty() {
            report.errors = self.errors;
        }
    }
}

fn query(node: &Node) -> Result<EvidenceReport> {
    node.open_public_session(LOGIN_TIMEOUT)?.request(&Request::Evidence, LOGIN_TIMEOUT)
}
