//! `drill PEER`: runs a client once without a fault and once per failure.

mod judge;
mod plan;
mod report;
mod round;

use std::time::Duration;

use anyhow::Result;

pub(crate) use self::plan::PeerOptions;
pub(super) use self::plan::Round;
pub(super) use self::report::PeerReport;
use self::round::{Shared, resolve_roles};
use crate::drill::service::Setup;
use crate::drill::stage::Stage;
use crate::recorded_run::{DryRun, DryRunStep, Writes};

pub(crate) struct PeerDrill {
    pub(crate) setup: Setup,
    pub(crate) peer: PeerOptions,
}

impl PeerDrill {
    pub(super) fn rounds(&self) -> Vec<Round<'_>> {
        self.peer.rounds(&self.setup.options)
    }

    /// Prepares every fault, so that a drill does not fail after several rounds. Lists the rounds only for a dry run.
    pub(crate) fn rehearse(&self, dry_run: bool) -> Result<DryRun> {
        let mut listing = DryRun::default();
        let mut earliest = Duration::ZERO;
        let options = resolve_roles(&self.setup)?.options;
        for round in self.peer.rounds(&options) {
            let mut parts = Vec::new();
            for fault in round.faults() {
                parts.extend(self.setup.rehearse(options.on_targets(fault), dry_run)?.describe()?.parts);
            }
            if dry_run {
                let id = round.number.to_string();
                let writes = Some(Writes { partition: None, parts });
                listing.add(DryRunStep { id, line: 0, at: None, earliest, text: round.describe(), writes })?;
            }
            earliest += round.shortest_duration();
        }
        Ok(listing)
    }

    /// Runs the round without a fault, and then `--jobs` of the others at a time.
    pub(super) fn run(&self, stage: &Stage) {
        let shared = &Shared::default();
        let mut without_fault = self.rounds();
        let with_faults = without_fault.split_off(1);
        for batch in [without_fault, with_faults] {
            stage.schedule(self.setup.options.jobs, batch, |round, _| {
                let step = round.number.to_string();
                stage.add(stage.run_step(&self.setup, &round.describe(), step, |context| round.run(context, shared)));
                Ok(())
            });
        }
        stage.keep_work_files(&self.setup, None);
    }
}
