//! Commits and rolls back a companion.
//!
//! A companion replaces faults only by name. Replacing by overlap would remove faults from a namespace that the user
//! did not select.

use anyhow::{Context, Result};

use super::super::fault_plan::FaultPlan;
use super::super::transaction::{RACE_TIMEOUT, delete_tables, restore, retry_on_race};
use crate::fault::{Name, NetnsFacts, in_place};
use crate::inject::read::active::ActiveFault;
use crate::inject::read::facts;
use crate::inject::read::survey::{complete, expired_to_delete};
use crate::inject::read::tables::search;
use crate::linux::netlink::nft::Nft;
use crate::linux::snapshot::Snapshot;
use crate::nft::Ruleset;
use crate::nft::encode::Builder;
use crate::nft::index::FaultSummary;

/// Adds the companion's rules, if it has any, and removes the `obsolete` companions. Returns those that it removed.
pub(in crate::inject) fn commit(plan: &FaultPlan, nft: &Nft, obsolete: &[Name]) -> Result<Vec<ActiveFault>> {
    if !plan.has_rules() && obsolete.is_empty() {
        return Ok(Vec::new());
    }
    swap(plan, nft, |old| old.name == plan.fault.name || obsolete.contains(&old.name), &[&plan.rules])
}

/// Reverses [`commit`].
pub(in crate::inject) fn undo(plan: &FaultPlan, nft: &Nft, replaced: &[ActiveFault]) -> Result<()> {
    let mut restored = Vec::new();
    for old in replaced {
        // A plan without rules has no facts.
        let facts = facts::read(&Snapshot::of(&plan.place.ns), Some(nft))?;
        let facts = NetnsFacts { support: plan.facts.support, holder: plan.facts.holder, ..facts };
        restored.extend(restore::restored(&plan.place.ns, old, &facts)?.map(|old| old.rules));
    }
    let is_own = |existing: &FaultSummary| {
        existing.name == plan.fault.name && existing.meta.as_ref().is_some_and(|meta| meta.since == plan.fault.since)
    };
    swap(plan, nft, is_own, &Vec::from_iter(&restored)).map(drop)
}

/// Replaces the old faults by the new rules in one transaction, which also deletes expired faults.
fn swap(
    plan: &FaultPlan,
    nft: &Nft,
    is_old: impl Fn(&FaultSummary) -> bool,
    new: &[&Ruleset],
) -> Result<Vec<ActiveFault>> {
    let attempt = || -> Result<Vec<ActiveFault>> {
        let mut batch = Builder::new(plan.facts.loopback);
        let generation = nft.generation()?;
        let old = complete(nft, search(nft, &is_old)?)?;
        let mut expired = expired_to_delete(nft)?;
        expired.retain(|fault| old.iter().all(|replaced| replaced.name != fault.name));
        if !old.is_empty() || !expired.is_empty() {
            batch.only_in(generation);
        } else if new.iter().all(|rules| rules.tables.is_empty()) {
            return Ok(old);
        }
        for fault in old.iter().chain(&expired) {
            delete_tables(&mut batch, fault);
        }
        for rules in new {
            batch.add(rules);
        }
        nft.commit(&batch.finalize()).map(|()| old)
    };
    retry_on_race(RACE_TIMEOUT, attempt).with_context(|| in_place(&plan.place.label))
}
