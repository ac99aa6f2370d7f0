//! The evidence that the kernel alone has about a fault, for a process that did not inject it.
//!
//! It is weaker than a holder's: nothing has watched for leaks, and the sockets at the injection are unknown.

use anyhow::Result;

use super::verdict::{Cause, EarlyEnd, FaultEvidence};
use super::witness::{self, RecordedSets, Recording};
use crate::fault::in_place;
use crate::inject::companion;
use crate::inject::read::active::ActiveFault;
use crate::inject::read::survey::{Surveyed, counted};

/// Reads the evidence of the faults in one namespace. Use it before the heal, which erases the evidence.
pub(crate) struct ListedEvidence<'a> {
    namespace: &'a Surveyed,
    sets: Result<RecordedSets>,
}

impl<'a> ListedEvidence<'a> {
    pub(crate) fn of(namespace: &'a Surveyed) -> Self {
        Self { namespace, sets: RecordedSets::list(&namespace.nft) }
    }

    /// An expired fault keeps its hits. Only the caller knows whether its end was planned.
    pub(crate) fn read(&self, fault: &ActiveFault) -> FaultEvidence {
        if let Some(damage) = fault.damage() {
            return ended(Cause::Damaged.with(format!("{damage} {}", in_place(&self.namespace.place.label))));
        }
        match &self.sets {
            Ok(sets) => self.read_hits(sets, fault).unwrap_or_else(|error| FaultEvidence::unverified(&error)),
            Err(error) => FaultEvidence::unverified(error),
        }
    }

    fn read_hits(&self, sets: &RecordedSets, listed: &ActiveFault) -> Result<FaultEvidence> {
        // Some stored tables have only raw counts. Those include keepalives and health checks, so they prove nothing.
        let (Some(fault), Some(_)) = (listed.fault(), listed.checks) else {
            return Ok(FaultEvidence::default());
        };

        let mut packets = listed.hits().without_checks();
        let mut recording = Recording::default();
        sets.add_to(&mut recording, listed, &self.namespace.nft)?;
        for upstream in self.upstreams_of(listed)? {
            let upstream_sets = RecordedSets::list(&upstream.nft)?;
            for companion in counted(&upstream.nft, upstream.faults)? {
                packets = packets + companion.hits().without_checks();
                upstream_sets.add_to(&mut recording, &companion, &upstream.nft)?;
            }
        }

        let hit_by = witness::judge_listed(self.namespace, &fault, &recording)?;
        Ok(FaultEvidence { packets: Some(packets), hit_by, ..FaultEvidence::default() })
    }

    /// The namespaces that have a companion of the fault.
    fn upstreams_of(&self, listed: &ActiveFault) -> Result<Vec<Surveyed>> {
        if !listed.has_companion {
            return Ok(Vec::new());
        }
        companion::find(std::slice::from_ref(self.namespace), |other| other.name == listed.name).check()
    }
}

fn ended(end: EarlyEnd) -> FaultEvidence {
    FaultEvidence { early_ends: [end].into(), ..FaultEvidence::default() }
}
