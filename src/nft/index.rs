//! A summary of a namespace's tables, for finding a few faults among many without listing them again.

use std::collections::{BTreeMap, BTreeSet};

use super::Family;
use super::encode::TableInfo;
use crate::fault::{Bounds, Meta, Name, ResolvedPeer, marked_kind};

/// The `inet` table of each fault, and the tables of other programs in the IP families.
///
/// It may still list the tables of a closed socket, because the kernel deletes those without a new ruleset generation.
/// Use it to rule faults out, and read the remaining ones from the kernel.
#[derive(Debug, Default)]
pub(crate) struct TableIndex {
    faults: BTreeMap<String, FaultSummary>,
    foreign: BTreeSet<(u8, String)>,
}

/// The values of a fault that never change after its injection.
#[derive(Debug)]
pub(crate) struct FaultSummary {
    pub(crate) name: Name,
    /// `None` if this release cannot parse the table's comment.
    pub(crate) meta: Option<Meta>,
    /// Whether the kernel has tied its tables to a socket. Always false on a kernel without owner tables.
    pub(crate) has_owner: bool,
    bounds: Option<Bounds>,
}

impl FaultSummary {
    /// False only if the fault certainly affects none of these peers.
    pub(crate) fn may_overlap(&self, peers: &[ResolvedPeer]) -> bool {
        self.bounds.as_ref().is_none_or(|bounds| bounds.may_overlap(peers))
    }
}

impl TableIndex {
    pub(crate) const FAMILIES: [Family; 3] = [Family::Ip, Family::Ip6, Family::Inet];

    pub(crate) fn insert(&mut self, table: &TableInfo) {
        match marked(table) {
            Some((name, comment)) if table.family == Family::Inet as u8 => {
                let bounds = table.bounds.as_ref().and_then(|bounds| bounds.parse().ok());
                let meta = comment.parse().ok();
                let has_owner = table.owner.is_some();
                self.faults.insert(table.name.clone(), FaultSummary { name, meta, has_owner, bounds });
            }
            Some(_) => {}
            None => drop(self.foreign.insert((table.family, table.name.clone()))),
        }
    }

    /// Forgets the fault that has this `inet` table.
    pub(crate) fn remove(&mut self, table: &str) {
        self.faults.remove(table);
    }

    pub(crate) fn faults(&self) -> impl Iterator<Item = &FaultSummary> {
        self.faults.values()
    }

    /// The IP families in which there is a table that is not a fault's.
    pub(crate) fn foreign_families(&self) -> Vec<Family> {
        let has_foreign = |family: &Family| self.foreign.iter().any(|(number, _)| *number == *family as u8);
        Self::FAMILIES.into_iter().filter(has_foreign).collect()
    }
}

/// Returns the fault's name and the comment if the table belongs to playdead.
pub(crate) fn marked(table: &TableInfo) -> Option<(Name, &str)> {
    Name::of_table(&table.name).zip(table.comment.as_deref().filter(|comment| marked_kind(comment).is_some()))
}
