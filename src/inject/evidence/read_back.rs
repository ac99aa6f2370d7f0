//! Compares a fault's tables in the kernel with the plan that was committed.

use std::time::Duration;

use anyhow::Result;

use crate::fault::in_place;
use crate::inject::evidence::verdict::{Cause, EarlyEnd};
use crate::inject::fault_plan::FaultPlan;
use crate::inject::read::survey::elements;
use crate::inject::read::tables::{Tables, named_chains};
use crate::inject::transaction::own;
use crate::linux::netlink::nft::Nft;
use crate::nft::encode::{ChainInfo, HEALING};
use crate::nft::{Chain, Family, GATE_SET, Set, Stmt, Table, Verdict};

/// Listing a larger set would delay the heal.
const MAX_LISTED_ELEMENTS: usize = 10_000;

/// Reports what another process has done to the plan's tables.
pub(in crate::inject) fn find_defect(plan: &FaultPlan, nft: &Nft) -> Result<Option<EarlyEnd>> {
    // Only their own socket can change owner tables.
    if plan.rules.tables.iter().all(|table| table.owner) {
        return Ok(None);
    }
    let place = in_place(&plan.place.label);
    let Some(found) = Tables::named(nft, &plan.fault.name)?.outline().pop() else { return Ok(Some(removed(plan))) };
    if !found.is(&plan.fault) {
        return Ok(Some(Cause::Replaced.with(format!("another process replaced the rules {place}"))));
    }
    for table in &plan.rules.tables {
        let chains = named_chains(nft, table, table.chains.iter().map(|chain| chain.name.as_str()).chain([HEALING]))?;
        if chains.is_empty() || !has_all_rules(table, &chains) || has_empty_set(table, nft)? {
            return Ok(Some(Cause::Damaged.with(format!("another process removed some of the rules {place}"))));
        }
    }
    Ok(None)
}

pub(in crate::inject) fn removed(plan: &FaultPlan) -> EarlyEnd {
    Cause::Removed.with(format!("another process removed the rules {}", in_place(&plan.place.label)))
}

/// The time until the first of the plan's tables stops matching packets. `None` if they are gone.
pub(in crate::inject) fn lease_left(plan: &FaultPlan, nft: &Nft) -> Result<Option<Duration>> {
    let found = own(plan, nft)?;
    let is_gated = |table: &&Table| {
        found.as_ref().is_some_and(|found| found.families.contains(&table.family))
            && table.sets.iter().any(|set| set.name == GATE_SET)
    };
    let mut left = Vec::new();
    for table in plan.rules.tables.iter().filter(is_gated) {
        let gate = elements(nft, table.family, &table.name, GATE_SET)?;
        left.push(gate.iter().filter_map(|element| element.expires_ms).max().unwrap_or(0));
    }
    Ok(left.into_iter().min().map(Duration::from_millis))
}

/// The kernel reports the sum of a chain's rules and of the rules that jump to it.
fn has_all_rules(table: &Table, found: &[ChainInfo]) -> bool {
    let find = |chain: &Chain| found.iter().find(|one| one.name == chain.name);
    let statements = || table.chains.iter().filter(|chain| find(chain).is_some()).flat_map(|chain| &chain.rules);
    let is_whole = |chain: &Chain| {
        let jumps_here =
            |stmt: &&Stmt| matches!(stmt, Stmt::Do(Verdict::Goto(name) | Verdict::Jump(name)) if *name == chain.name);
        let expected = chain.rules.len() + statements().flat_map(|rule| &rule.0).filter(jumps_here).count();
        // Some kernels delete a netdev chain together with its last device.
        let may_be_gone = table.family == Family::Netdev && chain.hook.is_some();
        find(chain).map_or(may_be_gone, |found| found.uses as usize >= expected)
    };
    found.iter().all(|chain| chain.name != HEALING) && table.chains.iter().all(is_whole)
}

fn has_empty_set(table: &Table, nft: &Nft) -> Result<bool> {
    let is_fixed = |set: &&Set| !set.timeout && (1..=MAX_LISTED_ELEMENTS).contains(&set.elements.len());
    for set in table.sets.iter().filter(is_fixed) {
        if elements(nft, table.family, &table.name, set.name)?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}
