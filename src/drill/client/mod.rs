//! Runs the client of a round, reruns it when it exits, sends its requests and samples its sockets.

mod http;
mod log;
mod output;
mod process;
mod requests;

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::Result;

pub(super) use self::log::Log;
use self::log::message;
use self::process::{Launcher, Process};
use self::requests::Requests;
use crate::drill::context::RoundContext;
use crate::drill::spec::{Drill, Judge};
use crate::linux::thread::lock;
use crate::ops::{Inside, ObserverHandle};

/// The time between the exit of the client and its next start.
const RERUN_PAUSE: Duration = Duration::from_millis(100);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(40);
/// With many sockets or processes, the pause after a sample is this many times as long as the sample.
const SAMPLE_PAUSE_FACTOR: u32 = 4;
const MAX_SAMPLE_INTERVAL: Duration = Duration::from_millis(200);

pub(super) struct Client<'a> {
    /// `None` for a service that is already running.
    command: Option<String>,
    /// With the number of its operation in the trace, if it is a run of a command.
    run: Option<(Process, Option<usize>)>,
    requests: Option<Requests<'a>>,
    /// Dropped after the processes, which are in its observer's cgroup.
    launcher: Launcher<'a>,
    log: Arc<Mutex<Log>>,
    /// The same as in the log, and readable while that is locked.
    start: Instant,
    /// The end of the last poll. A pause after it is not recorded yet.
    pub(super) last_poll: Duration,
    next_start: Instant,
    next_sample: Instant,
    /// Whether to sample as often as possible, to measure the short connections of a command.
    pub(super) samples_densely: bool,
    /// The last line of the process that ended last.
    last_line: Option<String>,
}

impl<'a> Client<'a> {
    /// The first [`poll`](Self::poll) starts the process.
    pub(super) fn new(
        context: &'a RoundContext<'a>,
        drill: &'a Drill,
        judge: Option<Judge>,
        observer: ObserverHandle,
    ) -> Result<Self> {
        let namespace = match drill.selectors.first() {
            Some(selector) if drill.is_inside => {
                let inside = Inside::find(&context.setup.executor.cluster, selector)?;
                Some(Arc::new(inside.open()?))
            }
            _ => None,
        };
        let launcher = Launcher { context, patterns: &drill.patterns, namespace, observer };
        let start = Instant::now();
        Ok(Self {
            command: drill.command.as_ref().map(|command| format!("exec {command}")),
            run: None,
            requests: drill.service.as_ref().map(|service| Requests::new(service, &launcher)).transpose()?,
            launcher,
            log: Arc::new(Mutex::new(Log::new(start, judge, drill.patterns.clone())?)),
            start,
            last_poll: Duration::ZERO,
            next_start: start,
            next_sample: start,
            samples_densely: false,
            last_line: None,
        })
    }

    pub(super) fn log(&self) -> MutexGuard<'_, Log> {
        lock(&self.log)
    }

    pub(super) fn now(&self) -> Duration {
        self.start.elapsed()
    }

    /// Does whatever is due. No run or request starts between calls.
    pub(super) fn poll(&mut self) -> Result<()> {
        self.poll_process()?;
        if let Some(requests) = &mut self.requests {
            requests.poll(&mut self.launcher, &self.log)?;
        }
        if Instant::now() >= self.next_sample {
            self.sample()?;
        }

        let now = self.now();
        self.log().trace.pauses.add_interval(self.last_poll, now);
        self.last_poll = now;
        Ok(())
    }

    fn poll_process(&mut self) -> Result<()> {
        if let Some((process, _)) = &mut self.run
            && let Some(code) = process.exit()?
            && let Some((process, operation)) = self.run.take()
        {
            let exited = self.now();
            let printed = process.end()?;
            let log = &mut *lock(&self.log);
            if let Some(operation) = operation {
                log.trace.end_operation(operation, exited);
            }
            log.add_exit(exited, code, &printed);
            self.last_line = printed.last_line;
            self.next_start = Instant::now() + RERUN_PAUSE;
        }
        if let Some(command) = self.command.as_ref().filter(|_| self.run.is_none() && Instant::now() >= self.next_start)
        {
            let log = Arc::clone(&self.log);
            let start = self.start;
            let process = self.launcher.spawn(command, move |stream, line, is_complete| {
                let at = start.elapsed();
                lock(&log).add_line(at, stream, line, is_complete);
            })?;
            let log = &mut *lock(&self.log);
            let operation =
                (log.judge == Some(Judge::ExitCode)).then(|| log.trace.begin_operation(process.started() - start));
            self.run = Some((process, operation));
        }
        Ok(())
    }

    /// Records the state of the client's sockets, and returns the time of the sample.
    pub(super) fn sample(&mut self) -> Result<Duration> {
        let start = Instant::now();
        let sample = self.launcher.observer.sample()?;
        let shortest = if self.samples_densely { Duration::ZERO } else { SAMPLE_INTERVAL };
        self.next_sample =
            Instant::now() + (start.elapsed() * SAMPLE_PAUSE_FACTOR).clamp(shortest, MAX_SAMPLE_INTERVAL);
        let now = self.now();
        self.log().sockets.add(now, sample);
        Ok(now)
    }

    /// Extends the client by the local programs that it talks to. Returns their names.
    pub(super) fn follow(&mut self) -> Result<Vec<String>> {
        let addresses = self.requests.as_ref().map(|requests| &requests.addresses[..]).unwrap_or_default();
        let names = self.launcher.observer.follow(addresses)?;
        self.log().sockets.followed.extend_from_slice(&names);
        self.sample().map(|_| names)
    }

    pub(super) fn unfollow(&mut self) -> Result<()> {
        let followed = std::mem::take(&mut self.log().sockets.followed);
        if followed.is_empty() { Ok(()) } else { self.launcher.observer.unfollow() }
    }

    pub(super) fn is_peer_absent(&mut self) -> Result<bool> {
        self.launcher.observer.is_peer_absent()
    }

    pub(super) fn last_line(&self) -> Option<String> {
        self.run.as_ref().map_or_else(|| self.last_line.as_deref().map(message), |(process, _)| process.last_line())
    }

    pub(super) fn last_request_error(&self) -> Option<String> {
        self.requests.as_ref()?.last_error.clone()
    }

    /// Ends the client's process group and its requests. The next [`poll`](Self::poll) starts it again.
    pub(super) fn end(&mut self) -> Result<()> {
        self.requests.iter_mut().for_each(|requests| requests.abandon_all(&self.log));
        let Some((process, operation)) = self.run.take() else { return Ok(()) };
        if let Some(operation) = operation {
            self.log().trace.abandon_operation(operation);
        }
        self.last_line = process.end()?.last_line;
        Ok(())
    }
}
