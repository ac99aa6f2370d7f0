//! Reports what the [leak check](crate::inject::evidence::leak) finds. One leak is enough, even in a large partition.

use super::Finding;
use super::view::FaultView;
use crate::inject::commit::local_fault::{LocalFault, LocalPart};

pub(super) fn traffic(view: &FaultView) -> Vec<Finding> {
    Vec::from_iter(view.committed.and_then(LocalFault::find_leak).map(Finding::Escape))
}

pub(super) fn traffic_if_due(view: &FaultView) -> Vec<Finding> {
    let Some(fault) = view.committed else { return Vec::new() };
    Vec::from_iter(fault.active_parts().find_map(LocalPart::find_leak_if_due).map(Finding::Escape))
}
