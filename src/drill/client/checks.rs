//! Repeats the command of `--always` or `--when-alone`, one copy at a time. Its runs outlive the log of a round.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Result;

use super::log::Log;
use super::process::{Launcher, Party, Process};
use crate::drill::spec::Patterns;
use crate::fault::time::text;
use crate::linux::thread::lock;
use crate::record::outcome::CheckKind;

/// The least time between two starts.
const INTERVAL: Duration = Duration::from_millis(500);

pub(in crate::drill) struct Check {
    pub(in crate::drill) kind: CheckKind,
    command: String,
    limit: Duration,
    /// `None` while the check is off.
    next_start: Option<Instant>,
    running: Option<Process>,
    /// The runs that have ended, oldest first.
    pub(in crate::drill) runs: Vec<CheckRun>,
}

pub(in crate::drill) struct CheckRun {
    pub(in crate::drill) start: Instant,
    pub(in crate::drill) end: Instant,
    pub(in crate::drill) failure: Option<String>,
}

impl Check {
    pub(in crate::drill) fn new(kind: CheckKind, command: &str, limit: Duration) -> Self {
        Self { kind, command: command.to_owned(), limit, next_start: None, running: None, runs: Vec::new() }
    }

    /// Forgets the earlier runs.
    pub(in crate::drill) fn start_at(&mut self, start: Instant) {
        self.stop();
        self.runs.clear();
        self.next_start = Some(start);
    }

    /// Kills a running copy, which then does not count.
    pub(in crate::drill) fn stop(&mut self) {
        self.next_start = None;
        self.running = None;
    }

    pub(super) fn running_since(&self) -> Option<Instant> {
        self.running.as_ref().map(Process::started)
    }

    pub(super) fn poll(&mut self, launcher: &mut Launcher, log: &Arc<Mutex<Log>>) -> Result<()> {
        let ended = self.take_ended_run()?;
        if launcher.take_conflict(&self.command) {
            self.running = None;
        } else if let Some(run) = ended {
            lock(log).write(self.kind.option(), run.failure.as_deref().unwrap_or("ok"));
            self.runs.push(run);
        }

        if self.running.is_none() && self.next_start.is_some_and(|start| Instant::now() >= start) {
            let log = Arc::clone(log);
            let source = format!("{} output", self.kind.option());
            let on_line = move |_, line: &str, _| lock(&log).write(&source, line);
            self.running = Some(launcher.spawn(&self.command, Party::Check, on_line)?);
            self.next_start = Some(Instant::now() + INTERVAL);
        }
        Ok(())
    }

    fn take_ended_run(&mut self) -> Result<Option<CheckRun>> {
        let Some(mut process) = self.running.take() else { return Ok(None) };
        let start = process.started();
        let end = Instant::now();
        let failure = match process.exit()? {
            // --ok and --error describe the output of a request, so they do not apply.
            Some(code) => {
                let details = process.end()?.failure(&Patterns::default(), code == 0);
                details.map(|details| format!("exit {code}{details}"))
            }
            None if end - start > self.limit => Some(format!("stopped after {}", text(end - start))),
            None => {
                self.running = Some(process);
                return Ok(None);
            }
        };
        Ok(Some(CheckRun { start, end, failure }))
    }
}
