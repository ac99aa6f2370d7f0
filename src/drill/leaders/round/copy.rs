//! One of the copies of `--leads`: its processes, and whether it is ready.
//!
//! A copy is whatever runs in its cgroups. It must connect to the coordinator from there, which shows that a freeze or a kill will
//! reach the program.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::cleanup::cancel::CancelToken;
use crate::cleanup::service::ServiceId;
use crate::drill::lab::{LabHost, Relay};
use crate::drill::leaders::{Coordinator, PairOptions};
use crate::drill::service::{
    CheckRun, ContainerOptions, Launcher, Log, RepeatedCommand, RunningService, freeze, kill_departed,
};
use crate::drill::stage::RoundContext;
use crate::fault::Kind;
use crate::id::Inode;
use crate::inject::Flow;
use crate::linux::thread::{lock, on_own_thread};
use crate::ops::{Subject, TargetSelector};

/// Without `--ready`, a copy is ready this long after it has connected to the coordinator.
const READY_AFTER_CONNECT: Duration = Duration::from_secs(3);
const READY_INTERVAL: Duration = Duration::from_millis(500);
const MIN_LASTING: Duration = Duration::from_secs(2);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);

pub(super) struct ServiceCopy {
    pub(super) name: String,
    ready: Option<RepeatedCommand>,
    /// The last run of `--ready` since [`check_readiness`](Self::check_readiness) has turned it on.
    readiness: Option<CheckRun>,
    is_checking_readiness: bool,
    /// Dropped after the check, because it removes the check's containers too.
    pub(super) service: RunningService,
    pub(super) id: ServiceId,
    /// Dropped after the processes, which are in its observer's cgroup.
    launcher: Launcher,
    pub(super) log: Arc<Mutex<Log>>,
    /// When drill saw the current run reach the coordinator.
    connected: Option<Instant>,
    /// In how many samples each endpoint of etcd has answered it. `None` while drill is not counting.
    answers: Option<BTreeMap<SocketAddr, usize>>,
    next_sample: Instant,
    /// Whether processes were still running after one of its exits.
    pub(super) has_left_processes: bool,
}

impl ServiceCopy {
    /// Does not start the copy. It writes to the transcript of `round_log`.
    pub(super) fn prepare(
        context: &RoundContext,
        options: &PairOptions,
        host: &LabHost,
        round_log: &Log,
    ) -> Result<Self> {
        // A thread's ID and start time name the cgroup, so each cgroup needs a new thread. It need not stay.
        on_own_thread("copy", || {
            let setup = context.setup;
            let mut service = RunningService::new(&options.command, context.guard);
            let id = service.create_cgroups(setup, Some(&host.network), setup.template_on(host).env)?;
            let ready_timeout = setup.options.limits.for_gaps();
            Ok(Self {
                name: host.name.clone(),
                ready: options.ready.as_ref().map(|ready| RepeatedCommand::new(ready, READY_INTERVAL, ready_timeout)),
                readiness: None,
                is_checking_readiness: false,
                launcher: launcher_on(context, host, service.container_options.clone())?,
                service,
                id,
                log: Arc::new(Mutex::new(round_log.for_copy(&host.name))),
                connected: None,
                answers: None,
                next_sample: Instant::now(),
                has_left_processes: false,
            })
        })
    }

    pub(super) fn log(&self) -> MutexGuard<'_, Log> {
        lock(&self.log)
    }

    pub(super) fn set_up(&mut self, command: &str, timeout: Duration, cancel: &CancelToken) -> Result<()> {
        self.launcher.set_up(command, timeout, &self.log, cancel)
    }

    pub(super) fn start(&mut self) -> Result<()> {
        // The traffic of the previous run must not count for this one.
        self.sample()?;
        self.connected = None;
        self.check_readiness(false);
        self.service.start(&mut self.launcher, &self.log).map(drop)
    }

    /// Fails with `MissedFreeze` if a process has left its cgroups.
    pub(super) fn freeze(&mut self) -> Result<()> {
        freeze(&self.id, &mut self.launcher)
    }

    pub(super) fn kill(&mut self) -> Result<()> {
        kill_departed(&self.id, &mut self.launcher)?;
        self.service.kill().map(drop)
    }

    /// If the command has exited, kills the processes that it has left, as systemd and container engines do, and
    /// describes the exit.
    pub(super) fn take_exit(&mut self) -> Result<Option<String>> {
        let Some(code) = self.service.exit()? else { return Ok(None) };
        self.has_left_processes |= !self.id.cgroups().workload()?.is_empty();
        let printed = self.service.kill()?.unwrap_or_default();

        let mut log = self.log();
        let now = log.start.elapsed();
        log.add_exit(now, code, &printed);
        Ok(log.last_exit.clone())
    }

    /// Looks for its first connection to the coordinator, counts the answers, and runs `--ready` if that is on.
    pub(super) fn poll(&mut self) -> Result<()> {
        Relay::check_file_limit()?;
        let needs_samples = self.connected.is_none() || self.answers.is_some();
        if needs_samples && self.is_running() && Instant::now() >= self.next_sample {
            self.sample()?;
        }
        self.launcher.read_usage()?;

        let Some(ready) = &mut self.ready else { return Ok(()) };
        if let Some(run) = ready.take_ended_run(&self.launcher)? {
            if self.readiness.as_ref().is_none_or(|last| last.failure != run.failure) {
                lock(&self.log).write("--ready", run.failure.as_deref().unwrap_or("ok"));
            }
            self.readiness = Some(run);
        }
        if ready.is_due() {
            ready.spawn(&mut self.launcher, |_, _, _| {})?;
        }
        Ok(())
    }

    /// Adds its traffic since the last sample to the log.
    pub(super) fn sample(&mut self) -> Result<()> {
        let sample = self.launcher.observer.sample()?;
        let answered = sample.exchanges.iter().filter(|exchange| exchange.is_peer && exchange.flow != Flow::Sent);
        let endpoints: BTreeSet<_> = answered.map(|exchange| exchange.contact.endpoint).collect();
        if !endpoints.is_empty() {
            self.connected.get_or_insert_with(Instant::now);
        }
        if let Some(answers) = &mut self.answers {
            for endpoint in endpoints {
                *answers.entry(endpoint).or_default() += 1;
            }
        }
        self.next_sample = Instant::now() + SAMPLE_INTERVAL;

        let mut log = self.log();
        let now = log.start.elapsed();
        log.sockets.add(now, sample);
        Ok(())
    }

    /// Earlier traffic does not count.
    pub(super) fn start_counting_answers(&mut self) -> Result<()> {
        self.sample()?;
        self.answers = Some(BTreeMap::new());
        Ok(())
    }

    pub(super) fn finish_counting_answers(&mut self) -> Result<BTreeMap<SocketAddr, usize>> {
        self.sample()?;
        Ok(self.answers.take().unwrap_or_default())
    }

    /// Whether it still has a connection to the coordinator that a much earlier sample has shown.
    pub(super) fn has_lasting_connection(&mut self) -> Result<bool> {
        self.sample()?;
        Ok(self.log().sockets.oldest_connection_age() >= MIN_LASTING)
    }

    /// Its connections to the coordinator that are older than `time`, and have received nothing since.
    pub(super) fn connections_silent_since(&mut self, time: Instant) -> Result<Vec<Inode>> {
        self.sample()?;
        let silence = time.elapsed();
        let log = self.log();
        let mut silent: Vec<_> = log.sockets.open_connections().map(|connection| connection.last.tcp).collect();
        silent.retain(|tcp| tcp.is_established() && Duration::from_millis(tcp.ms_since_received.into()) >= silence);
        Ok(silent.iter().map(|tcp| tcp.inode).collect())
    }

    pub(super) fn has_closed_any(&mut self, connections: &[Inode]) -> Result<bool> {
        self.sample()?;
        let open: Vec<_> = self.log().sockets.open_connections().map(|connection| connection.last.tcp.inode).collect();
        Ok(connections.iter().any(|inode| !open.contains(inode)))
    }

    fn is_running(&self) -> bool {
        self.service.current_run().is_some()
    }

    /// Whether its current or last run has reached the coordinator.
    pub(super) fn has_connected(&self) -> bool {
        self.connected.is_some()
    }

    /// Turns `--ready` on or off. Each change forgets the earlier runs.
    pub(super) fn check_readiness(&mut self, is_on: bool) {
        if let Some(ready) = &mut self.ready
            && is_on != self.is_checking_readiness
        {
            self.is_checking_readiness = is_on;
            self.readiness = None;
            if is_on { ready.start_at(Instant::now()) } else { ready.stop() }
        }
    }

    /// `None` if it is ready.
    pub(super) fn reason_for_not_ready(&self, coordinator: Coordinator) -> Option<String> {
        if !self.is_running() {
            return Some("it is not running".into());
        }
        let Some(connected) = self.connected else { return Some(format!("it has not connected to {coordinator}")) };
        if self.ready.is_some() {
            return match &self.readiness {
                Some(run) => run.failure.as_ref().map(|failure| format!("--ready failed: {failure}")),
                None => Some("--ready has not finished".into()),
            };
        }
        if connected.elapsed() >= READY_AFTER_CONNECT {
            return None;
        }
        Some(format!("it has not stayed up for {READY_AFTER_CONNECT:?} after connecting to {coordinator}"))
    }
}

/// Starts commands on the host, in the cgroup of this thread. Its observer sees their traffic with the coordinator.
pub(super) fn launcher_on(
    context: &RoundContext,
    host: &LabHost,
    container_options: ContainerOptions,
) -> Result<Launcher> {
    let setup = context.setup;
    let selectors = vec![TargetSelector::Node(host.name.clone())];
    let request = setup.options.fault(Kind::DeadHost);
    let faults = context.resolve(Subject::Fault { request, selectors: selectors.clone(), seed: 0 })?;
    let observer = context.observe(faults, selectors)?;
    Ok(Launcher {
        template: setup.template_on(host),
        namespace: Some(Arc::new(host.namespace()?)),
        container_options,
        ..Launcher::new(setup, context.guard, observer)
    })
}
