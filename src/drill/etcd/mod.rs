//! `drill --etcd`: one run of a service goes through the failures of an etcd cluster.
//!
//! Each job has its own cluster and service. There is one unless the user asks for more, because only a service that
//! gets every failure at its full length shows all the damage that builds up.

mod census;
mod health;
mod job;
mod judge;
mod needs;
mod plan;
mod report;
mod round;
mod split;

use std::sync::{Arc, Mutex};

use anyhow::{Context, Result};

use self::job::{Lab, Pass};
#[cfg(test)]
pub(super) use self::judge::{BeforeFailure, Census, Changes, Counts, FailedCheck, Grace, Observations, Recording};
use self::plan::Effect;
pub(crate) use self::plan::{IN_A_ROW, Plan};
pub(crate) use self::report::is_after_stop;
pub(super) use self::report::{ClusterSummary, EtcdReport, describe_verdict};
use self::split::{MAX_TURNS, Round, max_jobs, split_rounds};
use crate::cleanup::cancel::CancelToken;
use crate::drill::lab::{Etcd, LabConditions};
use crate::drill::options::{BASELINE_KIND, Gate, NO_FAULT, Options};
use crate::drill::service::{Launch, Setup};
use crate::drill::stage::{Jobs, Stage};
use crate::linux::thread::lock;
use crate::ops::Executor;
use crate::recorded_run::DryRun;

/// With fewer failures, `in-a-row` would take longer than their own rounds.
const MIN_SERIES: usize = 3;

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
    pub(super) launch: Launch,
    /// `None` on the user's cluster.
    labs: Option<PrivateLabs>,
    /// The first job takes it. `None` without any round.
    first_lab: Mutex<Option<Box<Lab>>>,
}

/// How to start the cluster of a job.
pub(crate) struct PrivateLabs {
    pub(crate) conditions: LabConditions,
    /// The number of hosts for copies.
    pub(crate) copies: u8,
    pub(crate) version: Option<String>,
}

impl EtcdOptions {
    /// The `kind` of each round in its report, in order.
    pub(super) fn round_names(&self) -> Vec<&'static str> {
        let mut names = Vec::new();
        if !self.plans.is_empty() {
            names.push(BASELINE_KIND);
        }
        names.extend(self.plans.iter().map(|plan| plan.name));
        names
    }

    /// The rounds with a fault, each with its number.
    fn numbered(&self) -> Vec<Round> {
        (2..).zip(self.plans.iter().copied()).collect()
    }

    /// The failures of `in-a-row`. A brief flap or long outage would only repeat the failure of another round.
    fn series(&self, gate: &Gate) -> Vec<&'static Plan> {
        let mut plans = self.plans.clone();
        plans.retain(|plan| plan.complication().is_none() && plan.effect() != Effect::Flapping);
        plans.retain(|plan| !gate.accepted.contains(&plan.name));
        plans
    }

    /// The rounds for the jobs to share. Several jobs add `in-a-row`, with the number after `last_round`.
    fn rounds_for_jobs(&self, options: &Options, last_round: usize) -> Vec<Round> {
        let mut rounds = self.numbered();
        if options.jobs > Some(1) && max_jobs(&rounds) > 1 && self.series(&options.gate).len() >= MIN_SERIES {
            rounds.push((last_round + 1, &IN_A_ROW));
        }
        rounds
    }

    /// The most jobs that can each get a round.
    pub(crate) fn max_jobs(&self, options: &Options) -> usize {
        max_jobs(&self.rounds_for_jobs(options, self.round_names().len()))
    }

    /// The dry run, with the `later` rounds at its end. It has no rules, because they depend on the members in use.
    pub(crate) fn list_rounds(&self, options: &Options, later: &[&'static str]) -> Result<DryRun> {
        let names_of = |etcd: &Self| [&etcd.round_names(), later].concat();
        let mut jobs = Vec::new();
        for share in split_rounds(&self.numbered(), options.jobs.unwrap_or(1), MAX_TURNS) {
            jobs.push(names_of(&Self { plans: share.iter().map(|(_, plan)| *plan).collect(), ..self.clone() }));
        }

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
    /// Validates the faults on the first job's cluster, which `connect` starts or reaches.
    pub(crate) fn new(
        mut options: Options,
        etcd: EtcdOptions,
        launch: Launch,
        labs: Option<PrivateLabs>,
        connect: impl FnOnce(&Options) -> Result<(Etcd, Executor)>,
    ) -> Result<Self> {
        options.jobs.get_or_insert(1);
        let version = labs.as_ref().and_then(|labs| labs.version.clone());
        let cluster = ClusterSummary { version, members: LabConditions::member_names() };
        let mut drill = Self { options, etcd, cluster, launch, labs, first_lab: Mutex::default() };
        if drill.etcd.plans.is_empty() {
            return Ok(drill);
        }

        let (cluster, executor) = connect(&drill.options)?;
        cluster.check_tools(&drill.etcd.plans)?;
        drill.cluster.members = cluster.names();
        let lab = drill.set_up(cluster, executor, 1)?;
        for kind in Plan::fault_kinds(&drill.etcd.plans) {
            lab.setup.rehearse(lab.setup.options.on_targets(lab.setup.options.fault(kind)), false)?;
        }
        drill.first_lab = Mutex::new(Some(Box::new(lab)));
        Ok(drill)
    }

    fn set_up(&self, cluster: Etcd, executor: Executor, job: usize) -> Result<Lab> {
        let mut options = self.options.clone();
        if options.may_have_several_jobs() {
            options = options.with_name_suffix(&format!("job{job}"));
        }
        let etcd = Arc::new(cluster);
        Ok(Lab { setup: Setup::new(options, executor, self.launch.clone())?.on_etcd(&etcd, job)?, etcd })
    }

    /// Only the first job of the first pass can be on the user's cluster.
    fn lab_for(&self, job: usize, cancel: &CancelToken) -> Result<Lab> {
        if job == 1
            && let Some(lab) = lock(&self.first_lab).take()
        {
            return Ok(*lab);
        }
        let labs = self.labs.as_ref().context("only private clusters allow several jobs")?;
        let (cluster, nodes) = Etcd::in_private_lab(&labs.conditions, labs.copies, cancel)?;
        self.set_up(cluster, Executor::direct(nodes), job)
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

    /// `last_round` is the number of the drill's last round, which may be one with two copies.
    pub(super) fn run(&self, stage: &Stage, last_round: usize) {
        let rounds = self.etcd.rounds_for_jobs(&self.options, last_round);
        if self.options.jobs > Some(1) && rounds.len() > 1 && max_jobs(&rounds) == 1 {
            stage.record.note("running 1 job, because damage can build up over these rounds".into());
        }
        Jobs::run(stage, self.options.jobs, rounds, max_jobs, |jobs, rounds| {
            let pass = Pass::new(self, rounds);
            jobs.start_all(|job| pass.run(job));
        });
    }

    pub(super) fn report(&self) -> EtcdReport {
        EtcdReport { cluster: self.cluster.clone(), options: self.etcd.clone(), limits: self.options.limits }
    }
}
