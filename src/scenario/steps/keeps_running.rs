//! Ends a run as soon as a `keeps-running` command has exited, because the run can no longer pass.
//!
//! Steps must wait with [`Runner::sleep`]. Only node actions do not, so that no node is left half changed.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use derive_more::Display;

use super::POLL_INTERVAL;
use crate::linux::process::child::is_alive;
use crate::scenario::state::Runner;

/// The error that ends the steps. The background step reports the exit code.
#[derive(Debug, Display)]
#[display("stopped, because the command of step {step} has exited")]
pub(super) struct EarlyExit {
    step: String,
}

impl std::error::Error for EarlyExit {}

impl Runner<'_> {
    /// Fails with [`EarlyExit`] if a `keeps-running` command has exited.
    pub(super) fn require_running_commands(&self) -> Result<()> {
        for (step, shell) in &self.must_keep_running {
            if !is_alive((*shell).into()) {
                bail!(EarlyExit { step: step.clone() });
            }
        }
        Ok(())
    }

    /// Returns false after a signal. Fails with [`EarlyExit`] as soon as a `keeps-running` command exits.
    pub(super) fn sleep(&self, time: Duration) -> Result<bool> {
        let deadline = Instant::now() + time;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            if !self.cancel.sleep(left.min(POLL_INTERVAL)) {
                return Ok(false);
            }
            self.require_running_commands()?;
            if left <= POLL_INTERVAL {
                return Ok(true);
            }
        }
    }
}
