//! The evidence that the kernel alone has about a fault, for a process that did not inject it.
//!
//! It is weaker than a holder's: nothing has watched for leaks, and the sockets at the injection are unknown.

use anyhow::Result;

use super::verdict::{Cause, EarlyEnd, FaultEvidence};
use super::witness::{self, Recording};
use crate::fault::in_place;
use crate::inject::companion;
use crate::inject::read::active::ActiveFault;
use crate::inject::read::survey::{Surveyed, counted};

/// Call this before the heal, which erases the evidence.
pub(crate) fn listed_evidence(namespace: &Surveyed, fault: &ActiveFault) -> FaultEvidence {
    if let Some(defect) = find_defect(namespace, fault) {
        return ended(defect);
    }
    read_hits(namespace, fault).unwrap_or_else(|error| FaultEvidence::unverified(&error))
}

fn ended(end: EarlyEnd) -> FaultEvidence {
    FaultEvidence { early_ends: [end].into(), ..FaultEvidence::default() }
}

fn find_defect(namespace: &Surveyed, fault: &ActiveFault) -> Option<EarlyEnd> {
    if let Some(damage) = fault.damage() {
        return Some(Cause::Damaged.with(format!("{damage} {}", in_place(&namespace.place.label))));
    }
    fault.has_expired().then(EarlyEnd::expired_before_heal)
}

fn read_hits(namespace: &Surveyed, listed: &ActiveFault) -> Result<FaultEvidence> {
    // Raw counts include keepalives and health checks, so they prove nothing.
    let (Some(fault), Some(_)) = (listed.fault(), listed.checks) else {
        return Ok(ended(Cause::Unverified.with("another version of playdead injected it, so its hits are unknown")));
    };

    let mut packets = listed.hits().without_checks();
    let mut recording = Recording::default();
    witness::add_listed_tables(&mut recording, listed, &namespace.nft)?;
    for upstream in companion::find(std::slice::from_ref(namespace), |other| other.name == listed.name).check()? {
        for companion in counted(&upstream.nft, upstream.faults)? {
            packets = packets + companion.hits().without_checks();
            witness::add_listed_tables(&mut recording, &companion, &upstream.nft)?;
        }
    }

    let hit_by = witness::judge_listed(namespace, &fault, &recording)?;
    Ok(FaultEvidence { packets: Some(packets), hit_by, ..FaultEvidence::default() })
}
