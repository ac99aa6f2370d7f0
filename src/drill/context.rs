//! What a drill needs to inject its faults and to start its commands.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::cleanup::cancel::CancelToken;
use crate::cleanup::guard::{Guard, Script};
use crate::cleanup::work::WorkDirectory;
use crate::cluster::Aliases;
use crate::drill::etcd::Etcd;
use crate::drill::spec::Drill;
use crate::fault::{FaultRequest, HitCheck};
use crate::inject::Sockets;
use crate::linux::process::privilege::Privilege;
use crate::ops::{self, Executor, Injection, PrepareOptions, Prepared, Subject, Subjects, Targets};
use crate::record::Record;
use crate::recorded_run::faults::Faults;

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

impl Setup {
    pub(crate) fn new(drill: Drill, executor: Executor, etcd: Option<Etcd>, privilege: Privilege) -> Result<Self> {
        let directory = std::env::current_dir().context("cannot read the working directory")?;
        let mut work = WorkDirectory::choose();
        work.is_for_containers = drill.container().is_some();
        Ok(Self { drill, executor, etcd, privilege, work, directory })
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
        let options =
            PrepareOptions { dry_run, is_step: true, hit_check: HitCheck::Observed, ..PrepareOptions::default() };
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
        Script { command: String::new(), env, directory: self.directory.clone(), via: None, as_caller: false }
    }
}
