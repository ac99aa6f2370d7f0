//! Renders the last line of a run with a COMMAND.

use super::flap;
use crate::inject::{FaultEvidence, HealedFault};

/// The packets that a fault has matched, if they are hits.
pub(crate) fn counts(evidence: &FaultEvidence) -> String {
    let dropped = evidence.dropped.map_or_default(|dropped| format!(", and dropped {}", dropped.total()));
    format!("matched {}{dropped}", evidence.hits().unwrap_or_default())
}

/// The verdict of a tested fault, with its evidence.
pub(crate) fn tested(healed: &HealedFault, only_source: Option<String>) -> String {
    let mut parts = vec![healed.evidence.describe_hits(only_source)];
    parts.extend(healed.flap.as_ref().map(|report| format!("the fault was {}", flap::activity(report))));
    parts.push(counts(&healed.evidence));
    format!("tested: {}", parts.join("; "))
}
