//! Repeats a check's command, one run at a time. It never waits, so a run's end is only as exact as the caller's polls.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::container_options::Party;
use super::process::{CheckRun, Launcher, Process};
use crate::drill::options::{Patterns, Stream};

pub(crate) struct RepeatedCommand {
    command: String,
    /// The least time between two starts.
    interval: Duration,
    timeout: Duration,
    /// `None` while the command is off.
    next_start: Option<Instant>,
    running: Option<Process>,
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
        // --ok and --error describe the output of a request, so they do not apply.
        let ended = Process::end_if_over(&mut self.running, &Patterns::default(), self.timeout)?;
        if launcher.take_conflict(&self.command) {
            self.running = None;
            return Ok(None);
        }
        Ok(ended)
    }
}
