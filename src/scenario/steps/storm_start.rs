//! Applies a storm's recovery check before the storm starts. A cluster that fails it without any fault would fail the
//! storm too, and the faults would be blamed.

use std::time::{Duration, Instant};

use super::{Steps, recovery_condition};
use crate::fault::time::seconds;
use crate::recorded_run::Failure;
use crate::scenario::file::{Condition, Test};

/// How long to wait without a note.
const SILENT_WAIT: Duration = Duration::from_secs(2);
/// A very short `--quiet-end` leaves no time for an election.
const MIN_WAIT: Duration = Duration::from_secs(5);

impl Steps<'_> {
    /// Fails if the steps must not run. A scenario from a file, or a storm without a recovery check, always passes.
    pub(in crate::scenario) fn check_storm_start(&mut self) -> Result<(), Failure> {
        let runner = &self.runner;
        let Some(recovery) = runner.context.plan.steps.iter().find_map(|planned| recovery_condition(&planned.step))
        else {
            return Ok(());
        };
        let (test, advice) = match &recovery.test {
            Test::Recovered(_) if runner.context.is_lab() => (Test::Recovered(Duration::ZERO), "repair the lab first"),
            Test::Recovered(_) => (
                Test::Recovered(Duration::ZERO),
                "repair the cluster, or add --check NAME=none for each node that does not belong to it",
            ),
            running => (running.clone(), "repair or stop that service first"),
        };
        let condition = Condition { test, within: None, stays: None };

        let Err(reason) = runner.check_condition(&condition, Instant::now(), SILENT_WAIT)? else { return Ok(()) };
        if runner.cancel.is_cancelled() {
            return Ok(());
        }
        let within = recovery.within.unwrap_or_default().max(MIN_WAIT);
        runner.record.note(format!("waiting up to {} for a healthy cluster: {reason}", seconds(within)));

        let Err(reason) = runner.check_condition(&condition, Instant::now(), within)? else { return Ok(()) };
        if runner.cancel.is_cancelled() {
            return Ok(());
        }
        let failure =
            format!("the cluster was unhealthy before the storm, so no fault was injected: {reason}; {advice}");
        self.failures.push(failure.clone());
        Err(Failure::Unmet(failure))
    }
}
