//! Reports what the [leak check](crate::inject::evidence::leak) finds. One leak is enough, even in a large partition.

use super::Finding;
use super::view::FaultView;

pub(super) fn traffic(view: &FaultView) -> Vec<Finding> {
    let Some((checks, shared)) = view.leak_checks else { return Vec::new() };
    Vec::from_iter(checks.find_leak(shared).map(Finding::Escape))
}

pub(super) fn traffic_if_due(view: &FaultView) -> Vec<Finding> {
    let Some((checks, shared)) = view.leak_checks else { return Vec::new() };
    Vec::from_iter(checks.find_leak_if_due(shared).map(Finding::Escape))
}
