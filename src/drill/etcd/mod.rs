//! `drill --etcd`: one run of a service goes through the failures of an etcd cluster.
//!
//! Each job has its own cluster and service. It must stay on one thread, whose ID names the cgroup of its service.

mod census;
mod health;
mod judge;
mod needs;
mod plan;
mod report;
mod round;
mod split;

use std::sync::Arc;
use std::thread;

use anyhow::{Error, Result, anyhow};

use self::census::{CensusLog, take_censuses};
use self::health::{HealthLog, watch_health};
#[cfg(test)]
pub(super) use self::judge::{BeforeFailure, Census, Changes, Counts, FailedCheck, Grace, Observations, Recording};
pub(crate) use self::plan::{Plan, Victims};
pub(crate) use self::report::is_after_stop;
pub(super) use self::report::{ClusterSummary, EtcdReport, describe_verdict};
use self::round::EtcdRounds;
use self::split::split_plans;
use crate::cleanup::cancel::CancelToken;
use crate::drill::lab::{Etcd, LabConditions};
use crate::drill::options::{BASELINE_KIND, NO_FAULT, Options};
use crate::drill::service::{Launch, Setup};
use crate::drill::stage::{Stage, StepEnd, step_id};
use crate::error::{Missing, Usage, is_of};
use crate::fault::joined;
use crate::linux::thread::{at_once, start_in};
use crate::ops::Executor;
use crate::recorded_run::DryRun;

const SHARED_FILES_ADVICE: &str = "with --jobs, several copies of the service run at once; if they share a fixed path, \
     move it into $PLAYDEAD_WORK, or omit --jobs";

/// The rounds with one copy, and the shell commands that run beside the requests.
#[derive(Debug, Clone, Default)]
pub(crate) struct EtcdOptions {
    /// Empty only with `--leads`.
    pub(crate) plans: Vec<&'static Plan>,
    pub(crate) always: Option<String>,
    pub(crate) when_alone: Option<String>,
}

pub(crate) struct EtcdDrill {
    /// The peers are not among them, because each job has its own members.
    pub(crate) options: Options,
    pub(crate) etcd: EtcdOptions,
    cluster: ClusterSummary,
    pub(super) jobs: Vec<Job>,
}

/// Dropping it removes its private cluster, but not its work directory.
pub(super) struct Job {
    /// Counted from 1. `None` for the only job, which no message names.
    number: Option<usize>,
    options: EtcdOptions,
    etcd: Arc<Etcd>,
    pub(super) setup: Setup,
}

impl EtcdOptions {
    /// The `kind` of each round in its report, in order.
    pub(super) fn round_names(&self) -> Vec<&'static str> {
        let baseline = (!self.plans.is_empty()).then_some(BASELINE_KIND);
        baseline.into_iter().chain(self.plans.iter().map(|plan| plan.name)).collect()
    }

    fn split(&self, jobs: usize) -> Vec<Self> {
        split_plans(&self.plans, jobs).into_iter().map(|plans| Self { plans, ..self.clone() }).collect()
    }

    /// The dry run, with the `later` rounds at its end. It has no rules, because they depend on the members in use.
    pub(crate) fn list_rounds(&self, options: &Options, later: &[&'static str]) -> Result<DryRun> {
        let names_of = |etcd: &Self| [&etcd.round_names(), later].concat();
        let jobs: Vec<_> = self.split(options.jobs).iter().map(names_of).collect();
        let mut listing = DryRun::default();
        for name in names_of(self) {
            let earlier_rounds = jobs.iter().find_map(|names| names.iter().position(|other| *other == name));
            let earliest = options.settle * u32::try_from(earlier_rounds.unwrap_or_default())?;
            listing.add_round(title(name), earliest);
        }
        Ok(listing)
    }
}

/// The title of a round's step.
pub(super) fn title(name: &str) -> String {
    if name == BASELINE_KIND { NO_FAULT } else { name }.into()
}

impl EtcdDrill {
    /// Calls `connect` once for each job, and validates the faults. Only the private cluster has a `version`.
    pub(crate) fn new(
        options: Options,
        etcd: EtcdOptions,
        launch: &Launch,
        version: Option<String>,
        connect: impl Fn(&Options) -> Result<(Etcd, Executor)> + Sync,
    ) -> Result<Self> {
        let shares = etcd.split(options.jobs);
        let tasks = shares.iter().map(|_| || connect(&options));
        let clusters = at_once(tasks.collect()).into_iter().collect::<Result<Vec<_>>>()?;
        let mut members = LabConditions::member_names();
        if let Some((cluster, _)) = clusters.first() {
            cluster.check_tools(&etcd.plans)?;
            members = cluster.names();
        }

        let count = shares.len();
        let mut jobs = Vec::new();
        for (number, (share, (cluster, executor))) in (1..).zip(shares.into_iter().zip(clusters)) {
            let cluster = Arc::new(cluster);
            let own =
                if options.jobs > 1 { options.with_name_suffix(&format!("job{number}")) } else { options.clone() };
            let setup = Setup::new(own, executor, launch.clone())?.on_etcd(&cluster, number)?;
            for kind in Plan::fault_kinds(&etcd.plans) {
                setup.rehearse(setup.options.on_targets(setup.options.fault(kind)), false)?;
            }
            jobs.push(Job { number: (count > 1).then_some(number), options: share, etcd: cluster, setup });
        }
        Ok(Self { options, etcd, cluster: ClusterSummary { version, members }, jobs })
    }

    pub(crate) fn plans_by_job(&self) -> impl Iterator<Item = &[&'static Plan]> {
        self.jobs.iter().map(|job| &job.options.plans[..])
    }

    pub(super) fn notes(&self) -> Vec<String> {
        let EtcdOptions { plans, always, when_alone } = &self.etcd;
        let mut notes = Vec::new();
        if when_alone.is_some() && !plans.iter().any(|plan| plan.leaves_service_alone()) {
            notes.push("--when-alone does not run; add all-refused or all-silent to --kinds".into());
        }
        if plans.is_empty() && self.options.service.is_some() {
            notes.push("--request does not run, because --kinds has only rounds with two copies".into());
        }
        if plans.is_empty() && always.is_some() {
            notes.push("--always does not run in the rounds with two copies".into());
        }
        notes
    }

    pub(super) fn run(&self, stage: &Stage) {
        for job in &self.jobs {
            if let Some(number) = job.number {
                let rounds = joined(job.options.plans.iter().map(|plan| plan.name), ", ");
                stage.record.note(format!("job {number} runs {rounds}"));
            }
        }
        stage.schedule(self.jobs.len(), self.jobs.iter().collect(), |job, _| job.run(stage, &self.etcd.plans));
        for job in &self.jobs {
            stage.keep_work_files(&job.setup, job.number.map(|number| format!("job{number}")).as_deref());
        }
    }

    pub(super) fn report(&self) -> EtcdReport {
        EtcdReport { cluster: self.cluster.clone(), options: self.etcd.clone(), limits: self.options.limits }
    }
}

impl Job {
    /// Runs its rounds in order, beside the health checks. Their positions in `all_plans` number the steps.
    fn run(&self, stage: &Stage, all_plans: &[&'static Plan]) -> Result<()> {
        let health = HealthLog::default();
        let census = CensusLog::default();
        let finished = CancelToken::new();
        thread::scope(|scope| {
            let _stop_watching = finished.cancel_on_drop();
            start_in(scope, || watch_health(&self.etcd, &health, &finished))?;
            start_in(scope, || take_censuses(&self.etcd, &health, &census, &finished))?;

            let mut rounds = EtcdRounds::new(&self.options, &self.etcd, &health, &census);
            self.run_without_fault(stage, &mut rounds);
            for (number, &plan) in (2..).zip(all_plans) {
                if self.options.plans.iter().any(|own| own.name == plan.name) {
                    stage.run_turns(number, |step| {
                        let end =
                            stage.run_step(&self.setup, plan.name, step, |context| rounds.run(Some(plan), context));
                        self.name_in_error(stage, end)
                    });
                }
            }
            rounds.end()
        })
    }

    /// This is step 1 in the first job, and 1.2, 1.3 in the others.
    fn run_without_fault(&self, stage: &Stage, rounds: &mut EtcdRounds) {
        let title = self.number.map_or(NO_FAULT.into(), |job| format!("{NO_FAULT} (job {job})"));
        let step = step_id(1, self.number.unwrap_or(1));
        let end = stage.run_step(&self.setup, &title, step, |context| rounds.run(None, context));
        let mut end = self.name_in_error(stage, end);
        if self.number.is_some() {
            end.error = end.error.map(advise_on_shared_files);
        }
        stage.add(end);
    }

    fn name_in_error(&self, stage: &Stage, mut end: StepEnd) -> StepEnd {
        if let Some(job) = self.number
            && !stage.cancel.is_cancelled()
            && let Some(error) = end.error.take()
        {
            // The drill's last line has only one job's error, and waits for the turns of the others.
            stage.record.note(format!("stopping after the running rounds, because job {job} had an error: {error:#}"));
            end.error = Some(error.context(format!("job {job}")));
        }
        end
    }
}

fn advise_on_shared_files(error: Error) -> Error {
    if is_of::<Usage>(&error) || is_of::<Missing>(&error) {
        return error;
    }
    anyhow!("{error:#}; {SHARED_FILES_ADVICE}")
}
