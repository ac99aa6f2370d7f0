//! What a drill needs to inject its faults and to start its commands.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::cleanup::cancel::CancelToken;
use crate::cleanup::guard::{Guard, Script};
use crate::cleanup::work::WorkDirectory;
use crate::drill::spec::Drill;
use crate::fault::{FaultRequest, HitCheck};
use crate::inject::Sockets;
use crate::linux::process::privilege::Privilege;
use crate::ops::{Executor, Injection, PrepareOptions, Prepared, Subject};
use crate::record::Record;
use crate::recorded_run::faults::Faults;

/// A drill whose roles are resolved, and which has at least one target.
pub(crate) struct Setup {
    pub(super) drill: Drill,
    pub(super) executor: Executor,
    /// The privileges that the client and the request commands run with.
    pub(super) privilege: Privilege,
    pub(super) work: WorkDirectory,
    /// The working directory of those commands.
    directory: PathBuf,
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
    pub(crate) fn new(drill: Drill, executor: Executor, privilege: Privilege) -> Result<Self> {
        let directory = std::env::current_dir().context("cannot read the working directory")?;
        Ok(Self { drill, executor, privilege, work: WorkDirectory::choose(), directory })
    }

    /// Prepares a fault on the targets of the drill.
    pub(super) fn prepare(&self, request: FaultRequest, dry_run: bool, sockets: &mut Sockets) -> Result<Prepared> {
        let subject = Subject::Fault { request, selectors: self.drill.selectors.clone(), seed: 0 };
        let options =
            PrepareOptions { dry_run, is_step: true, hit_check: HitCheck::Observed, ..PrepareOptions::default() };
        self.executor.prepare(&Injection { subject, flap: None }, options, sockets)
    }

    /// Builds the script for the client or a request command.
    pub(super) fn script(&self, command: &str) -> Script {
        let mut env = BTreeMap::new();
        env.insert(WorkDirectory::VARIABLE.into(), self.work.value());
        // A pager would wait for a key.
        env.insert("PAGER".into(), "cat".into());
        Script { command: command.to_owned(), env, directory: self.directory.clone(), via: None, as_caller: false }
    }
}
