//! When the holder of a fault checks it for leaks.
//!
//! A connection that has closed leaves no counts, so the holder also checks while the fault is active. The intervals
//! grow, because a session can hold hundreds of faults.

use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

use anyhow::Result;

use super::local_fault::{LocalFault, LocalPart};
use crate::inject::evidence::escape::LeakChecks;
use crate::inject::evidence::leak::{Baseline, CheckedFault, describe_failure};
use crate::inject::evidence::verdict::{Cause, EarlyEnd};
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
    pub(super) fn gap(&self) -> Option<String> {
        self.gap.get().cloned()
    }

    fn or_gap<T>(&self, result: Result<Option<T>>) -> Option<T> {
        result.unwrap_or_else(|error| {
            self.gap.get_or_init(|| describe_failure(&error));
            None
        })
    }
}

impl LocalPart {
    /// Call this while the rules are active. `None` if there is nothing to check.
    pub(in crate::inject) fn leak_baseline(&self) -> Option<Baseline> {
        self.leaks.or_gap(CheckedFault::of_plan(&self.plan).baseline())
    }

    /// Call this once a steady fault has closed its connections.
    pub(super) fn start_leak_watch(&self) {
        if let Some(baseline) = self.leak_baseline() {
            self.leaks.steady.get_or_init(|| baseline);
        }
    }

    pub(in crate::inject) fn has_leak_watch(&self) -> bool {
        self.leaks.steady.get().is_some()
    }

    /// Records a leak since the baseline. The caller must not have deactivated the rules since then.
    pub(in crate::inject) fn check_for_leaks_since(&self, baseline: &Baseline) {
        if self.leaks.found.get().is_some() {
            return;
        }
        // Traffic after the end of the rules is no leak. That end is final, so it can be ruled out afterwards.
        if let Some(text) = self.leaks.or_gap(CheckedFault::of_plan(&self.plan).describe_leaks(baseline))
            && self.is_certainly_active()
        {
            self.leaks.found.get_or_init(|| Cause::Leaked.with(text));
        }
    }

    fn find_leak(&self) -> Option<EarlyEnd> {
        if let Some(baseline) = self.leaks.steady.get() {
            *lock(&self.leaks.last_check) = baseline.taken.elapsed();
            self.check_for_leaks_since(baseline);
        }
        self.leaks.found.get().cloned()
    }

    fn find_leak_if_due(&self) -> Option<EarlyEnd> {
        let last_check = *lock(&self.leaks.last_check);
        let due = self.leaks.steady.get()?.taken + last_check + (last_check / 2).min(MAX_INTERVAL);
        if due <= Instant::now() { self.find_leak() } else { None }
    }
}

impl LeakChecks for LocalFault {
    fn find_leak(&self) -> Option<EarlyEnd> {
        self.active_parts().find_map(LocalPart::find_leak)
    }

    fn find_leak_if_due(&self) -> Option<EarlyEnd> {
        self.active_parts().find_map(LocalPart::find_leak_if_due)
    }
}
