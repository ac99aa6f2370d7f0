//! `drill --leads`: tests the leader election of two copies of a service.
//!
//! Each round has its own lab, work directory and pair of copies, so none inherits keys, files or damage from another.

mod judge;
mod plan;
mod report;
mod round;

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;

#[cfg(test)]
pub(super) use self::judge::PairRecording;
pub(crate) use self::plan::{Coordinator, PairPlan};
pub(super) use self::report::LeadersReport;
use self::round::{LabCoordinator, TestedMembers};
use crate::drill::etcd::EtcdDrill;
use crate::drill::lab::{Etcd, LabConditions};
use crate::drill::options::Options;
use crate::drill::service::{Launch, SHARED_SUBDIRECTORY, ServerOptions, Setup};
use crate::drill::stage::{Job, Jobs, Stage, Step, StepEnd};
use crate::ops::Executor;

#[derive(Debug, Clone)]
pub(crate) struct PairOptions {
    pub(crate) plans: Vec<&'static PairPlan>,
    pub(crate) coordinator: Coordinator,
    /// The service, quoted for the shell.
    pub(crate) command: String,
    pub(crate) leads: String,
    pub(crate) ready: Option<String>,
    pub(crate) ready_within: Duration,
    /// Replaces the TTL of the copies' leases. `--server` requires it.
    pub(crate) ttl: Option<Duration>,
}

pub(crate) struct LeadersDrill {
    pub(crate) options: Options,
    pub(crate) pair: PairOptions,
    pub(crate) launch: Launch,
    pub(crate) labs: Labs,
}

/// What the lab of each round has beside the copies.
pub(crate) enum Labs {
    /// `with_one_copy` runs first. It may have no rounds.
    Etcd {
        conditions: LabConditions,
        with_one_copy: Box<EtcdDrill>,
    },
    Server(Box<ServerOptions>),
}

impl PairOptions {
    pub(crate) fn round_names(&self) -> Vec<&'static str> {
        self.plans.iter().map(|plan| plan.name).collect()
    }
}

impl LeadersDrill {
    pub(crate) fn with_one_copy(&self) -> Option<&EtcdDrill> {
        if let Labs::Etcd { with_one_copy, .. } = &self.labs { Some(with_one_copy) } else { None }
    }

    pub(super) fn round_names(&self) -> Vec<&'static str> {
        [self.with_one_copy().map_or_default(|drill| drill.etcd.round_names()), self.pair.round_names()].concat()
    }

    pub(super) fn report(&self) -> LeadersReport {
        LeadersReport {
            with_one_copy: self.with_one_copy().map(EtcdDrill::report),
            rounds: self.pair.plans.len(),
            limit: self.options.limits.for_gaps(),
        }
    }

    pub(super) fn run(&self, stage: &Stage) {
        let count = self.round_names().len();
        if let Some(with_one_copy) = self.with_one_copy() {
            with_one_copy.run(stage, count);
        }

        let mut rounds: Vec<_> = (1 + count - self.pair.plans.len()..).zip(self.pair.plans.iter().copied()).collect();
        if self.options.may_have_several_jobs() {
            rounds.sort_by_key(|(_, plan)| Reverse(plan.length_in_ttls()));
        }
        Jobs::run(stage, self.options.jobs, rounds, <[_]>::len, |jobs, rounds| {
            jobs.schedule(rounds, |job, number, plan| {
                let mut tested = TestedMembers::default();
                job.run_turns(number, plan.name, plan.name, |step| {
                    self.run_turn(job, plan, &mut tested, step).unwrap_or_else(|error| step.end_with(error))
                });
            });
        });
    }

    /// Fails if it cannot create the lab, which ends with the turn.
    fn run_turn(&self, job: Job, plan: &'static PairPlan, tested: &mut TestedMembers, step: &Step) -> Result<StepEnd> {
        let stage = job.jobs.stage;
        let options = self.options.with_name_suffix(&format!("step{}", step.id));
        let etcd;
        let (mut setup, coordinator) = match &self.labs {
            Labs::Etcd { conditions, .. } => {
                let (started, cluster) = Etcd::in_private_lab(conditions, plan.copies(), stage.cancel)?;
                etcd = Arc::new(started);
                let setup = Setup::new(options, Executor::direct(cluster), self.launch.clone())?;
                (setup.on_etcd(&etcd, job.number)?, LabCoordinator::Etcd(&etcd))
            }
            Labs::Server(server) => {
                (server.create_lab(options, &self.launch, plan.copies(), job.number)?, LabCoordinator::Server(server))
            }
        };
        setup.work.subdirectories = setup.service_hosts().iter().map(|host| host.name.clone()).collect();
        setup.work.subdirectories.push(SHARED_SUBDIRECTORY.into());
        setup.work.create(stage.guard, &setup.privilege)?;

        let end = job.run_step(&setup, step, |context| {
            let report = round::run(plan, &self.pair, coordinator, tested, context)?;
            Ok(tested.add_turn(report))
        });
        if end.failed.is_some() {
            stage.keep_work_files(&setup, Some(plan.name));
        }
        setup.work.remove(stage.guard);
        Ok(end)
    }
}
