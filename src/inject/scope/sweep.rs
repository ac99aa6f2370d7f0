//! Removes the cgroups of scopes that no fault needs any more.

use std::cell::LazyCell;
use std::collections::HashSet;
use std::time::Instant;

use crate::inject::netns::target::everywhere;
use crate::inject::read::survey::{READ_TIMEOUT, Survey, complete, faults_of};
use crate::inject::read::tables::search;
use crate::linux::process::cgroup::Cgroup;
use crate::linux::process::cgroup::scope::{LockedCgroup, is_scope};

/// Puts processes back and removes their cgroups. A cgroup stays while a holder has locked it, or while it has
/// processes and a fault without a holder refers to it. A failure leaves it to the next sweep.
pub(crate) fn sweep() {
    let cgroups = Cgroup::root().map(|root| root.descendants()).unwrap_or_default();
    let unused: Vec<_> = cgroups.iter().filter(|cgroup| is_scope(cgroup)).filter_map(LockedCgroup::if_unused).collect();
    // Read after locking, because a process that injects such a fault keeps its lock until the commit.
    let needed = LazyCell::new(needed_without_holder);
    for locked in unused {
        let name = locked.cgroup.name().to_owned();
        let is_needed = || needed.as_ref().is_none_or(|needed| needed.contains(&name));
        if (locked.cgroup.members().is_empty() || !is_needed())
            && let Err(error) = locked.dissolve()
        {
            log::debug!("cannot remove the cgroup {name}: {error:#}");
        }
    }
}

/// The names of the cgroups that faults without a holder refer to. `None` if a namespace could not be read.
fn needed_without_holder() -> Option<HashSet<String>> {
    let read = |_: &_, nft: &_| complete(nft, search(nft, |fault| fault.owner.is_none())?);
    let found = Survey::by(everywhere().ok()?, true, || Instant::now() + READ_TIMEOUT, read).check().ok()?;
    let unexpired = faults_of(&found).filter(|(_, fault)| !fault.has_expired());
    Some(unexpired.filter_map(|(_, fault)| Some(fault.scope.as_ref()?.owner()?.1)).collect())
}
