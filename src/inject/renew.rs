//! Extends leases.

use std::time::Duration;

use anyhow::{Context, Result, bail};

use super::active::{ActiveFault, Surveyed, faults_of, outline};
use super::removal::sweep;
use crate::error::Usage;
use crate::fault::{Lifetime, Name};
use crate::linux::nft::is_race;
use crate::nft::encode::Builder;
use crate::nft::renewed;

/// Lets the faults of this name last for `lease` from now on; gives the places where they are.
pub(crate) fn renew(found: &[Surveyed], name: &Name, lease: Duration) -> Result<Vec<String>> {
    Lifetime::Lease(lease).check().map_err(Usage)?;
    let meant = || faults_of(found).filter(|(_, fault)| fault.name == *name);
    // Each time that a fault comes and goes is a lease, too, but its process's own.
    let is_ours = |fault: &ActiveFault| fault.meta.lease.is_some() && fault.owner.is_none();
    if let Some((surveyed, fault)) = meant().find(|(_, fault)| !is_ours(fault)) {
        let until = if fault.owner.is_some() { "as long as the process that holds it" } else { "until it is healed" };
        bail!("{name} in {} has no lease to extend: it lasts {until}", surveyed.place.label);
    }
    if let Some((surveyed, _)) = meant().find(|(_, fault)| fault.has_expired())
        // What was removed while it was read seems to have expired.
        && outline(&surveyed.nft)?.iter().any(|there| there.name == *name)
    {
        bail!("{name} in {} has expired: apply it again", surveyed.place.label);
    }
    let set = renewed(lease);
    let mut places = Vec::new();
    for (surveyed, fault) in meant() {
        let mut batch = Builder::new(0);
        fault.families.iter().for_each(|family| batch.renew(*family, &fault.name.table(), &set));
        match surveyed.nft.commit(&batch.finalize()) {
            // Healed in this very moment.
            Err(error) if is_race(&error) => continue,
            other => other.with_context(|| format!("place {}", surveyed.place.label))?,
        }
        places.push(surveyed.place.label.clone());
        let _ = sweep(&surveyed.nft);
    }
    Ok(places)
}
