//! Repeats a check's command, one run at a time. It never waits, so a run's end is only as exact as the caller's polls.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::process::{Launcher, Party, Process};
use crate::drill::options::{Patterns, Stream};
use crate::fault::time::text;

pub(crate) struct RepeatedCommand {
    command: String,
    /// The least time between two starts.
    interval: Duration,
    timeout: Duration,
    /// `None` while the command is off.
    next_start: Option<Instant>,
    running: Option<Process>,
}

pub(crate) struct CheckRun {
    pub(crate) start: Instant,
    pub(crate) end: Instant,
    pub(crate) failure: Option<String>,
    pub(crate) has_timed_out: bool,
}

impl RepeatedCommand {
    pub(crate) fn new(command: &str, interval: Duration, timeout: Duration) -> Self {
        Self { command: command.to_owned(), interval, timeout, next_start: None, running: None }
    }

    pub(crate) fn start_at(&mut self, start: Instant) {
        self.stop();
        self.next_start = Some(start);
    }

    /// Kills the current run, which then does not count.
    pub(crate) fn stop(&mut self) {
        self.next_start = None;
        self.running = None;
    }

    pub(super) fn running_since(&self) -> Option<Instant> {
        self.running.as_ref().map(Process::started)
    }

    pub(crate) fn is_due(&self) -> bool {
        self.running.is_none() && self.next_start.is_some_and(|start| Instant::now() >= start)
    }

    pub(crate) fn spawn(
        &mut self,
        launcher: &mut Launcher,
        on_line: impl FnMut(Stream, &str, bool) + Send + 'static,
    ) -> Result<()> {
        self.running = Some(launcher.spawn(&self.command, Party::Check, on_line)?);
        self.next_start = Some(Instant::now() + self.interval);
        Ok(())
    }

    /// Discards a run whose flags conflict with the launcher's variables.
    pub(crate) fn take_ended_run(&mut self, launcher: &Launcher) -> Result<Option<CheckRun>> {
        let ended = self.end_run_if_over()?;
        if launcher.take_conflict(&self.command) {
            self.running = None;
            return Ok(None);
        }
        Ok(ended)
    }

    fn end_run_if_over(&mut self) -> Result<Option<CheckRun>> {
        let Some(mut process) = self.running.take() else { return Ok(None) };
        let start = process.started();
        let exit = process.exit()?;
        let end = Instant::now();
        let failure = match exit {
            // --ok and --error describe the output of a request, so they do not apply.
            Some(code) => {
                let details = process.end()?.failure(&Patterns::default(), code == 0);
                details.map(|details| format!("exit {code}{details}"))
            }
            None if end - start > self.timeout => Some(format!("stopped after {}", text(end - start))),
            None => {
                self.running = Some(process);
                return Ok(None);
            }
        };
        Ok(Some(CheckRun { start, end, failure, has_timed_out: exit.is_none() }))
    }
}
