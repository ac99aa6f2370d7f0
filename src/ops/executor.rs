//! Runs each operation in this process, or in `sudo playdead session` if this process lacks the privileges.

use std::sync::{Arc, Mutex};

use anyhow::{Result, bail};

use super::doctor::{self, Finding};
use super::heal::{HealReport, expand_services, heal_with_evidence};
use super::health::HealthWatch;
use super::inside::Inside;
use super::observer::ObserverHandle;
use super::prepared::{Plans, Prepared};
use super::probe::probe_from;
use super::renew::{RenewReport, renew};
use super::request::{HealRequest, HealthRequest, ProbeCall, RenewRequest, Subjects};
use super::request::{Injection, ObserveRequest, PrepareOptions, Subject};
use super::roles::resolve_roles;
use super::status::{StatusReport, status};
use super::subject::{add_node_ports, resolve_remote_peers};
use super::sudo::{Call, Sudo};
use super::targets::{SearchSelector, TargetSelector, Targets};
use super::verify::{VerifyReport, verify_from};
use crate::cluster::{Access, Aliases, Cluster, EtcdCluster, ExportedCluster};
use crate::error::Missing;
use crate::fault::ProgramScope;
use crate::id::ProcessId;
use crate::inject::{FaultContext, Program, Sockets};
use crate::linux::thread::lock;
use crate::probe::Report;
use crate::session::sudo::RootSession;

#[derive(Clone)]
pub(crate) struct Executor {
    pub(crate) cluster: Arc<Cluster>,
    sudo: Option<Sudo>,
    /// The commands of `--scope command`, which stay in their cgroup between faults.
    commands: Arc<Mutex<Option<Program>>>,
}

/// The certificates and credentials that the root session will need. It cannot read the caller's files itself.
#[derive(Clone, Copy, Default)]
pub(crate) struct Credentials {
    pub(crate) of_nodes: bool,
    pub(crate) of_etcd_urls: bool,
}

impl Executor {
    pub(crate) fn direct(cluster: Arc<Cluster>) -> Self {
        Self { cluster, sudo: None, commands: Arc::default() }
    }

    pub(crate) fn through(root: Arc<RootSession>, cluster: Arc<Cluster>, credentials: Credentials) -> Result<Self> {
        let sudo = Sudo(root);

        let mut exported = ExportedCluster::new(&cluster);
        if credentials.of_nodes {
            exported.load_access()?;
        }
        let etcd_access = Box::new(if credentials.of_etcd_urls { EtcdCluster::access()? } else { Access::default() });
        let verbose = log::log_enabled!(log::Level::Debug);
        sudo.call::<()>(&Call::Open { cluster: exported, etcd_access, verbose })?;
        Ok(Self { sudo: Some(sudo), ..Self::direct(cluster) })
    }

    /// Resolves the peers, compiles the rules for each target and runs the safety checks. Commits no rules.
    pub(crate) fn prepare(
        &self,
        injection: &Injection,
        options: PrepareOptions,
        sockets: &mut Sockets,
    ) -> Result<Prepared> {
        let Some(sudo) = &self.sudo else { return injection.prepare(&self.cluster, options, sockets) };
        let sent = self.without_remote_names(injection)?;
        sudo.call::<()>(&Call::Prepare(Box::new(sent), options))?;
        Ok(Prepared {
            plans: Plans::Sudo(sudo.clone()),
            flap: injection.flap,
            replaces: false,
            // The root session watches the nodes.
            context: FaultContext::default(),
        })
    }

    /// Resolves the peers that are remote nodes, which the root session cannot reach.
    fn without_remote_names(&self, injection: &Injection) -> Result<Injection> {
        let mut resolved = injection.clone();
        let Subject::Fault { request, selectors, seed } = &mut resolved.subject else { return Ok(resolved) };
        if request.peers.iter().any(|peer| peer.name().is_some()) {
            resolve_remote_peers(&self.cluster, Arc::make_mut(&mut request.peers), selectors, *seed)?;
            // Only the root session can see the sockets of local nodes.
            add_node_ports(&self.cluster, request, |name| self.cluster.is_remote_node(name))?;
        }
        resolve_remote_peers(&self.cluster, &mut request.with, selectors, *seed)?;
        resolve_remote_peers(&self.cluster, &mut request.except, selectors, *seed)?;
        Ok(resolved)
    }

    /// Moves a new process into the scope of a command, before it executes its program. Does nothing for other scopes.
    pub(crate) fn add_to_scope(&self, scope: &ProgramScope, pid: ProcessId) -> Result<()> {
        if !matches!(scope, ProgramScope::Command(_)) {
            return Ok(());
        }
        if let Some(sudo) = &self.sudo {
            return sudo.call(&Call::AddToScope { scope: scope.clone(), pid });
        }
        let mut commands = lock(&self.commands);
        let program = commands.take().map_or_else(|| Program::prepare(scope), Ok)?;
        commands.insert(program).add(pid)
    }

    /// Starts observing a client's sockets. Also returns notes for the user.
    pub(crate) fn observe(&self, request: ObserveRequest) -> Result<(ObserverHandle, Vec<String>)> {
        ObserverHandle::start(self.sudo.as_ref(), &self.cluster, request)
    }

    /// The nodes that have the roles among the subjects now.
    pub(crate) fn resolve_roles(&self, subjects: Subjects) -> Result<Aliases> {
        match &self.sudo {
            Some(sudo) if !self.cluster.has_remote_members() => sudo.call(&Call::ResolveRoles(subjects)),
            _ => resolve_roles(&self.cluster, &subjects.peers, &subjects.selectors, 0),
        }
    }

    pub(crate) fn find_inside(&self, place: TargetSelector) -> Result<Inside> {
        match &self.sudo {
            Some(sudo) => sudo.call(&Call::FindInside(place)),
            None => Inside::find(&self.cluster, &place),
        }
    }

    pub(crate) fn status(&self, search: SearchSelector) -> Result<StatusReport> {
        if let Some(sudo) = &self.sudo {
            return sudo.call(&Call::Status(search));
        }
        let (scope, skipped) = search.open(&self.cluster)?;
        let mut report = status(&self.cluster, scope)?;
        skipped.add_to(&mut report.notes, &mut report.errors);
        Ok(report)
    }

    pub(crate) fn heal(&self, search: SearchSelector, mut request: HealRequest) -> Result<HealReport> {
        if let Some(sudo) = &self.sudo {
            return sudo.call(&Call::Heal(search, request));
        }
        request.names = expand_services(&self.cluster, request.names)?;
        let (scope, skipped) = search.open(&self.cluster)?;
        let mut report = heal_with_evidence(&self.cluster, scope, &request)?;
        report.judge(&request);
        report.require_fault_if_strict(&request);
        skipped.add_to(&mut report.notes, &mut report.errors);
        Ok(report)
    }

    pub(crate) fn renew(&self, search: SearchSelector, request: RenewRequest) -> Result<RenewReport> {
        if let Some(sudo) = &self.sudo {
            return sudo.call(&Call::Renew(search, request));
        }
        let (scope, skipped) = search.open(&self.cluster)?;
        let mut report = renew(scope, &request)?;
        skipped.add_to(&mut report.notes, &mut report.errors);
        Ok(report)
    }

    /// Probes peers from the only place.
    pub(crate) fn probe(&self, selectors: Vec<TargetSelector>, mut probe: ProbeCall) -> Result<Report> {
        let Some(sudo) = &self.sudo else { return probe_from(&self.cluster, &selectors, probe) };
        resolve_remote_peers(&self.cluster, &mut probe.request.peers, &selectors, 0)?;
        sudo.call(&Call::Probe(selectors, probe))
    }

    /// Verifies active faults.
    pub(crate) fn verify(&self, search: SearchSelector, mut probe: ProbeCall) -> Result<VerifyReport> {
        let Some(sudo) = &self.sudo else { return verify_from(&self.cluster, &search, probe) };
        resolve_remote_peers(&self.cluster, &mut probe.request.peers, search.selectors(), 0)?;
        sudo.call(&Call::Verify(search, probe))
    }

    pub(crate) fn doctor(&self, selectors: Vec<TargetSelector>) -> Result<Vec<Finding>> {
        match &self.sudo {
            Some(sudo) => sudo.call(&Call::Doctor(selectors)),
            None => doctor::examine_all(Targets::open(&self.cluster, &selectors)?),
        }
    }

    /// Validates the members, and returns notes about names that may be mistyped.
    pub(crate) fn watch_health(&self, request: HealthRequest) -> Result<(HealthWatch, Vec<String>)> {
        let Some(sudo) = &self.sudo else { return HealthWatch::direct(Arc::clone(&self.cluster), &request) };
        // The root session gets neither remote members nor check commands, which would change the verdict.
        if request.etcd.is_none() {
            self.require_plain_members()?;
        }
        Ok((HealthWatch::through(sudo.clone()), sudo.call(&Call::WatchHealth(request))?))
    }

    fn require_plain_members(&self) -> Result<()> {
        for member in self.cluster.members() {
            let feature = match (member.via(), member.check_command()) {
                (Some(_), _) => "checking local and remote nodes together",
                (None, Some(_)) => "running a check command in the node's namespace",
                (None, None) => continue,
            };
            bail!(Missing::new(format!("node {}: {feature} needs root", member.name)).use_sudo());
        }
        Ok(())
    }
}
