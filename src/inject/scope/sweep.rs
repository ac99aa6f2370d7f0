//! Removes the cgroups of scopes that no fault needs any more.

use std::collections::HashSet;
use std::time::Instant;

use super::identity::cgroup_name;
use crate::inject::netns::target::everywhere;
use crate::inject::read::survey::{READ_TIMEOUT, Survey, complete, faults_of};
use crate::inject::read::tables::outline;
use crate::linux::process::cgroup::Cgroup;
use crate::linux::process::cgroup::scope::{LockedCgroup, is_scope};

/// Puts processes back and removes their cgroups. A cgroup stays while a holder has locked it, or while it has
/// processes and a fault without a holder refers to it. A failure leaves it to the next sweep.
pub(crate) fn sweep() {
    let cgroups = Cgroup::root().map(|root| root.descendants()).unwrap_or_default();
    let mut needed = HashSet::new();
    for locked in cgroups.iter().filter(|cgroup| is_scope(cgroup)).filter_map(LockedCgroup::try_lock_exclusive) {
        let name = locked.cgroup.name().to_owned();
        if !locked.cgroup.members().is_empty() {
            // Only a reading after the lock proves that no fault needs it, because a fault is committed under a lock.
            if !needed.contains(&name) {
                let Some(current) = needed_without_holder() else { continue };
                needed = current;
            }
            if needed.contains(&name) {
                continue;
            }
        }
        locked.dissolve();
    }
}

/// The names of the cgroups that faults without a holder refer to. `None` if a namespace could not be read.
fn needed_without_holder() -> Option<HashSet<String>> {
    let read =
        |_: &_, nft: &_| complete(nft, outline(nft)?.into_iter().filter(|fault| fault.owner.is_none()).collect());
    let found = Survey::by(&mut everywhere().ok()?, true, &|| Instant::now() + READ_TIMEOUT, &read).check().ok()?;
    let unexpired = faults_of(&found).filter(|(_, fault)| !fault.has_expired());
    Some(unexpired.filter_map(|(_, fault)| cgroup_name(fault.scope.as_ref()?)).collect())
}
