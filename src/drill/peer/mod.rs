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
use crate::drill::stage::{Job, Jobs, Stage, Step, StepEnd};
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
        let rounds = self.rounds();
        let run = |job: Job, round: &Round, step: &Step| {
            job.run_step(&self.setup, step, |context| round.run(context, shared, None))
        };
        Jobs::run(stage, self.setup.options.jobs, with_faults(&rounds), <[_]>::len, |jobs, pass| {
            run_pass(jobs, &rounds[0], pass, run);
        });
        stage.keep_work_files(&self.setup, None);
    }
}

/// The rounds after the first, each with its number.
fn with_faults<'a>(rounds: &'a [Round<'a>]) -> Vec<(usize, &'a Round<'a>)> {
    rounds[1..].iter().map(|round| (round.number, round)).collect()
}

/// The first pass begins with the round without a fault.
fn run_pass(
    jobs: &Jobs,
    without_fault: &Round,
    rounds: &[(usize, &Round)],
    run: impl Fn(Job, &Round, &Step) -> StepEnd + Sync,
) {
    let run_round = |job: Job, number, round: &Round| {
        job.run_turns(number, round.name(), &round.describe(), |step| run(job, round, step));
    };
    if !jobs.is_second_pass {
        run_round(jobs.first(), without_fault.number, without_fault);
    }
    jobs.schedule(rounds, run_round);
}
