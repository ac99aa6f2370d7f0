//! Finds the witnesses of a fault whose start this process has not seen. The present sockets stand in for that start.

use std::collections::{BTreeSet, HashMap};
use std::time::Instant;

use anyhow::Result;

use super::judge::{AtEnd, AtStart, Observations, Recording};
use super::listing::sockets;
use super::name::Witness;
use super::read::{add_element, receivers};
use crate::fault::Fault;
use crate::inject::evidence::surroundings::Surroundings;
use crate::inject::plan::facts_of_listed;
use crate::inject::read::active::ActiveFault;
use crate::inject::read::facts;
use crate::inject::read::survey::{Surveyed, elements};
use crate::linux::netlink::nft::Nft;
use crate::linux::snapshot::Snapshot;
use crate::nft::encode::{family, parse_set, request_sets};
use crate::nft::{Family, Recorded};

/// The sets in which the faults of one namespace record flows, by the name of their tables.
pub(in crate::inject) struct RecordedSets(HashMap<String, Vec<RecordedSet>>);

struct RecordedSet {
    family: Family,
    name: String,
    event: Recorded,
}

impl RecordedSets {
    pub(in crate::inject) fn list(nft: &Nft) -> Result<Self> {
        let mut tables = HashMap::<_, Vec<_>>::new();
        for set in nft.list(&request_sets(), parse_set)? {
            let (Some(event), Some(family)) = (Recorded::of_name(&set.name), family(set.family)) else { continue };
            tables.entry(set.table).or_default().push(RecordedSet { family, name: set.name, event });
        }
        Ok(Self(tables))
    }

    /// Adds what the fault's tables have recorded, without the times.
    pub(in crate::inject) fn add_to(&self, recording: &mut Recording, fault: &ActiveFault, nft: &Nft) -> Result<()> {
        let table = fault.name.table();
        for set in self.0.get(&table).into_iter().flatten() {
            for element in elements(nft, set.family, &table, &set.name)? {
                add_element(recording, set.event, &element.key, Instant::now());
            }
        }
        Ok(())
    }
}

pub(in crate::inject) fn judge_listed(
    namespace: &Surveyed,
    fault: &Fault,
    recording: &Recording,
) -> Result<BTreeSet<Witness>> {
    if recording.is_empty() {
        return Ok(BTreeSet::new());
    }
    let ns = &namespace.place.ns;
    let target = Snapshot::of(ns);
    let facts = facts_of_listed(&target, fault, &facts::read(&target, Some(&namespace.nft))?)?;

    let start = AtStart {
        sockets: sockets(&Surroundings::new(ns, fault, &facts))?,
        addresses: target.ips()?.into_iter().collect(),
        ..AtStart::default()
    };
    let end =
        AtEnd { groups: target.multicast_groups()?, receivers: receivers(&target, |_| true)?, ..AtEnd::default() };
    Ok(Observations { fault, start: &start, recording, end: &end }.judge_without_history())
}
