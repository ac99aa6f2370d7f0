//! Reports what the [leak check](crate::inject::evidence::leak) finds. One leak is enough, even in a large partition.

use super::Finding;
use super::view::{FaultView, LeakChecks};

pub(super) fn traffic(view: &FaultView) -> Vec<Finding> {
    Vec::from_iter(view.leak_checks.and_then(LeakChecks::find_leak).map(Finding::Escape))
}

pub(super) fn traffic_if_due(view: &FaultView) -> Vec<Finding> {
    Vec::from_iter(view.leak_checks.and_then(LeakChecks::find_leak_if_due).map(Finding::Escape))
}
