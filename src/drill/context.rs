//! What a drill needs to inject its faults and to start its commands.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context, Result};
use serde::Serialize;

use crate::cleanup::cancel::CancelToken;
use crate::cleanup::guard::{Guard, Script};
use crate::cleanup::work::WorkDirectory;
use crate::cluster::Aliases;
use crate::drill::container::SHARED_VARIABLE;
use crate::drill::etcd::{Etcd, ServiceHost};
use crate::drill::spec::Drill;
use crate::fault::{FaultRequest, HitCheck};
use crate::inject::{NetnsSelector, Sockets};
use crate::linux::process::privilege::Privilege;
use crate::ops::{self, Executor, Injection, PrepareOptions, Prepared, Subject, Subjects, TargetSelector, Targets};
use crate::record::{Event, Record, RoundReport};
use crate::recorded_run::Failure;
use crate::recorded_run::faults::Faults;

/// With this variable, the record also gets each recording. `scripts/record-drills` makes test fixtures of them.
const SAVE_RECORDINGS: &str = "PLAYDEAD_TEST_RECORDINGS";
/// The part of a pair's work directory that both copies use.
pub(super) const SHARED_SUBDIRECTORY: &str = "shared";

/// A drill that has at least one target.
pub(crate) struct Setup {
    /// Its peers and targets may be roles.
    pub(crate) drill: Drill,
    pub(super) executor: Executor,
    /// The cluster of `--etcd`.
    pub(super) etcd: Option<Etcd>,
    /// The privileges that the client and the request commands run with.
    pub(super) privilege: Privilege,
    pub(super) work: WorkDirectory,
    /// The working directory of those commands.
    directory: PathBuf,
}

/// A drill with nodes in place of its roles.
pub(super) struct Resolved {
    pub(super) drill: Drill,
    pub(super) roles: Aliases,
}

/// What one round works with. Rounds can run at the same time, so each has its own faults and its own step.
pub(super) struct RoundContext<'a> {
    pub(super) setup: &'a Setup,
    /// Adds events to `step`.
    pub(super) record: &'a Record,
    pub(super) cancel: &'a CancelToken,
    pub(super) faults: &'a Faults<'a>,
    pub(super) guard: &'a Guard,
    /// The number of the round's step in the record.
    pub(super) step: String,
}

impl RoundContext<'_> {
    /// Returns the reasons of a round that fails the drill.
    pub(super) fn record_report(&self, report: RoundReport) -> Result<(), Failure> {
        let report = self.setup.drill.gate.apply(report);
        let result = if report.fails_drill() { Err(Failure::Unmet(report.reasons.join("; "))) } else { Ok(()) };
        self.record.add(Event::Round(Box::new(report)));
        result
    }

    pub(super) fn save_recording(&self, round: &str, recording: &impl Serialize) -> Result<()> {
        if std::env::var_os(SAVE_RECORDINGS).is_some() {
            self.record.file(format!("output/{}.json", self.step), &serde_json::to_vec(&(round, recording))?);
        }
        Ok(())
    }
}

impl Setup {
    /// The setup of `--etcd`, whose peers are the members.
    pub(crate) fn on_etcd(mut drill: Drill, executor: Executor, etcd: Etcd, privilege: Privilege) -> Result<Self> {
        drill.request.peers = etcd.peers_of(&etcd.names()).into();
        // etcd never connects to its clients.
        drill.request.connects_to = Some(Vec::new());
        if drill.selectors.is_empty() {
            drill.selectors.push(TargetSelector::Namespace(NetnsSelector::Here));
        }
        if let Some(user) = privilege.user() {
            etcd.give_client_key_to(user)?;
        }
        Self::new(drill, executor, Some(etcd), privilege)
    }

    pub(crate) fn new(drill: Drill, executor: Executor, etcd: Option<Etcd>, privilege: Privilege) -> Result<Self> {
        let directory = std::env::current_dir().context("cannot read the working directory")?;
        let mut work = WorkDirectory::choose();
        work.is_for_containers = drill.container().is_some();
        Ok(Self { drill, executor, etcd, privilege, work, directory })
    }

    /// No round can use the setup afterwards. Its work directory stays.
    pub(super) fn remove_lab(&mut self) {
        self.etcd = None;
    }

    /// Looks up which nodes have the drill's roles now.
    pub(super) fn resolve_roles(&self) -> Result<Resolved> {
        let cluster = &self.executor.cluster;
        let mut drill = self.drill.clone();
        let mut roles = Aliases::default();
        if !ops::roles(cluster, &drill.request, &drill.selectors).is_empty() {
            let peers = drill.request.peers_and_filters().cloned().collect();
            roles = self.executor.resolve_roles(Subjects { peers, selectors: drill.selectors.clone() })?;
            ops::expand_aliases(&roles, &mut drill.request, &mut drill.selectors);
        }

        if drill.selectors.iter().any(|selector| selector.is_remote(cluster)) {
            // A remote commit is scheduled ahead, which would distort the times.
            Targets::open(cluster, &drill.selectors)?.require_local("drill")?;
        }
        Ok(Resolved { drill, roles })
    }

    /// Prepares a fault on the targets of a resolved drill.
    pub(super) fn prepare(
        &self,
        drill: &Drill,
        request: FaultRequest,
        dry_run: bool,
        sockets: &mut Sockets,
    ) -> Result<Prepared> {
        let subject = Subject::Fault { request, selectors: drill.selectors.clone(), seed: 0 };
        self.prepare_injection(&Injection { subject, flap: None }, dry_run, sockets)
    }

    pub(super) fn prepare_injection(
        &self,
        injection: &Injection,
        dry_run: bool,
        sockets: &mut Sockets,
    ) -> Result<Prepared> {
        // drill has its own evidence, so the commit need not wait for pending ACKs.
        let options = PrepareOptions {
            dry_run,
            is_step: true,
            hit_check: HitCheck::Observed,
            allows_no_hits: true,
            ..PrepareOptions::default()
        };
        self.executor.prepare(injection, options, sockets)
    }

    /// A script without a command, for the client, its requests and its checks.
    pub(super) fn script_template(&self) -> Script {
        let mut env = BTreeMap::new();
        env.insert(WorkDirectory::VARIABLE.into(), self.work.value());
        // A pager would wait for a key.
        env.insert("PAGER".into(), "cat".into());
        if let Some(etcd) = &self.etcd {
            env.extend(etcd.environment());
        }
        if let Some(options) = &self.drill.etcd {
            env.insert("PLAYDEAD_JOB".into(), options.job.to_string());
        }
        if self.drill.pair().is_some()
            && let Some(host) = self.etcd.as_ref().and_then(|etcd| etcd.service_hosts().first())
        {
            // The start script is the same for one copy and for two.
            env.extend(copy_variables(host, self.work.value(), self.work.value()));
        }
        Script { command: String::new(), env, directory: self.directory.clone(), via: None, as_caller: false }
    }

    /// The same for one of two copies.
    pub(super) fn script_template_on(&self, host: &ServiceHost) -> Script {
        let mut script = self.script_template();
        script.env.extend(copy_variables(host, self.work_of(&host.name), self.work_of(SHARED_SUBDIRECTORY)));
        // An inherited value would be the same for both copies.
        script.env.insert("HOSTNAME".into(), host.name.clone());
        script
    }

    pub(super) fn work_of(&self, subdirectory: &str) -> String {
        format!("{}/{subdirectory}", self.work.value())
    }
}

fn copy_variables(host: &ServiceHost, own_directory: String, shared_directory: String) -> [(String, String); 4] {
    [
        ("PLAYDEAD_COPY".into(), host.name.clone()),
        ("PLAYDEAD_ADDRESS".into(), host.address.to_string()),
        (WorkDirectory::VARIABLE.into(), own_directory),
        (SHARED_VARIABLE.into(), shared_directory),
    ]
}
