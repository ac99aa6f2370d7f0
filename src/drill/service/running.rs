//! One copy of the client or service that drill starts, whether it is a process or a container.
//!
//! It does not judge, and does not decide when to start. Each copy needs its own scope and its own [`Launcher`].

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use anyhow::Result;
use derive_more::Display;
use nix::unistd::geteuid;

use super::container::{EngineCalls, Escape};
use super::container_options::{ContainerOptions, Party};
use super::log::{Log, Printed};
use super::process::{Launcher, Process};
use super::setup::Setup;
use super::tls_variables::TlsVariables;
use crate::cleanup::guard::{CleanupAction, Guard};
use crate::cleanup::service::ServiceId;
use crate::drill::options::scope_of_current_thread;
use crate::inject::Program;
use crate::linux::container::launch::{ContainerGroup, Network};
use crate::linux::process::cgroup::scope::container_parent_name;
use crate::linux::thread::lock;

/// Dropping it removes its processes and containers.
pub(crate) struct RunningService {
    /// The shell command that starts the service.
    pub(super) command: String,
    /// For a server's container, the command that starts it again with its files.
    command_after_kill: Option<String>,
    /// `None` in a drill of a peer, where the requests share the client's cgroup. The client is then its process group.
    id: Option<ServiceId>,
    pub(crate) container_options: ContainerOptions,
    engine_calls: Arc<EngineCalls>,
    run: Option<Process>,
    /// The first one that drill has found.
    pub(crate) escape: Option<Escape>,
    guard: Guard,
}

/// Processes or containers of the service may still be running.
#[derive(Debug, Display)]
#[display("{_0:#}")]
pub(crate) struct NotStopped(anyhow::Error);

impl std::error::Error for NotStopped {}

impl RunningService {
    /// A client that is its process group.
    pub(crate) fn new(command: &str, guard: &Guard) -> Self {
        Self::of_script(format!("exec {command}"), guard)
    }

    pub(super) fn of_script(command: String, guard: &Guard) -> Self {
        Self {
            command,
            command_after_kill: None,
            id: None,
            container_options: ContainerOptions::default(),
            engine_calls: Arc::default(),
            run: None,
            escape: None,
            guard: guard.clone(),
        }
    }

    /// Makes the service whatever runs in the cgroups of this thread. `network` and `variables` are those of its
    /// containers. Call this before preparing a fault or an observer, which would otherwise miss the containers' cgroup.
    pub(crate) fn create_cgroups(
        &mut self,
        setup: &Setup,
        network: Option<&Network>,
        mut variables: BTreeMap<String, String>,
    ) -> Result<ServiceId> {
        let cgroup = Program::cgroup_name(&scope_of_current_thread())?;
        self.engine_calls = Arc::clone(&setup.engine_calls);
        let Some(container) = &setup.container else {
            self.container_options = ContainerOptions::without_engine(setup, &self.guard)?;
            return self.register(ServiceId { cgroup, containers: None });
        };
        if container.engine.is_podman && !geteuid().is_root() {
            let directory = setup.work.value().into();
            self.guard.add(CleanupAction::RemoveAsEngine { engine: container.engine.clone(), directory })?;
        }
        let group = ContainerGroup { engine: container.engine.clone(), name: container_parent_name(&cgroup) };
        let id = self.register(ServiceId { cgroup, containers: Some(group.clone()) })?;
        let options = group.create(network)?;

        if let Some(etcd) = &setup.etcd {
            variables.extend(TlsVariables::new(etcd.tls_variables()).of(&self.command));
        }
        self.container_options = ContainerOptions::new(setup, &self.guard, &group.name, options, variables)?;
        if let Some(commands) = container.commands_with(&self.container_options.for_service, &group.name)? {
            self.command = format!("exec {}", commands.first);
            self.command_after_kill = commands.after_kill;
        }
        Ok(id)
    }

    fn register(&mut self, id: ServiceId) -> Result<ServiceId> {
        self.id = Some(id.clone());
        self.guard.add(CleanupAction::RemoveService(id.clone()))?;
        Ok(id)
    }

    /// Returns the time of the start.
    pub(crate) fn start(&mut self, launcher: &mut Launcher, log: &Arc<Mutex<Log>>) -> Result<Instant> {
        let log = Arc::clone(log);
        let process = launcher.spawn(&self.command, Party::Client, move |stream, line, is_complete| {
            let now = Instant::now();
            let mut log = lock(&log);
            let at = now - log.start;
            log.add_line(at, stream, line, is_complete);
        })?;
        Ok(self.run.insert(process).started())
    }

    /// From [`start`](Self::start) until [`finish_run`](Self::finish_run) or [`stop`](Self::stop).
    pub(crate) fn current_run(&self) -> Option<&Process> {
        self.run.as_ref()
    }

    /// The exit code of the command, if it has exited. Fails if a call of an engine has not started its container.
    pub(crate) fn exit(&mut self) -> Result<Option<u8>> {
        let exit = self.run.as_mut().map_or(Ok(None), Process::exit)?;
        self.engine_calls.check()?;
        Ok(exit)
    }

    /// After the command has exited, ends its process group. If a container is still running, stops the whole service.
    pub(super) fn finish_run(&mut self) -> Result<Printed> {
        let Some(run) = self.run.take() else { return Ok(Printed::default()) };
        if let Some(id @ ServiceId { containers: Some(_), .. }) = &self.id
            && !id.cgroups().workload()?.is_empty()
        {
            id.stop().map_err(NotStopped)?;
        }
        let printed = run.end()?;
        self.engine_calls.check()?;
        Ok(printed)
    }

    /// Fails with [`NotStopped`] unless all of its processes and containers are gone. Returns the output of the run, if
    /// there was one.
    pub(crate) fn stop(&mut self) -> Result<Option<Printed>> {
        self.look_for_escape();
        self.end(ServiceId::stop)
    }

    /// Sets [`escape`](Self::escape). Only a running command shows one.
    pub(super) fn look_for_escape(&mut self) {
        if let (Some(id), Some(run), None) = (&self.id, &self.run, &self.escape)
            && !self.engine_calls.are_ignored()
        {
            self.escape = Escape::find(id, run.shell());
        }
    }

    /// Like [`stop`](Self::stop), with SIGKILL.
    pub(crate) fn kill(&mut self) -> Result<Option<Printed>> {
        let Some(command) = &self.command_after_kill else { return self.end(ServiceId::kill) };
        self.command = format!("exec {command}");
        self.end(ServiceId::kill_processes)
    }

    fn end(&mut self, end_processes: fn(&ServiceId) -> Result<()>) -> Result<Option<Printed>> {
        let stopped = self.id.as_ref().map_or(Ok(()), end_processes);
        let printed = self.run.take().map(Process::end).transpose();
        stopped.map_err(NotStopped)?;
        printed
    }
}

impl Drop for RunningService {
    /// After an error, the guard tries again and reports it.
    fn drop(&mut self) {
        if let Some(id) = self.id.take()
            && id.remove().is_ok()
        {
            let _ = self.guard.done(&CleanupAction::RemoveService(id));
        }
    }
}
