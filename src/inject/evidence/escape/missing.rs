//! Detects rules that are missing in other namespaces. A holder needs none of this: it reads all of its parts back.

use std::collections::HashSet;

use super::Finding;
use super::view::{FaultView, Listed, ShareCount};
use crate::fault::PartitionExtent;
use crate::id::NetnsId;
use crate::inject::companion;
use crate::inject::evidence::verdict::Cause;
use crate::inject::read::active::ActiveFault;
use crate::inject::read::survey::{Surveyed, faults_of};

const COMPANION_MISSING: &str = "its rules in the NAT namespace are gone or not visible; inject it again";

/// A partition that has lost some of its shares.
pub(super) fn shares(view: &FaultView) -> Vec<Finding> {
    let mut findings = Vec::new();
    for ShareCount { found, expected } in view.listed().filter_map(count_local_shares).chain(view.remote_shares) {
        if found < expected {
            let text = format!(
                "only {found} of its {expected} namespaces still have rules (a node restarted, stopped or was healed)"
            );
            findings.push(Finding::escape(Cause::Removed, text));
        }
    }
    findings
}

/// `None` unless the fault is a partition within this host, and all of its shares would be visible.
fn count_local_shares(Listed { fault, listing, .. }: &Listed) -> Option<ShareCount> {
    let Some(PartitionExtent::Local(expected)) = fault.partition() else { return None };
    let mut namespaces = namespaces_with(fault, listing.selected);
    if namespaces.len() < expected {
        namespaces.extend(namespaces_with(fault, listing.whole_host()?));
    }
    Some(ShareCount { found: namespaces.len(), expected })
}

fn namespaces_with(fault: &ActiveFault, surveyed: &[Surveyed]) -> HashSet<NetnsId> {
    let shares = faults_of(surveyed).filter(|(_, other)| other.name == fault.name && other.since() == fault.since());
    shares.filter_map(|(namespace, _)| namespace.place.ns.id().ok()).collect()
}

/// A fault that has lost its companion in the NAT namespace.
pub(super) fn companions(view: &FaultView) -> Vec<Finding> {
    let incomplete = view.listed().filter(|listed| companion::is_missing(listed.namespace, listed.fault));
    incomplete.map(|_| Finding::escape(Cause::Removed, COMPANION_MISSING)).collect()
}
