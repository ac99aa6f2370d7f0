//! `drill --etcd --leads`: tests the leader election of two copies of a service.
//!
//! Each round has its own lab, work directory and pair of copies, so none inherits keys, files or damage from another.

mod judge;
mod plan;
mod report;
mod round;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;

#[cfg(test)]
pub(super) use self::judge::PairRecording;
pub(crate) use self::plan::PairPlan;
pub(super) use self::report::LeadersReport;
use self::round::TestedMembers;
use crate::cleanup::guard::Guard;
use crate::drill::etcd::EtcdDrill;
use crate::drill::lab::{Etcd, LabConditions};
use crate::drill::service::{Launch, SHARED_SUBDIRECTORY, Setup};
use crate::drill::stage::{Stage, StepEnd};
use crate::ops::Executor;

#[derive(Debug, Clone)]
pub(crate) struct PairOptions {
    pub(crate) plans: Vec<&'static PairPlan>,
    /// The service, quoted for the shell.
    pub(crate) command: String,
    pub(crate) leads: String,
    pub(crate) ready: Option<String>,
    pub(crate) ready_within: Duration,
    /// Replaces the TTL of the copies' leases.
    pub(crate) ttl: Option<Duration>,
}

pub(crate) struct LeadersDrill {
    /// Runs first. It may have no rounds.
    pub(crate) with_one_copy: EtcdDrill,
    pub(crate) pair: PairOptions,
    pub(crate) conditions: LabConditions,
    pub(crate) launch: Launch,
}

impl PairOptions {
    pub(crate) fn round_names(&self) -> Vec<&'static str> {
        self.plans.iter().map(|plan| plan.name).collect()
    }
}

impl LeadersDrill {
    pub(super) fn run(&mut self, stage: &Stage) {
        self.with_one_copy.run(stage);
        if !self.pair.plans.is_empty() {
            // Frees the disk space for the labs of the pairs.
            self.with_one_copy.jobs.clear();
        }

        let first = 1 + self.with_one_copy.etcd.round_names().len();
        let rounds = (first..).zip(self.pair.plans.iter().copied()).collect();
        stage.schedule(self.with_one_copy.options.jobs, rounds, |(number, plan), job| {
            let mut tested = TestedMembers::default();
            stage.run_turns(number, |step| self.run_turn(stage, plan, &mut tested, step, job));
            Ok(())
        });
    }

    fn run_turn(
        &self,
        stage: &Stage,
        plan: &'static PairPlan,
        tested: &mut TestedMembers,
        step: String,
        job: usize,
    ) -> StepEnd {
        let (etcd, setup) = match self.create_lab(&step, job, stage.guard) {
            Ok(lab) => lab,
            Err(error) => return StepEnd { step, error: Some(error), ..StepEnd::default() },
        };
        let end = stage.run_step(&setup, plan.name, step, |context| {
            let report = round::run(plan, &self.pair, &etcd, tested, context)?;
            Ok(tested.add_turn(report))
        });
        if end.failed.is_some() {
            stage.keep_work_files(&setup, Some(plan.name));
        }
        setup.work.remove(stage.guard);
        end
    }

    /// The lab ends with the result.
    fn create_lab(&self, step: &str, job: usize, guard: &Guard) -> Result<(Arc<Etcd>, Setup)> {
        let options = self.with_one_copy.options.with_name_suffix(&format!("step{step}"));
        let (etcd, cluster) = Etcd::in_private_lab(&self.conditions)?;
        let etcd = Arc::new(etcd);

        let mut setup = Setup::new(options, Executor::direct(cluster), self.launch.clone())?.on_etcd(&etcd, job)?;
        setup.work.subdirectories = etcd.service_hosts().iter().map(|host| host.name.clone()).collect();
        setup.work.subdirectories.push(SHARED_SUBDIRECTORY.into());
        setup.work.create(guard, &setup.privilege)?;
        Ok((etcd, setup))
    }
}
