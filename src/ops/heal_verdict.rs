//! The verdict of `heal`. The evidence is read first, because the heal erases it, but a namespace whose evidence cannot
//! be read is still healed.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Error;
use serde::{Deserialize, Serialize};

use super::request::HealRequest;
use super::targets::SearchTargets;
use crate::cluster::Cluster;
use crate::fault::{Name, PartitionExtent};
use crate::inject::{
    ActiveFault, EarlyEnd, FaultEvidence, FaultView, ListedEvidence, Listing, NetnsSelector, ShareCount, Survey,
    Verdict, concerns,
};

const UNSEEN_HITS: &str = "heal cannot see a client that only reads a close or times out on keepalives; wrap such a \
                           test with `-- COMMAND`";

/// What the kernels know about the faults of a search.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct EvidenceReport {
    parts: Vec<PartEvidence>,
    #[serde(with = "crate::error::as_reports")]
    pub(super) errors: Vec<Error>,
}

/// A fault in one namespace.
#[derive(Serialize, Deserialize)]
struct PartEvidence {
    place: String,
    name: Name,
    partition: Option<PartitionExtent>,
    /// Whether the search covers every side of the partition, so that a missing share has vanished.
    covers_all_sides: bool,
    allows_no_hits: bool,
    has_expired: bool,
    evidence: FaultEvidence,
}

/// Why the healed faults fail.
#[derive(Default)]
pub(super) struct HealVerdict {
    pub(super) problems: Vec<String>,
    pub(super) notes: Vec<String>,
}

impl EvidenceReport {
    /// Reads the faults on this host that `names` may select, or all if it is empty.
    pub(super) fn read(cluster: &Cluster, scope: SearchTargets, names: &[String]) -> Self {
        let is_search = !matches!(scope, SearchTargets::Named(_));
        let Survey { found, failed } = match scope.survey() {
            Ok(survey) => survey,
            Err(error) => return Self { parts: Vec::new(), errors: vec![error] },
        };
        let is_selected = |fault: &&ActiveFault| names.is_empty() || names.iter().any(|text| concerns(fault, text));

        let listing = Listing::new(&found);
        let mut parts = Vec::new();
        for namespace in &found {
            let selected: Vec<_> = namespace.faults.iter().filter(is_selected).collect();
            if selected.is_empty() {
                continue;
            }
            let listed = ListedEvidence::of(namespace);
            for fault in selected {
                let mut evidence = listed.read(fault);
                if !fault.has_expired() {
                    let view = FaultView::of_listed(fault, namespace, &listing, cluster);
                    evidence.early_ends.extend(view.listed_escapes());
                }
                // Every search includes the caller's own namespace, which may be just one node.
                let is_own = namespace.place.origin == NetnsSelector::Here;
                let is_on_this_host = !matches!(fault.partition(), Some(PartitionExtent::Hosts(_)));
                parts.push(PartEvidence {
                    place: namespace.place.label.clone(),
                    name: fault.name.clone(),
                    partition: fault.partition(),
                    covers_all_sides: is_search && !is_own && is_on_this_host,
                    allows_no_hits: fault.allows_no_hits,
                    has_expired: fault.has_expired(),
                    evidence,
                });
            }
        }
        Self { parts, errors: failed }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.parts.is_empty() && self.errors.is_empty()
    }

    /// Adds the evidence of another host.
    pub(super) fn add(&mut self, other: Self) {
        self.parts.extend(other.parts);
        self.errors.extend(other.errors);
    }

    /// Call this once all hosts of the cluster have replied. One host cannot see that a share is missing on another.
    pub(super) fn check_remote_shares(&mut self) {
        let names: Vec<_> = self.parts.iter().map(|part| part.name.clone()).collect();
        for part in &mut self.parts {
            part.covers_all_sides = true;
            // The shares of an expired partition are deleted one by one.
            let (Some(PartitionExtent::Hosts(expected)), false) = (part.partition, part.has_expired) else { continue };
            let found = names.iter().filter(|name| **name == part.name).count();
            let view = FaultView::of_remote_shares(ShareCount { found, expected });
            part.evidence.early_ends.extend(view.listed_escapes());
        }
    }

    /// Judges the faults that were healed, given by name and namespace. The parts of one name get one verdict.
    pub(super) fn judge(&self, healed: &BTreeSet<(&Name, &str)>, request: &HealRequest) -> HealVerdict {
        // A companion's hits count for its fault.
        let names = healed.iter().map(|(name, _)| *name).filter(|name| !name.is_companion());
        let mut faults: BTreeMap<&Name, Vec<&PartEvidence>> = names.map(|name| (name, Vec::new())).collect();
        for part in self.parts.iter().filter(|part| healed.contains(&(&part.name, &part.place))) {
            if let Some(parts) = faults.get_mut(&part.name) {
                parts.push(part);
            }
        }

        let mut verdict = HealVerdict::default();
        let mut may_have_unseen_hits = false;
        for (name, parts) in faults {
            if !request.requires_hits(requires_hits_by_default(&parts)) {
                continue;
            }
            let evidence = combine(&parts, request);
            if let Some(witnesses) = evidence.describe_witnesses(name.as_str()) {
                log::debug!("{witnesses}");
            }
            may_have_unseen_hits |= evidence.verdict() == Verdict::Untested && evidence.packets.is_some();
            verdict.problems.extend(evidence.explain(name.as_str()));
        }
        if may_have_unseen_hits {
            verdict.notes.push(UNSEEN_HITS.into());
        }
        verdict
    }
}

fn requires_hits_by_default(parts: &[&PartEvidence]) -> bool {
    let allows_no_hits = !parts.is_empty() && parts.iter().all(|part| part.allows_no_hits);
    !allows_no_hits && !is_one_side(parts)
}

/// Whether the parts are only some shares of a partition, whose hits may be on the other sides.
fn is_one_side(parts: &[&PartEvidence]) -> bool {
    if parts.iter().any(|part| part.covers_all_sides) {
        return false;
    }
    match parts.first().and_then(|part| part.partition) {
        Some(PartitionExtent::Local(shares) | PartitionExtent::Hosts(shares)) => parts.len() < shares,
        Some(PartitionExtent::Unknown) => true,
        None => false,
    }
}

fn combine(parts: &[&PartEvidence], request: &HealRequest) -> FaultEvidence {
    let mut evidence = FaultEvidence::default();
    for part in parts {
        evidence.add(part.evidence.clone());
        if part.has_expired && request.expects_active_faults() {
            evidence.early_ends.insert(EarlyEnd::expired_before_heal());
        }
    }
    evidence
}
