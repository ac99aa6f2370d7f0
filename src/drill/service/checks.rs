//! The command of `--always` or `--when-alone`. Its runs outlive the log of a round.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Result;

use super::log::Log;
use super::process::{CheckRun, Launcher};
use super::repeat::RepeatedCommand;
use crate::linux::thread::lock;
use crate::record::outcome::CheckKind;

const INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct Check {
    pub(crate) kind: CheckKind,
    command: RepeatedCommand,
    /// The runs that have ended, oldest first.
    pub(crate) runs: Vec<CheckRun>,
}

impl Check {
    pub(crate) fn new(kind: CheckKind, command: &str, limit: Duration) -> Self {
        Self { kind, command: RepeatedCommand::new(command, INTERVAL, limit), runs: Vec::new() }
    }

    /// Forgets the earlier runs.
    pub(crate) fn start_at(&mut self, start: Instant) {
        self.runs.clear();
        self.command.start_at(start);
    }

    pub(crate) fn stop(&mut self) {
        self.command.stop();
    }

    pub(super) fn running_since(&self) -> Option<Instant> {
        self.command.running_since()
    }

    pub(super) fn poll(&mut self, launcher: &mut Launcher, log: &Arc<Mutex<Log>>) -> Result<()> {
        if let Some(run) = self.command.take_ended_run(launcher)? {
            lock(log).write(self.kind.option(), run.failure.as_deref().unwrap_or("ok"));
            self.runs.push(run);
        }

        if self.command.is_due() {
            let log = Arc::clone(log);
            let source = format!("{} output", self.kind.option());
            self.command.spawn(launcher, move |_, line, _| lock(&log).write(&source, line))?;
        }
        Ok(())
    }
}
