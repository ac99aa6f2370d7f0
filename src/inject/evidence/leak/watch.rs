//! When the holder of a fault checks it for leaks.
//!
//! A connection that has closed leaves no counts, so the holder also checks while the fault is active. The intervals
//! grow, because a session can hold hundreds of faults.

use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use anyhow::Result;

use super::{Baseline, CheckedFault, describe_failed_leak_check};
use crate::inject::evidence::shared::SharedReadings;
use crate::inject::evidence::surroundings::Surroundings;
use crate::inject::evidence::verdict::{Cause, EarlyEnd};
use crate::inject::fault_plan::FaultPlan;
use crate::linux::thread::lock;

const MAX_INTERVAL: Duration = Duration::from_secs(10);

/// The leak check of a fault in one namespace.
#[derive(Default)]
pub(in crate::inject) struct LeakWatch {
    /// Set for a steady fault. A flap has a baseline for each active phase.
    steady: OnceLock<Baseline>,
    /// The age of the baseline at the last check.
    last_check: Mutex<Duration>,
    found: OnceLock<EarlyEnd>,
    /// Set if a check has failed.
    gap: OnceLock<String>,
}

impl LeakWatch {
    /// Call this while the rules are active. `None` if there is nothing to check.
    pub(in crate::inject) fn baseline(&self, plan: &FaultPlan, surroundings: &Surroundings) -> Option<Baseline> {
        self.or_gap(CheckedFault::of_plan(plan).baseline(surroundings))
    }

    /// Call this once a steady fault has closed its connections.
    pub(in crate::inject) fn start(&self, plan: &FaultPlan, surroundings: &Surroundings) {
        if plan.has_rules()
            && plan.fault.hit_check.is_judged()
            && let Some(baseline) = self.baseline(plan, surroundings)
        {
            self.steady.get_or_init(|| baseline);
        }
    }

    pub(in crate::inject) fn is_started(&self) -> bool {
        self.steady.get().is_some()
    }

    /// Whether a steady fault should be checked again.
    pub(in crate::inject) fn is_due(&self) -> bool {
        let Some(baseline) = self.steady.get() else { return false };
        let last_check = *lock(&self.last_check);
        baseline.taken.elapsed() >= last_check + (last_check / 2).min(MAX_INTERVAL)
    }

    /// Checks a steady fault now. Returns the first leak that any check has found.
    pub(in crate::inject) fn check(
        &self,
        plan: &FaultPlan,
        shared: &SharedReadings,
        is_active: impl FnOnce() -> bool,
    ) -> Option<EarlyEnd> {
        if let Some(baseline) = self.steady.get() {
            *lock(&self.last_check) = baseline.taken.elapsed();
            self.check_since(baseline, plan, shared, is_active);
        }
        self.found.get().cloned()
    }

    /// Records a leak since the baseline. The caller must not have deactivated the rules since then.
    pub(in crate::inject) fn check_since(
        &self,
        baseline: &Baseline,
        plan: &FaultPlan,
        shared: &SharedReadings,
        is_active: impl FnOnce() -> bool,
    ) {
        if self.found.get().is_some() {
            return;
        }
        // Traffic after the end of the rules is no leak. That end is final, so it can be ruled out afterwards.
        if let Some(text) = self.or_gap(CheckedFault::of_plan(plan).describe_leaks(baseline, shared))
            && is_active()
        {
            self.found.get_or_init(|| Cause::Leaked.with(text));
        }
    }

    pub(in crate::inject) fn gap(&self) -> Option<String> {
        self.gap.get().cloned()
    }

    fn or_gap<T>(&self, result: Result<Option<T>>) -> Option<T> {
        result.unwrap_or_else(|error| {
            self.gap.get_or_init(|| describe_failed_leak_check(&error));
            None
        })
    }
}
