//! What a drill needs to inject its faults and to start its commands.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, Result};

use super::container::{ContainerService, EngineCalls, SHARED_VARIABLE};
use super::footprint::Footprint;
use crate::cleanup::guard::Script;
use crate::cleanup::work::WorkDirectory;
use crate::drill::lab::{Etcd, LabHost, PrivateLab};
use crate::drill::options::Options;
use crate::fault::{FlapSchedule, HitCheck};
use crate::inject::{NetnsSelector, Sockets, apply_flap};
use crate::linux::container::launch::Network;
use crate::linux::process::privilege::Privilege;
use crate::ops::{Executor, Injection, PrepareOptions, Prepared, Subject, TargetSelector};

/// The part of a pair's work directory that both copies use.
pub(crate) const SHARED_SUBDIRECTORY: &str = "shared";
pub(super) const JOB_VARIABLE: &str = "PLAYDEAD_JOB";

/// How the user's commands start.
#[derive(Clone)]
pub(crate) struct Launch {
    pub(crate) privilege: Privilege,
    pub(crate) container: Option<ContainerService>,
    pub(crate) engine_calls: Arc<EngineCalls>,
}

/// One job of a drill has one setup, and so has each round of `--leads`.
pub(crate) struct Setup {
    /// They have at least one target. Their peers and targets may be roles.
    pub(crate) options: Options,
    pub(crate) executor: Executor,
    /// The cluster that the commands are told to use.
    pub(crate) etcd: Option<Arc<Etcd>>,
    /// Where they run, with a private cluster or `--server`.
    pub(crate) lab: Option<Arc<PrivateLab>>,
    pub(crate) privilege: Privilege,
    pub(crate) container: Option<ContainerService>,
    pub(crate) engine_calls: Arc<EngineCalls>,
    pub(crate) work: WorkDirectory,
    /// A script without a command, for the client, its requests and its checks.
    pub(crate) template: Script,
    pub(crate) footprint: Arc<Footprint>,
}

impl Setup {
    pub(crate) fn new(mut options: Options, executor: Executor, launch: Launch) -> Result<Self> {
        let Launch { privilege, container, engine_calls } = launch;
        if options.selectors.is_empty() {
            options.selectors.push(TargetSelector::Namespace(NetnsSelector::Here));
        }
        let mut work = WorkDirectory::choose();
        work.is_for_containers = container.is_some();

        // A pager would wait for a key.
        let env = BTreeMap::from([(WorkDirectory::VARIABLE.into(), work.value()), ("PAGER".into(), "cat".into())]);
        let directory = std::env::current_dir().context("cannot read the working directory")?;
        let template = Script { command: String::new(), env, directory, via: None, as_caller: false };
        Ok(Self {
            options,
            executor,
            etcd: None,
            lab: None,
            privilege,
            container,
            engine_calls,
            work,
            template,
            footprint: Arc::default(),
        })
    }

    /// Makes the members the peers. `job` differs between the setups that are in use at the same time.
    pub(crate) fn on_etcd(mut self, etcd: &Arc<Etcd>, job: usize) -> Result<Self> {
        self.options.request.peers = etcd.peers_of(&etcd.names()).into();
        // etcd never connects to its clients.
        self.options.request.connects_to = Some(Vec::new());
        if let Some(user) = self.privilege.user() {
            etcd.give_client_key_to(user)?;
        }

        self.template.env.extend(etcd.environment());
        self.template.env.insert(JOB_VARIABLE.into(), job.to_string());
        if let Some(lab) = etcd.lab() {
            self = self.in_lab(Arc::clone(lab));
        }
        if let [first, _second, ..] = etcd.lab().map_or(&[][..], |lab| &lab.hosts) {
            // The start script is the same for one copy and for two.
            self.template.env.extend(copy_variables(first, self.work.value(), self.work.value()));
        }
        Ok(Self { etcd: Some(Arc::clone(etcd)), ..self })
    }

    pub(super) fn in_lab(mut self, lab: Arc<PrivateLab>) -> Self {
        if self.options.may_have_several_jobs() {
            self.footprint = Arc::new(Footprint::watching_files(self.work.is_for_containers));
        }
        Self { lab: Some(lab), ..self }
    }

    pub(crate) fn prepare(
        &self,
        mut subject: Subject,
        mut flap: Option<FlapSchedule>,
        dry_run: bool,
        sockets: &mut Sockets,
    ) -> Result<Prepared> {
        if let (Some(schedule), Subject::Fault { request, .. }) = (flap, &mut subject) {
            flap = Some(apply_flap(schedule, &mut request.lifetime)?);
        }
        // drill has its own evidence, so the commit need not wait for pending ACKs.
        let options = PrepareOptions {
            dry_run,
            is_step: true,
            hit_check: HitCheck::Observed,
            allows_no_hits: true,
            ..PrepareOptions::default()
        };
        self.executor.prepare(&Injection { subject, flap }, options, sockets)
    }

    /// Prepares a fault without committing it. Except in a dry run, the kernel also validates the rules.
    pub(crate) fn rehearse(&self, subject: Subject, dry_run: bool) -> Result<Prepared> {
        let mut prepared = self.prepare(subject, None, dry_run, &mut Sockets::default())?;
        if !dry_run {
            prepared.validate()?;
        }
        Ok(prepared)
    }

    /// Empty outside a private lab.
    pub(crate) fn service_hosts(&self) -> &[LabHost] {
        self.lab.as_ref().map_or(&[], |lab| &lab.hosts)
    }

    /// The network of a single copy. `None` for this host's.
    pub(crate) fn service_network(&self) -> Option<&Network> {
        Some(&self.service_hosts().first()?.network)
    }

    /// The template for one of several copies.
    pub(crate) fn template_on(&self, host: &LabHost) -> Script {
        let mut script = self.template.clone();
        script.env.extend(copy_variables(host, self.work_of(&host.name), self.work_of(SHARED_SUBDIRECTORY)));
        // An inherited value would be the same for both copies.
        script.env.insert("HOSTNAME".into(), host.name.clone());
        script
    }

    pub(crate) fn work_of(&self, subdirectory: &str) -> String {
        format!("{}/{subdirectory}", self.work.value())
    }
}

fn copy_variables(host: &LabHost, own_directory: String, shared_directory: String) -> [(String, String); 4] {
    [
        ("PLAYDEAD_COPY".into(), host.name.clone()),
        ("PLAYDEAD_ADDRESS".into(), host.address.to_string()),
        (WorkDirectory::VARIABLE.into(), own_directory),
        (SHARED_VARIABLE.into(), shared_directory),
    ]
}
