//! Sends the requests of `--request` at a steady rate. A request does not wait for earlier ones, so that a hang hides
//! no recovery. Only shell commands can have another [`Overlap`], because they compete for the machine.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Result;

use super::container_options::Party;
use super::http;
use super::http::{Completion, HttpRequest, Reply};
use super::log::Log;
use super::process::{Launcher, Process};
use crate::drill::evidence::Observed;
use crate::drill::options::{Patterns, Request, Service};
use crate::linux::thread::lock;

/// Limits the threads and open files. Beyond it, a request of medium age is abandoned: the oldest show how long the
/// service hangs, and the newest whether it has recovered.
const MAX_PENDING: usize = 128;

/// When a shell command may start while an earlier copy is running.
#[derive(Clone, Copy)]
pub(crate) enum Overlap {
    /// Once the latest copy has run for this long.
    After(Duration),
    /// Never. A copy is stopped once it has run for this long.
    StopAfter(Duration),
}

pub(crate) struct Requests {
    request: Request,
    pub(crate) every: Duration,
    pub(crate) overlap: Overlap,
    /// No copy is stopped before this time.
    pub(crate) spared_until: Instant,
    /// The addresses of the URL. Empty for a shell command.
    pub(super) addresses: Vec<SocketAddr>,
    next: Instant,
    /// Oldest first, each with the number of its operation in the trace.
    pending: Vec<(usize, Pending)>,
    pub(super) last_error: Option<String>,
}

#[expect(clippy::large_enum_variant, reason = "all requests of a drill are of one kind")]
enum Pending {
    Http(HttpRequest),
    /// `None` once it has ended.
    Shell(Option<Process>),
}

impl Requests {
    pub(super) fn new(service: &Service, launcher: &Launcher) -> Result<Self> {
        let addresses = match &service.request {
            Request::Url(url) => http::resolve(url, launcher.namespace.as_deref())?,
            Request::Shell(_) => Vec::new(),
        };
        Ok(Self {
            request: service.request.clone(),
            every: service.every,
            overlap: Overlap::After(Duration::ZERO),
            spared_until: Instant::now(),
            addresses,
            next: Instant::now(),
            pending: Vec::new(),
            last_error: None,
        })
    }

    /// When the latest shell command started, if it is still running.
    pub(super) fn running_since(&self) -> Option<Instant> {
        match self.pending.last()? {
            (_, Pending::Shell(process)) => process.as_ref().map(Process::started),
            (_, Pending::Http(_)) => None,
        }
    }

    fn must_wait(&self) -> bool {
        self.running_since().is_some_and(|started| match self.overlap {
            Overlap::After(time) => started.elapsed() < time,
            Overlap::StopAfter(_) => true,
        })
    }

    /// Records the requests that have ended, and sends the next one if it is due.
    pub(super) fn poll(&mut self, launcher: &mut Launcher, log: &Arc<Mutex<Log>>) -> Result<()> {
        let limit = match self.overlap {
            Overlap::StopAfter(limit) if Instant::now() > self.spared_until => limit,
            Overlap::StopAfter(_) | Overlap::After(_) => Duration::MAX,
        };
        for (operation, mut pending) in std::mem::take(&mut self.pending) {
            match pending.completion(&launcher.patterns, limit)? {
                None => self.pending.push((operation, pending)),
                Some(completion) => self.record(&mut lock(log), operation, completion),
            }
        }
        if matches!(&self.request, Request::Shell(command) if launcher.take_conflict(command)) {
            self.abandon_all(log);
        }
        if Instant::now() < self.next || self.must_wait() {
            return Ok(());
        }
        self.next = (self.next + self.every).max(Instant::now());
        if self.pending.len() == MAX_PENDING {
            let (operation, _) = self.pending.remove(MAX_PENDING / 2);
            lock(log).trace.abandon_operation(operation);
        }
        let mut started = Instant::now();
        let pending = match &self.request {
            Request::Url(url) => {
                Pending::Http(HttpRequest::send(url, &self.addresses, launcher.namespace.clone(), &launcher.patterns)?)
            }
            Request::Shell(command) => {
                let log = Arc::clone(log);
                let process = launcher
                    .spawn(command, Party::Check, move |_, line, _| lock(&log).write("request output", line))?;
                started = process.started();
                Pending::Shell(Some(process))
            }
        };
        let log = &mut *lock(log);
        self.pending.push((log.trace.begin_operation(started - log.start), pending));
        Ok(())
    }

    fn record(&mut self, log: &mut Log, operation: usize, completion: Completion) {
        let at = completion.at - log.start;
        let result = completion.result.and_then(|reply| match reply {
            Reply::Success => Ok(()),
            Reply::Redirect(_) if log.accepts_redirects => {
                log.last_redirect = log.last_redirect.max(Some(at));
                Ok(())
            }
            Reply::Redirect(status) => Err(format!("HTTP {status}, but the service did not redirect without a fault")),
        });
        let took = log.trace.end_operation(operation, at).as_secs_f64();
        log.write("request", &format!("{} [{took:.3} s]", result.as_ref().err().map_or("ok", String::as_str)));
        self.last_error = result.clone().err().or(self.last_error.take());
        // Requests fail while the service starts.
        if result.is_ok() || log.trace.successes().next().is_some() {
            log.trace.add(at, result.map_or_else(Observed::Error, |()| Observed::Success));
        }
    }

    /// Ends only the HTTP requests. The write of a killed command could arrive after that of the next one, which would
    /// then wait in vain.
    pub(super) fn continue_in(&mut self, log: &mut Log) {
        self.pending.retain(|(_, pending)| matches!(pending, Pending::Shell(_)));
        for (operation, _) in &mut self.pending {
            *operation = log.trace.begin_operation(Duration::ZERO);
        }
    }

    pub(super) fn abandon_all(&mut self, log: &Mutex<Log>) {
        for (operation, _) in self.pending.drain(..) {
            lock(log).trace.abandon_operation(operation);
        }
    }
}

impl Pending {
    /// `None` while it is waiting. Stops a shell command that has run for longer than `limit`.
    fn completion(&mut self, patterns: &Patterns, limit: Duration) -> Result<Option<Completion>> {
        match self {
            Self::Http(request) => Ok(request.result()),
            Self::Shell(process) => {
                let run = Process::end_if_over(process, patterns, limit)?;
                Ok(run.map(|run| Completion { result: run.failure.map_or(Ok(Reply::Success), Err), at: run.end }))
            }
        }
    }
}
