//! `drill PEER`: runs a client once without a fault and once per failure. `server` runs the same rounds for `--server`.

mod judge;
mod plan;
mod report;
mod round;
mod server;

use std::time::Duration;

use anyhow::Result;

pub(crate) use self::plan::PeerOptions;
pub(super) use self::plan::Round;
pub(super) use self::report::PeerReport;
use self::round::{Shared, resolve_roles};
pub(crate) use self::server::ServerDrill;
use crate::drill::service::Setup;
use crate::drill::stage::{Stage, StepEnd};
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

    pub(super) fn run(&self, stage: &Stage) {
        let shared = &Shared::default();
        schedule(stage, self.rounds(), |round, _| {
            let step = round.number.to_string();
            stage.run_step(&self.setup, &round.describe(), step, |context| round.run(context, shared, None))
        });
        stage.keep_work_files(&self.setup, None);
    }
}

/// Runs the round without a fault, and then `--jobs` of the others at a time. `run` also gets the job's number.
fn schedule(stage: &Stage, mut rounds: Vec<Round>, run: impl Fn(&Round, usize) -> StepEnd + Sync) {
    let jobs = rounds[0].options.jobs;
    let with_faults = rounds.split_off(1);
    for batch in [rounds, with_faults] {
        stage.schedule(jobs, batch, |round, job| {
            stage.add(run(&round, job));
            Ok(())
        });
    }
}
