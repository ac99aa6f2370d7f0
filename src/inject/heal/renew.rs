//! Extends leases.

use std::time::Duration;

use anyhow::{Context, Result, bail};

use super::delete::sweep;
use crate::error::Usage;
use crate::fault::{Lifetime, Name, in_place};
use crate::inject::companion;
use crate::inject::fault_plan::FaultPlan;
use crate::inject::read::active::ActiveFault;
use crate::inject::read::survey::{Surveyed, complete, faults_of};
use crate::inject::read::tables::outline;
use crate::inject::transaction::own;
use crate::linux::netlink::nft::{Nft, is_race};
use crate::nft::encode::{Builder, Finalized};
use crate::nft::renewed;

/// Resets the lease of the faults called `name` to expire `lease` from now. Returns the labels of their namespaces.
pub(crate) fn renew(found: &[Surveyed], name: &Name, lease: Duration) -> Result<Vec<String>> {
    Lifetime::Lease(lease).check().map_err(Usage)?;
    let selected = || faults_of(found).filter(|(_, fault)| fault.name == *name);
    for (surveyed, fault) in selected() {
        fault.require_meta().with_context(|| format!("cannot renew {name} {}", in_place(&surveyed.place.label)))?;
    }
    // A flapping fault also uses a lease, but its holder manages that lease.
    let is_renewable = |fault: &ActiveFault| fault.lease().is_some() && fault.owner.is_none();
    if let Some((surveyed, fault)) = selected().find(|(_, fault)| !is_renewable(fault)) {
        let until =
            if fault.owner.is_some() { "until the process holding it heals it or exits" } else { "until it is healed" };
        bail!("{name} {} has no lease to extend; it lasts {until}", in_place(&surveyed.place.label));
    }
    if let Some((surveyed, fault)) = selected().find(|(_, fault)| fault.has_expired()) {
        require_removed(surveyed, fault)?;
    }
    let companions = companion::find(found, |fault| fault.name == *name).check()?;
    for (surveyed, fault) in faults_of(&companions) {
        reset_lease(surveyed, fault, lease)?;
    }
    let mut labels = Vec::new();
    for (surveyed, fault) in selected() {
        if reset_lease(surveyed, fault, lease)? {
            labels.push(surveyed.place.label.clone());
        }
    }
    let changed = selected().map(|(surveyed, _)| surveyed).chain(&companions);
    for surveyed in changed {
        drop(sweep(&surveyed.nft));
    }
    Ok(labels)
}

/// Resets the lease of a fault whose tables belong to the socket `nft`. No other socket can change them.
pub(in crate::inject) fn renew_owned(plan: &FaultPlan, nft: &Nft, lease: Duration) -> Result<()> {
    Lifetime::Lease(lease).check().map_err(Usage)?;
    let name = &plan.fault.name;
    let place = in_place(&plan.place.label);
    if !matches!(plan.fault.lifetime, Lifetime::Lease(_)) {
        bail!("{name} {place} has no lease to extend; it lasts until the process holding it heals it or exits");
    }
    let fault = complete(nft, own(plan, nft)?.into_iter().collect())?.pop();
    let fault = fault.with_context(|| format!("{name} {place} was removed"))?;
    if fault.left.is_some_and(|left| left.is_zero()) {
        bail!("{name} {place} has expired; inject it again");
    }
    nft.commit(&renewal(&fault, lease)).context(place)
}

/// Refilling an empty gate would hide from the fault's holder that traffic has passed.
fn renewal(fault: &ActiveFault, lease: Duration) -> Finalized {
    let gate = renewed(lease);
    let mut batch = Builder::new(0);
    for family in &fault.families {
        batch.renew_if_whole(*family, &fault.name.table(), &gate);
    }
    batch.finalize()
}

/// Returns false if the fault was healed concurrently.
fn reset_lease(surveyed: &Surveyed, fault: &ActiveFault, lease: Duration) -> Result<bool> {
    match surveyed.nft.commit(&renewal(fault, lease)) {
        Err(error) if is_race(&error) => require_removed(surveyed, fault).map(|()| false),
        other => other.map(|()| true).with_context(|| in_place(&surveyed.place.label)),
    }
}

/// A fault that has just been removed also appears to have lost its lease.
fn require_removed(surveyed: &Surveyed, fault: &ActiveFault) -> Result<()> {
    if outline(&surveyed.nft)?.iter().any(|current| current.name == fault.name) {
        bail!("{} {} has expired; inject it again", fault.name, in_place(&surveyed.place.label));
    }
    Ok(())
}
