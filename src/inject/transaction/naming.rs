//! Gives a fault the next free name if its derived name is taken. This happens during the commit, so it covers races.

use std::sync::Arc;

use anyhow::{Error, Result};

use crate::error::NameTaken;
use crate::fault::Name;
use crate::inject::fault_plan::{FaultPlan, FaultPlans, Naming};
use crate::inject::plan::Draft;
use crate::inject::preflight::Approved;
use crate::inject::read::active::ActiveFault;
use crate::linux::netlink::nft::Nft;
use crate::nft::compile;

impl Approved {
    /// For a part of a fault that a controller commits.
    pub(crate) fn for_controller(mut self) -> Self {
        for plan in self.plans_mut().filter(|plan| plan.naming == Naming::Derived) {
            plan.naming = Naming::DerivedUntilReady;
        }
        self
    }

    /// For a share whose name the controller has derived, and found to be free on all hosts.
    pub(crate) fn with_agreed_name(mut self) -> Self {
        for plan in self.plans_mut() {
            plan.naming = Naming::Agreed;
            plan.separate = true;
        }
        self
    }
}

/// Fails with [`NameTaken`] if the plan needs another name because of `other`.
pub(super) fn check_free(
    plan: &FaultPlan,
    nft: &Nft,
    other: &ActiveFault,
    can_restart: impl FnOnce() -> bool,
) -> Result<()> {
    if plan.naming == Naming::Fixed || other.name != plan.fault.name {
        return Ok(());
    }
    let is_taken = match other.owner {
        Some(owner) => plan.separate || owner != nft.port()?,
        None => plan.separate && other.is_active(),
    };
    if is_taken || (other.name.is_twin(plan.fault.kind) && !can_restart()) {
        return Err(NameTaken(other.name.to_string()).into());
    }
    Ok(())
}

/// After [`NameTaken`], gives the next name to all plans that have the taken one. Returns whether there were any.
pub(in crate::inject) fn take_next(plans: &mut FaultPlans, error: &Error) -> Result<bool> {
    let Some(Ok(taken)) = error.downcast_ref().map(|NameTaken(name)| name.parse::<Name>()) else { return Ok(false) };
    let Some(next) = taken.next_twin() else { return Ok(false) };
    let mut has_changed = false;
    for (plan, _) in plans.iter_mut().filter(|(plan, _)| plan.fault.name == taken && plan.naming != Naming::Agreed) {
        let inode = plan.place.ns.id()?.inode;
        for (companion, _) in &mut plan.companions {
            recompile_as(companion, next.companion(inode));
        }
        recompile_as(plan, next.clone());
        has_changed = true;
    }
    Ok(has_changed)
}

/// Keeps the names that a controller has been told.
pub(in crate::inject) fn settle(plans: &mut FaultPlans) {
    for (plan, _) in plans.iter_mut().filter(|(plan, _)| plan.naming == Naming::DerivedUntilReady) {
        plan.naming = Naming::Agreed;
    }
}

/// Copies of the plans that can be renamed and validated, but not committed.
pub(in crate::inject) fn trial_copies(plans: &FaultPlans) -> Result<FaultPlans> {
    let copy = |(plan, nft): &(FaultPlan, Arc<Nft>)| {
        let draft = Draft::new(plan.fault.clone(), plan.facts.clone(), plan.rules.clone());
        let copy = FaultPlan::new(plan.place.try_clone()?, draft);
        Ok((FaultPlan { naming: plan.naming, separate: plan.separate, ..copy }, Arc::clone(nft)))
    };
    plans.iter().map(copy).collect()
}

fn recompile_as(plan: &mut FaultPlan, name: Name) {
    plan.fault.name = name;
    if plan.has_rules() {
        plan.rules = compile(&plan.fault, &plan.facts);
    }
}
