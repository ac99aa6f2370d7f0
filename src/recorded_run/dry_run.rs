//! The steps that `--dry-run` lists. Their rules stay in memory until all steps are validated, so their size is limited.

use std::time::Duration;

use anyhow::{Result, bail};

use crate::error::Usage;
use crate::fault::Partition;
use crate::ops::PlannedPart;

/// The rules that a step would commit.
#[derive(Default)]
pub(crate) struct Writes {
    pub(crate) partition: Option<Partition>,
    pub(crate) parts: Vec<PlannedPart>,
}

/// Maximum size of the rules that a dry run prints.
const MAX_RULES_BYTES: usize = 64 << 20;

pub(crate) struct DryRunStep {
    pub(crate) id: String,
    /// Its line in the scenario file, or 0 if it has none.
    pub(crate) line: usize,
    /// The start time, if the step sets one.
    pub(crate) at: Option<Duration>,
    pub(crate) earliest: Duration,
    pub(crate) text: String,
    /// `None` if the rules depend on the cluster's state at run time.
    pub(crate) writes: Option<Writes>,
}

#[derive(Default)]
pub(crate) struct DryRun {
    steps: Vec<DryRunStep>,
    rules_bytes: usize,
}

impl DryRun {
    pub(crate) fn add(&mut self, step: DryRunStep) -> Result<()> {
        if let Some(writes) = &step.writes {
            self.rules_bytes += writes.parts.iter().map(|part| part.rules.len()).sum::<usize>();
        }
        if self.rules_bytes > MAX_RULES_BYTES {
            bail!(Usage(format!(
                "--dry-run would print more than {} MiB of rules; use fewer steps",
                MAX_RULES_BYTES >> 20
            )));
        }
        self.steps.push(step);
        Ok(())
    }

    /// Adds a drill round without rules, which are known only at run time.
    pub(crate) fn add_round(&mut self, text: String, earliest: Duration) {
        let id = (self.steps.len() + 1).to_string();
        self.steps.push(DryRunStep { id, line: 0, at: None, earliest, text, writes: None });
    }

    pub(crate) fn steps(&self) -> &[DryRunStep] {
        &self.steps
    }
}
