//! Repeats `--leads` for one copy.
//!
//! The coordinator never names two leaders, so a check that asks it would pass every service. Two runs are therefore
//! observed, and end the drill if they contact it: the first, and the one after the first yes.
//! Observing every run would be too slow.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::copy::{ServiceCopy, launcher_on};
use crate::drill::lab::LabHost;
use crate::drill::leaders::judge::Answer;
use crate::drill::leaders::{Coordinator, PairOptions};
use crate::drill::service::{CheckRun, Launcher, Log, RepeatedCommand};
use crate::drill::stage::RoundContext;
use crate::linux::thread::{lock, on_own_thread};

const INTERVAL: Duration = Duration::from_millis(250);
const TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct LeadsCheck {
    command: RepeatedCommand,
    coordinator: Coordinator,
    launcher: Launcher,
    log: Arc<Mutex<Log>>,
    /// The last answer. The transcript has only the changes.
    last_answer: Option<Answer>,
    has_said_yes: bool,
}

impl LeadsCheck {
    pub(super) fn new(
        context: &RoundContext,
        options: &PairOptions,
        host: &LabHost,
        copy: &ServiceCopy,
    ) -> Result<Self> {
        let container_options = copy.service.container_options.clone();
        let mut launcher = on_own_thread("check", || launcher_on(context, host, container_options))?;
        launcher.observes_checks = true;
        let mut command = RepeatedCommand::new(&options.leads, INTERVAL, TIMEOUT);
        command.start_at(Instant::now());
        Ok(Self {
            command,
            coordinator: options.coordinator,
            launcher,
            log: Arc::clone(&copy.log),
            last_answer: None,
            has_said_yes: false,
        })
    }

    pub(super) fn start_if_due(&mut self) -> Result<()> {
        if self.command.is_due() {
            self.command.spawn(&mut self.launcher, |_, _, _| {})?;
        }
        Ok(())
    }

    pub(super) fn take_ended_run(&mut self) -> Result<Option<CheckRun>> {
        let Some(run) = self.command.take_ended_run(&self.launcher)? else { return Ok(None) };
        self.write_change(&run);

        if self.launcher.observes_checks {
            self.refuse_use_of_coordinator()?;
        }
        let is_first_yes = run.answer() == Answer::Yes && !self.has_said_yes;
        self.has_said_yes |= is_first_yes;
        self.launcher.observes_checks = is_first_yes;
        Ok(Some(run))
    }

    fn refuse_use_of_coordinator(&mut self) -> Result<()> {
        let exchanges = self.launcher.observer.sample()?.exchanges;
        let alternative = match self.coordinator {
            Coordinator::Etcd => "tries the leader's work",
            Coordinator::Server => "reads a file that the leader writes",
        };
        ensure!(
            !exchanges.iter().any(|exchange| exchange.is_peer),
            "--leads contacts {}, which never names two leaders, so every service would pass; use a check that asks \
             the copy itself or {alternative}",
            self.coordinator
        );
        Ok(())
    }

    fn write_change(&mut self, run: &CheckRun) {
        if self.last_answer.replace(run.answer()) == Some(run.answer()) {
            return;
        }
        let word = match run.answer() {
            Answer::Yes => "yes",
            Answer::No => "no",
            Answer::Timeout => "no answer",
        };
        let details = run.failure.as_ref().map_or_default(|failure| format!(" ({failure})"));
        lock(&self.log).write("--leads", &format!("{word}{details}"));
    }
}

impl CheckRun {
    pub(super) fn answer(&self) -> Answer {
        match self.failure {
            None => Answer::Yes,
            Some(_) if self.has_timed_out => Answer::Timeout,
            Some(_) => Answer::No,
        }
    }
}
