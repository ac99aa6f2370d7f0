//! Sends the requests of `--request` at a steady rate, without waiting for earlier ones.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use anyhow::Result;

use super::http::{self, Completion, HttpRequest, Reply};
use super::log::Log;
use super::process::{Launcher, Process};
use crate::drill::judge::Observed;
use crate::drill::spec::{Request, Service};
use crate::linux::thread::lock;

/// Limits the threads and open files. Beyond it, a request of medium age is abandoned: the oldest show how long the
/// service hangs, and the newest whether it has recovered.
const MAX_PENDING: usize = 128;

pub(super) struct Requests<'a> {
    service: &'a Service,
    /// The addresses of the URL. Empty for a shell command.
    pub(super) addresses: Vec<SocketAddr>,
    next: Instant,
    /// Oldest first, each with the number of its operation in the trace.
    pending: Vec<(usize, Pending)>,
    pub(super) last_error: Option<String>,
}

enum Pending {
    Http(HttpRequest),
    Shell(Box<Process>),
}

impl<'a> Requests<'a> {
    pub(super) fn new(service: &'a Service, launcher: &Launcher) -> Result<Self> {
        let addresses = match &service.request {
            Request::Url(url) => http::resolve(url, launcher.namespace.as_deref())?,
            Request::Shell(_) => Vec::new(),
        };
        Ok(Self { service, addresses, next: Instant::now(), pending: Vec::new(), last_error: None })
    }

    /// Records the requests that have ended, and sends the next one if it is due.
    pub(super) fn poll(&mut self, launcher: &mut Launcher, log: &Arc<Mutex<Log>>) -> Result<()> {
        for (operation, pending) in std::mem::take(&mut self.pending) {
            match pending.advance(launcher)? {
                Progress::Waiting(pending) => self.pending.push((operation, pending)),
                Progress::Ended(completion) => self.record(&mut lock(log), operation, completion),
            }
        }
        if Instant::now() < self.next {
            return Ok(());
        }
        self.next = (self.next + self.service.every).max(Instant::now());
        if self.pending.len() == MAX_PENDING {
            let (operation, _) = self.pending.remove(MAX_PENDING / 2);
            lock(log).trace.abandon_operation(operation);
        }
        let mut started = Instant::now();
        let pending = match &self.service.request {
            Request::Url(url) => {
                Pending::Http(HttpRequest::send(url, &self.addresses, launcher.namespace.clone(), launcher.patterns)?)
            }
            Request::Shell(command) => {
                let log = Arc::clone(log);
                let process = launcher.spawn(command, move |_, line, _| lock(&log).write("request output", line))?;
                started = process.started();
                Pending::Shell(Box::new(process))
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

    pub(super) fn abandon_all(&mut self, log: &Mutex<Log>) {
        for (operation, _) in self.pending.drain(..) {
            lock(log).trace.abandon_operation(operation);
        }
    }
}

enum Progress {
    Waiting(Pending),
    Ended(Completion),
}

impl Pending {
    fn advance(self, launcher: &Launcher) -> Result<Progress> {
        Ok(match self {
            Self::Http(mut request) => {
                request.result().map_or_else(|| Progress::Waiting(Self::Http(request)), Progress::Ended)
            }
            Self::Shell(mut process) => match process.exit()? {
                None => Progress::Waiting(Self::Shell(process)),
                Some(code) => {
                    let at = Instant::now();
                    let failure = process.end()?.failure(launcher.patterns, code == 0);
                    let result = failure.map_or(Ok(Reply::Success), |details| Err(format!("exit {code}{details}")));
                    Progress::Ended(Completion { result, at })
                }
            },
        })
    }
}
