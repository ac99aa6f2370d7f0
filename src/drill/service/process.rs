//! Starts the client, a request command or a check, and reads its lines.

use std::os::fd::OwnedFd;
use std::os::unix::fs::fchown;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use super::container::{EngineCalls, PlaceholderWatch};
use super::container_options::{ContainerOptions, Party};
use super::footprint::{Footprint, WatchedCommand};
use super::log::{Log, Printed, message};
use super::output;
use super::setup::Setup;
use super::tls_variables::TlsVariables;
use crate::cleanup::cancel::CancelToken;
use crate::cleanup::guard::{Guard, Script};
use crate::cleanup::job::Job;
use crate::drill::lab::ETCDCTL_ENDPOINTS;
use crate::drill::options::{Patterns, Stream};
use crate::error::Missing;
use crate::fault::time::text;
use crate::id::ProcessId;
use crate::inject::CLIENT_MARKER;
use crate::lab;
use crate::linux::container::launch::is_pointer_to_help;
use crate::linux::netns::NetNs;
use crate::linux::process::privilege::Privilege;
use crate::linux::process::pty;
use crate::linux::process::usage::Usage;
use crate::linux::thread::{lock, start};
use crate::ops::ObserverHandle;

const SETUP_POLL_INTERVAL: Duration = Duration::from_millis(40);
const USAGE_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Launcher {
    /// Has the environment and the directory of every command.
    pub(crate) template: Script,
    pub(crate) privilege: Privilege,
    pub(crate) guard: Guard,
    pub(crate) patterns: Patterns,
    /// The client's namespace. `None` means playdead's own.
    pub(crate) namespace: Option<Arc<NetNs>>,
    pub(crate) observer: ObserverHandle,
    /// The value of [`CLIENT_MARKER`] for the commands that the observer gets.
    pub(crate) marker: String,
    /// With `--etcd`, the endpoints that a new check gets.
    pub(crate) healthy_endpoints: Option<String>,
    /// Whether a new check runs in the observer's cgroup, as the client does.
    pub(crate) observes_checks: bool,
    pub(crate) tls_variables: Arc<Mutex<TlsVariables>>,
    pub(crate) container_options: ContainerOptions,
    pub(crate) engine_calls: Arc<EngineCalls>,
    pub(crate) footprint: Arc<Footprint>,
    /// The last reading of the observed processes, with its time. `None` in a drill of a peer.
    pub(crate) usage: Option<(Instant, Usage)>,
}

/// Dropping it kills its process group.
pub(crate) struct Process {
    job: Job,
    reader: JoinHandle<()>,
    stop_reading: Arc<AtomicBool>,
    printed: Arc<Mutex<Printed>>,
    /// Dropped after the job.
    _watched: Option<WatchedCommand>,
}

/// One run of a check or a request command.
pub(crate) struct CheckRun {
    pub(crate) start: Instant,
    pub(crate) end: Instant,
    pub(crate) failure: Option<String>,
    pub(crate) has_timed_out: bool,
}

impl Launcher {
    /// Starts commands in playdead's own namespace, without patterns, TLS variables or container options.
    pub(crate) fn new(setup: &Setup, guard: &Guard, observer: ObserverHandle) -> Self {
        let tracks_usage = setup.etcd.is_some() || setup.lab.is_some();
        Self {
            template: setup.template.clone(),
            privilege: setup.privilege.clone(),
            guard: guard.clone(),
            patterns: Patterns::default(),
            namespace: None,
            observer,
            marker: format!("{:016x}", fastrand::u64(..)),
            healthy_endpoints: setup.etcd.as_ref().map(|etcd| etcd.endpoints_without(&[])),
            observes_checks: false,
            tls_variables: Arc::default(),
            container_options: ContainerOptions::default(),
            engine_calls: Arc::clone(&setup.engine_calls),
            footprint: Arc::clone(&setup.footprint),
            usage: if tracks_usage { Some((Instant::now(), Usage::default())) } else { None },
        }
    }

    /// Reads what the observed processes use, and adds that to the footprint. `None` unless a reading is due.
    pub(crate) fn read_usage(&mut self) -> Result<Option<&Usage>> {
        let Some((time, latest)) = &mut self.usage else { return Ok(None) };
        if time.elapsed() < USAGE_INTERVAL {
            return Ok(None);
        }
        let pids = self.observer.processes()?;
        let usage = Usage::of(&pids);
        // The threads of a service that was already running have waited before the drill too.
        let starved = usage.starved_since(latest, time.elapsed());
        self.footprint.add_reading(&pids, if latest.threads() == 0 { Duration::ZERO } else { starved });
        *time = Instant::now();
        *latest = usage;
        Ok(Some(latest))
    }

    /// Runs the command of `--setup` as a check.
    pub(crate) fn set_up(
        &mut self,
        command: &str,
        timeout: Duration,
        log: &Arc<Mutex<Log>>,
        cancel: &CancelToken,
    ) -> Result<()> {
        let transcript = Arc::clone(log);
        let on_line = move |_, line: &str, _| lock(&transcript).write("--setup output", line);
        let mut process = self.spawn(command, Party::Check, on_line)?;
        let code = loop {
            if let Some(code) = process.exit()? {
                break code;
            }
            ensure!(process.started().elapsed() < timeout, "--setup did not end within {timeout:?} (--timeout)");
            ensure!(cancel.sleep(SETUP_POLL_INTERVAL), "interrupted");
        };
        let printed = process.end()?;
        self.engine_calls.check()?;
        if self.take_conflict(command) {
            return self.set_up(command, timeout, log, cancel);
        }
        if let Some(details) = printed.failure(&Patterns::default(), code == 0) {
            bail!("--setup failed: exit {code}{details}");
        }
        Ok(())
    }

    /// Whether the command must start again, because its flags conflict with the [`TlsVariables`].
    pub(super) fn take_conflict(&self, command: &str) -> bool {
        lock(&self.tls_variables).take_conflict(command)
    }

    /// `on_line` is as for [`output::read`].
    pub(super) fn spawn(
        &mut self,
        command: &str,
        party: Party,
        mut on_line: impl FnMut(Stream, &str, bool) + Send + 'static,
    ) -> Result<Process> {
        let mut script = Script { command: command.to_owned(), ..self.template.clone() };
        script.env.extend(lock(&self.tls_variables).of(command));
        let is_observed = party == Party::Client || self.observes_checks;
        if is_observed {
            script.env.insert(CLIENT_MARKER.into(), self.marker.clone());
        }
        if party == Party::Check
            && let Some(endpoints) = &self.healthy_endpoints
        {
            script.env.insert(ETCDCTL_ENDPOINTS.into(), endpoints.clone());
        }
        self.container_options.add_to(&mut script.env, party);

        // Most programs buffer their stdout unless it is a terminal.
        let (stdout, terminal) = pty::open().map_err(|error| {
            Missing::new(format!(
                "cannot open a pseudo-terminal for the client: {error}; check that /dev/pts is mounted"
            ))
        })?;
        let (stderr, pipe) = std::io::pipe()?;
        if let Some(user) = self.privilege.user() {
            // Otherwise the client could not open /dev/stdout and /dev/stderr.
            fchown(&terminal, Some(user.uid.as_raw()), None)?;
            fchown(&pipe, Some(user.uid.as_raw()), None)?;
        }
        let mut watched = None;
        let job = Job::start_step(script, &self.guard, |shell| {
            self.privilege.apply(shell.stdout(terminal).stderr(pipe));
            let child = match &self.namespace {
                Some(ns) => {
                    lab::unset_proxies_in(ns, shell);
                    ns.run_with_etc(|| {
                        watched = self.footprint.watch_command();
                        shell.spawn()
                    })?
                }
                None => shell.spawn(),
            }?;
            // The shell is still waiting for its command.
            if is_observed {
                self.observer.add(ProcessId::of_child(&child), &self.marker)?;
            }
            Ok(child)
        })?;
        let printed = Arc::new(Mutex::new(Printed::default()));
        let stop_reading = Arc::new(AtomicBool::new(false));
        let stderr = OwnedFd::from(stderr).into();
        let stop = Arc::clone(&stop_reading);
        let lines = Arc::clone(&printed);
        let patterns = self.patterns.clone();
        let tls_variables = Arc::clone(&self.tls_variables);
        let command = command.to_owned();
        let engine_calls = Arc::clone(&self.engine_calls);
        let mut placeholder = PlaceholderWatch::default();
        let on_line = move |stream, line: &str, is_complete| {
            if let Some(engine) = placeholder.read_line(line) {
                engine_calls.report_bypassed_call(engine);
            }
            if is_pointer_to_help(line) {
                return;
            }
            lock(&tls_variables).read_line(&command, line);
            lock(&lines).add(&patterns, stream, line);
            on_line(stream, line, is_complete);
        };
        let reader = start(move || output::read(stdout, stderr, &stop, on_line))?;
        Ok(Process { job, reader, stop_reading, printed, _watched: watched })
    }
}

impl Process {
    /// Just before the shell received its command.
    pub(super) fn started(&self) -> Instant {
        self.job.started
    }

    pub(super) fn shell(&self) -> ProcessId {
        self.job.session()
    }

    /// Its exit code, if it has exited.
    pub(super) fn exit(&mut self) -> Result<Option<u8>> {
        if self.job.has_ended()? { Ok(self.job.exit) } else { Ok(None) }
    }

    /// Takes the process if it has exited, or has run for longer than `limit`.
    pub(super) fn end_if_over(
        running: &mut Option<Self>,
        patterns: &Patterns,
        limit: Duration,
    ) -> Result<Option<CheckRun>> {
        let exit = running.as_mut().map_or(Ok(None), Self::exit)?;
        let end = Instant::now();
        let Some(process) = running.take_if(|process| exit.is_some() || end - process.started() > limit) else {
            return Ok(None);
        };
        let start = process.started();
        let failure = match exit {
            Some(code) => process.end()?.failure(patterns, code == 0).map(|details| format!("exit {code}{details}")),
            None => Some(format!("stopped after {}", text(end - start))),
        };
        Ok(Some(CheckRun { start, end, failure, has_timed_out: exit.is_none() }))
    }

    pub(super) fn last_line(&self) -> Option<String> {
        lock(&self.printed).last_line.as_deref().map(message)
    }

    /// Ends its process group, and reads the rest of its output.
    pub(super) fn end(mut self) -> Result<Printed> {
        let ended = self.job.end();
        self.stop_reading.store(true, Ordering::Relaxed);
        self.reader.join().ok().context("a thread panicked")?;
        ended.map(|()| std::mem::take(&mut *lock(&self.printed)))
    }
}
