//! Removes the cgroups of scopes and moved servers that no fault needs any more.

use std::time::Instant;

use super::identity::cgroup_name;
use crate::inject::netns::target::everywhere;
use crate::inject::read::active::ActiveFault;
use crate::inject::read::survey::{READ_TIMEOUT, Survey, complete};
use crate::inject::read::tables::outline;
use crate::linux::process::cgroup::Cgroup;
use crate::linux::process::cgroup::scope::{LockedCgroup, is_scope};

/// Puts processes back and removes their cgroups. A cgroup stays while a holder has locked it, or while it has
/// processes and a fault without a holder refers to it. A failure leaves it to the next sweep.
pub(crate) fn sweep() {
    let cgroups = Cgroup::root().map(|root| root.descendants()).unwrap_or_default();
    let mut faults = Vec::new();
    for locked in cgroups.iter().filter(|cgroup| is_scope(cgroup)).filter_map(LockedCgroup::try_lock_exclusive) {
        if !locked.cgroup.members().is_empty() {
            // Only a reading after the lock proves that no fault needs it, because a fault is committed under a lock.
            if !is_needed(&locked.cgroup, &faults) {
                let Some(current) = faults_without_holder() else { continue };
                faults = current;
            }
            if is_needed(&locked.cgroup, &faults) {
                continue;
            }
        }
        locked.dissolve();
    }
}

fn is_needed(cgroup: &Cgroup, faults: &[ActiveFault]) -> bool {
    faults.iter().any(|fault| {
        let is_scope = fault.scope.as_ref().and_then(cgroup_name).is_some_and(|name| name == cgroup.name());
        is_scope || fault.moved.as_ref().zip(cgroup.id()).is_some_and(|(moved, id)| moved.may_include(id))
    })
}

/// The faults that have neither a holder nor expired. `None` if a namespace could not be read.
fn faults_without_holder() -> Option<Vec<ActiveFault>> {
    let read =
        |_: &_, nft: &_| complete(nft, outline(nft)?.into_iter().filter(|fault| fault.owner.is_none()).collect());
    let found = Survey::by(&mut everywhere().ok()?, true, &|| Instant::now() + READ_TIMEOUT, &read).check().ok()?;
    Some(found.into_iter().flat_map(|namespace| namespace.faults).filter(|fault| !fault.has_expired()).collect())
}
