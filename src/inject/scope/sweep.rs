//! Removes the cgroups of scopes and moved servers that no fault needs any more.

use std::time::Instant;

use anyhow::Result;

use super::identity::cgroup_name;
use crate::inject::netns::target::everywhere;
use crate::inject::read::active::ActiveFault;
use crate::inject::read::survey::{READ_TIMEOUT, Survey, complete};
use crate::inject::read::tables::outline;
use crate::linux::netlink::nft::Nft;
use crate::linux::process::cgroup::Cgroup;
use crate::linux::process::cgroup::scope::{LockedCgroup, is_scope};

/// Puts processes back and removes their cgroups. A cgroup stays while a holder has locked it, or while it has
/// processes and a fault without a holder refers to it. A failure leaves it to the next sweep.
pub(crate) fn sweep() {
    sweep_with_socket(None);
}

/// Like [`sweep`], but opens no second socket in the namespace of `socket`. Right after a heal, closing that would wait
/// for an RCU grace period.
pub(super) fn sweep_with_socket(socket: Option<&Nft>) {
    let cgroups = Cgroup::root().map_or_default(|root| root.descendants());
    let mut faults = Vec::new();
    for locked in cgroups.iter().filter(|cgroup| is_scope(cgroup)).filter_map(LockedCgroup::try_lock_exclusive) {
        let Ok(members) = locked.cgroup.members() else { continue };
        if !members.is_empty() {
            // Only a reading after the lock proves that no fault needs it, because a fault is committed under a lock.
            if !is_needed(&locked.cgroup, &faults) {
                let Ok(current) = faults_without_holder(socket) else { continue };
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

/// The faults of all namespaces that have neither a holder nor expired.
fn faults_without_holder(socket: Option<&Nft>) -> Result<Vec<ActiveFault>> {
    let mut faults = Vec::new();
    let mut socket_netns = None;
    if let Some(socket) = socket {
        faults = read_without_holder(socket)?;
        socket_netns = Some(socket.namespace()?.id()?);
    }

    let mut others = everywhere()?.filter(|target| match (target, socket_netns) {
        (Ok(target), Some(id)) => target.ns.id().ok() != Some(id),
        _ => true,
    });
    let survey = Survey::by(&mut others, true, &|| Instant::now() + READ_TIMEOUT, &|_, nft| read_without_holder(nft));
    faults.extend(survey.check()?.into_iter().flat_map(|namespace| namespace.faults));

    faults.retain(|fault| !fault.has_expired());
    Ok(faults)
}

fn read_without_holder(nft: &Nft) -> Result<Vec<ActiveFault>> {
    complete(nft, outline(nft)?.into_iter().filter(|fault| fault.owner.is_none()).collect())
}
