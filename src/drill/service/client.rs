//! Runs the client, reruns it when it exits, sends its requests, runs its checks and samples its sockets.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::Result;

use super::checks::Check;
use super::exec::ExecWatch;
use super::log::{Log, Printed, message};
use super::messages::Messages;
use super::process::Launcher;
use super::requests::Requests;
use super::running::RunningService;
use super::setup::Setup;
use super::tls_variables::TlsVariables;
use super::watched::{Change, WatchedService};
use crate::cleanup::cancel::CancelToken;
use crate::cleanup::guard::Guard;
use crate::drill::evidence::Observed;
use crate::drill::lab::Relay;
use crate::drill::options::{Judge, Options};
use crate::linux::thread::lock;
use crate::ops::{Inside, ObserverHandle};

/// The time between the exit of the client and its next start.
const RERUN_PAUSE: Duration = Duration::from_millis(100);
/// The same for a service that may exit until etcd is back. Each start can cost much CPU time.
const RESTART_PAUSE: Duration = Duration::from_secs(1);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(40);
/// With many sockets or processes, the pause after a sample is this many times as long as the sample.
const SAMPLE_PAUSE_FACTOR: u32 = 4;
const MAX_SAMPLE_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) struct Client {
    /// The number of the current run's operation in the trace, if each run of the command is one.
    operation: Option<usize>,
    pub(crate) watched: WatchedService,
    /// `None` if the service cannot be a container.
    exec_watch: Option<ExecWatch>,
    pub(crate) requests: Option<Requests>,
    pub(crate) always: Option<Check>,
    pub(crate) when_alone: Option<Check>,
    /// `None` for a service that is already running. Dropped after the checks, because it removes their containers too.
    service: Option<RunningService>,
    /// Dropped after the processes, which are in its observer's cgroup.
    launcher: Launcher,
    log: Arc<Mutex<Log>>,
    /// The same as in the log, and readable while that is locked.
    start: Instant,
    /// The end of the last poll. A pause after it is not recorded yet.
    pub(crate) last_poll: Duration,
    /// `None` after a final exit or a stop, until [`start_again`](Self::start_again) is called.
    next_start: Option<Instant>,
    /// Whether a long-running client is started again when it exits.
    is_supervised: bool,
    /// Whether drill restarts the service because a round of `--etcd` is in its grace period.
    pub(crate) may_exit: bool,
    /// `None` after the round without a fault of `--etcd`.
    pub(crate) startup: Option<Startup>,
    next_sample: Instant,
    /// Whether to sample as often as possible, to measure the short connections of a command.
    pub(crate) samples_densely: bool,
    /// The last line of the process that ended last.
    last_line: Option<String>,
}

/// What the service needs to start over.
pub(crate) struct Startup {
    /// The log's judge before any exit has decided it.
    judge: Option<Judge>,
}

impl Client {
    /// The first [`poll`](Self::poll) starts the process.
    pub(crate) fn new(
        setup: &Setup,
        guard: &Guard,
        options: &Options,
        judge: Option<Judge>,
        running_service: Option<RunningService>,
        observer: ObserverHandle,
    ) -> Result<Self> {
        let mut launcher = Launcher::new(setup, guard, observer);
        launcher.patterns = options.patterns.clone();
        launcher.observes_checks = setup.etcd.is_none();
        if options.is_inside
            && let Some(selector) = options.selectors.first()
        {
            launcher.namespace = Some(Arc::new(Inside::find(&setup.executor.cluster, selector)?.open()?));
        }
        if let Some(etcd) = &setup.etcd {
            launcher.tls_variables = Arc::new(Mutex::new(TlsVariables::new(etcd.tls_variables())));
        }
        if let Some(service) = &running_service {
            launcher.container_options = service.container_options.clone();
        }
        let may_be_container = setup.container.is_some() || (setup.etcd.is_some() && options.command.is_none());
        let start = Instant::now();
        Ok(Self {
            service: running_service,
            operation: None,
            watched: WatchedService::default(),
            exec_watch: if may_be_container { Some(ExecWatch::default()) } else { None },
            always: None,
            when_alone: None,
            requests: options.service.as_ref().map(|service| Requests::new(service, &launcher)).transpose()?,
            launcher,
            log: Arc::new(Mutex::new(Log::new(start, judge, options.patterns.clone()))),
            start,
            last_poll: Duration::ZERO,
            next_start: Some(start),
            is_supervised: setup.etcd.is_none() || options.limits.allows_restart,
            may_exit: false,
            startup: Some(Startup { judge }),
            next_sample: start,
            samples_densely: false,
            last_line: None,
        })
    }

    pub(crate) fn log(&self) -> MutexGuard<'_, Log> {
        lock(&self.log)
    }

    pub(crate) fn now(&self) -> Duration {
        self.start.elapsed()
    }

    /// Begins the log of another round, and returns the previous one. The client and a request command keep running.
    pub(crate) fn start_new_log(&mut self) -> Log {
        self.operation = None;
        let mut log = lock(&self.log);
        self.start = Instant::now();
        self.last_poll = Duration::ZERO;
        let mut new = Log::new(self.start, log.judge, self.launcher.patterns.clone());
        new.accepts_redirects = log.accepts_redirects;
        new.messages = Some(Messages::default());
        if let Some(requests) = &mut self.requests {
            requests.continue_in(&mut new);
        }
        std::mem::replace(&mut log, new)
    }

    /// Sets the endpoints of the checks and request commands that start from now on.
    pub(crate) fn set_healthy_endpoints(&mut self, endpoints: String) {
        self.launcher.healthy_endpoints = Some(endpoints);
    }

    /// Whether a request command or `--always` has been running since before `time`.
    pub(crate) fn has_check_from_before(&self, time: Instant) -> bool {
        let always = self.always.as_ref().and_then(Check::running_since);
        self.request_running_since().into_iter().chain(always).any(|started| started < time)
    }

    /// When the latest request command started, if it is still running.
    pub(crate) fn request_running_since(&self) -> Option<Instant> {
        self.requests.as_ref()?.running_since()
    }

    /// Ends the pending requests, which then count neither as successes nor as errors.
    pub(crate) fn abandon_requests(&mut self) {
        if let Some(requests) = &mut self.requests {
            requests.abandon_all(&self.log);
        }
    }

    /// Does whatever is due. No run or request starts between calls.
    pub(crate) fn poll(&mut self) -> Result<()> {
        Relay::check_file_limit()?;
        self.poll_process()?;
        if self.startup.is_some()
            && self.service.as_ref().is_some_and(|service| self.launcher.take_conflict(&service.command))
        {
            self.start_over()?;
        }
        if let Some(requests) = &mut self.requests {
            requests.poll(&mut self.launcher, &self.log)?;
        }
        for check in self.always.iter_mut().chain(&mut self.when_alone) {
            check.poll(&mut self.launcher, &self.log)?;
        }
        if Instant::now() >= self.next_sample {
            self.poll_watched_service()?;
            self.sample()?;
        }
        if let Some(usage) = self.launcher.read_usage()? {
            lock(&self.log).resources.add(self.start.elapsed(), usage.clone());
        }

        let now = self.now();
        self.log().trace.pauses.add_interval(self.last_poll, now);
        self.last_poll = now;
        Ok(())
    }

    fn poll_watched_service(&mut self) -> Result<()> {
        match self.watched.poll()? {
            Some(Change::Exited(exit)) => {
                let now = self.now();
                let mut log = self.log();
                log.last_exit = Some(exit.clone());
                log.trace.add(now, Observed::Exit(exit));
            }
            Some(Change::Restarted { ns, has_new_address }) => {
                self.launcher.observer.replace_namespace(ns)?;
                self.log().has_new_address |= has_new_address;
                self.log().mark("the container has restarted");
            }
            None => {}
        }
        Ok(())
    }

    fn poll_process(&mut self) -> Result<()> {
        let Some(service) = &mut self.service else { return Ok(()) };
        if let Some(code) = service.exit()? {
            let exited = self.start.elapsed();
            let printed = service.finish_run()?;
            let log = &mut *lock(&self.log);
            if let Some(operation) = self.operation.take() {
                log.trace.end_operation(operation, exited);
            }
            log.add_exit(exited, code, &printed);
            self.last_line = printed.last_line;
            let is_rerun = self.is_supervised || log.judge == Some(Judge::ExitCode);
            let pause = if is_rerun { RERUN_PAUSE } else { RESTART_PAUSE };
            self.next_start = if is_rerun || self.may_exit { Some(Instant::now() + pause) } else { None };
        }
        if service.current_run().is_none() && self.next_start.is_some_and(|start| Instant::now() >= start) {
            let started = service.start(&mut self.launcher, &self.log)? - self.start;
            let log = &mut *lock(&self.log);
            let is_command = log.judge == Some(Judge::ExitCode);
            self.operation = if is_command { Some(log.trace.begin_operation(started)) } else { None };
        }
        Ok(())
    }

    /// Records the state of the client's sockets, and returns the time of the sample.
    pub(crate) fn sample(&mut self) -> Result<Duration> {
        let start = Instant::now();
        let sample = self.launcher.observer.sample()?;
        let shortest = if self.samples_densely { Duration::ZERO } else { SAMPLE_INTERVAL };
        self.next_sample =
            Instant::now() + (start.elapsed() * SAMPLE_PAUSE_FACTOR).clamp(shortest, MAX_SAMPLE_INTERVAL);
        let now = self.now();

        if let Some(watch) = &mut self.exec_watch {
            watch.check(self.launcher.observer.processes()?, &sample.connections)?;
        }
        self.log().sockets.add(now, sample);
        Ok(now)
    }

    /// Extends the client by the local programs that it talks to. Returns their names.
    pub(crate) fn follow(&mut self) -> Result<Vec<String>> {
        let addresses = self.requests.as_ref().map_or_default(|requests| &requests.addresses[..]);
        let names = self.launcher.observer.follow(addresses)?;
        self.log().sockets.followed.extend_from_slice(&names);
        self.sample().map(|_| names)
    }

    /// Makes all processes in the targets count as the client, whose servers are at `endpoints`. Returns false if there
    /// is no such target.
    pub(crate) fn include_targets(&mut self, endpoints: &[SocketAddr]) -> Result<bool> {
        Ok(!self.launcher.observer.follow(endpoints)?.is_empty())
    }

    pub(crate) fn unfollow(&mut self) -> Result<()> {
        let followed = std::mem::take(&mut self.log().sockets.followed);
        if followed.is_empty() { Ok(()) } else { self.launcher.observer.unfollow() }
    }

    pub(crate) fn is_peer_absent(&mut self) -> Result<bool> {
        self.launcher.observer.is_peer_absent()
    }

    /// Describes a container that it has started outside the drill, once it has been stopped.
    pub(crate) fn escape(&self) -> Option<String> {
        Some(self.service.as_ref()?.escape.as_ref()?.for_service())
    }

    pub(crate) fn has_exited_for_good(&self) -> bool {
        self.next_start.is_none()
    }

    pub(crate) fn last_line(&self) -> Option<String> {
        match self.service.as_ref().and_then(RunningService::current_run) {
            Some(process) => process.last_line(),
            None => self.last_line.as_deref().map(message),
        }
    }

    pub(crate) fn last_request_error(&self) -> Option<String> {
        self.requests.as_ref()?.last_error.clone()
    }

    /// Runs the command of `--setup` as a check. Call this before the first poll.
    pub(crate) fn set_up(&mut self, command: &str, timeout: Duration, cancel: &CancelToken) -> Result<()> {
        self.launcher.set_up(command, timeout, &self.log, cancel)
    }

    /// Ends all processes of the service, and keeps only the transcript of their work. Requests go on.
    pub(crate) fn stop(&mut self) -> Result<()> {
        self.next_start = None;
        self.end()?;

        // Packets of the closed connections must not count for the next run.
        std::thread::sleep(RERUN_PAUSE);
        self.sample()?;
        self.log().forget_observations();
        // The wait for the exit is not a pause.
        self.last_poll = self.sample()?;
        Ok(())
    }

    /// Kills the service, and calls `meanwhile` before the next [`poll`](Self::poll) starts it again. Returns the time
    /// of a sample between those.
    pub(crate) fn kill(&mut self, meanwhile: impl FnOnce() -> Result<()>) -> Result<Duration> {
        self.end_with(RunningService::kill)?;
        meanwhile()?;
        // Nothing has run that drill could have missed, so this is not a pause.
        self.last_poll = self.sample()?;
        Ok(self.last_poll)
    }

    /// Returns whether the commands have had such variables until now.
    pub(crate) fn withdraw_tls_variables(&mut self) -> bool {
        lock(&self.launcher.tls_variables).withdraw()
    }

    /// Forgets the first run of the service, and starts another.
    pub(crate) fn start_over(&mut self) -> Result<()> {
        self.stop()?;
        self.log().judge = self.startup.as_ref().and_then(|startup| startup.judge);
        self.start_again();
        Ok(())
    }

    pub(crate) fn start_again(&mut self) {
        self.next_start = Some(Instant::now());
    }

    /// Ends the client and its requests. The next [`poll`](Self::poll) starts it again, unless it has exited for good.
    pub(crate) fn end(&mut self) -> Result<()> {
        self.end_with(RunningService::stop)
    }

    fn end_with(&mut self, end_service: fn(&mut RunningService) -> Result<Option<Printed>>) -> Result<()> {
        self.abandon_requests();
        if let Some(operation) = self.operation.take() {
            self.log().trace.abandon_operation(operation);
        }
        if let Some(service) = &mut self.service
            && let Some(printed) = end_service(service)?
        {
            self.last_line = printed.last_line;
        }
        Ok(())
    }
}
