//! Steps that run commands.

use std::fs::File;
use std::time::Duration;

use anyhow::{Context, Result};

use super::stopwatch::Stopwatch;
use crate::cleanup::guard::{CleanupAction, Guard};
use crate::cleanup::job::Job;
use crate::cleanup::step_processes::{self, Errors};
use crate::lab;
use crate::linux::file::reopen;
use crate::linux::process::child::poll_until;
use crate::linux::process::output;
use crate::linux::process::output::unnamed_file;
use crate::mask::mask;
use crate::record::{Event, Record, cut, plain};
use crate::recorded_run::Failure;
use crate::scenario::context::ScenarioContext;
use crate::scenario::file::Run;
use crate::scenario::state::{Runner, Verdict};

/// For a command in the foreground.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum length of a line of output in messages and events.
const MAX_SHOWN_CHARS: usize = 600;

/// A step's command and its captured output.
pub(super) struct StepCommand {
    command: String,
    node: Option<String>,
    /// Declared before the job, so that it is dropped first.
    stopwatch: Stopwatch,
    pub(super) job: Job,
    output: File,
    /// The length of the output when the clean-up began to heal faults.
    length_before_heal: Option<u64>,
}

impl StepCommand {
    pub(super) fn start(
        context: &ScenarioContext,
        guard: &Guard,
        command: &str,
        node: Option<&str>,
        is_shown: bool,
    ) -> Result<Self> {
        let writer = unnamed_file().context("cannot create a temporary file for the command's output")?;
        // Reopen the file to get a separate offset, so that reading does not move the command's write position.
        let output = reopen(&writer)?;
        let script = context.script(command, node)?;
        let ns = if script.via.is_none() { Some(context.with_node_names(node)?) } else { None };
        let job = Job::start_step(script, guard, |shell| {
            if !is_shown {
                shell.stdout(writer.try_clone()?).stderr(writer);
            }
            Ok(match &ns {
                Some(ns) => {
                    context.privilege.apply(shell);
                    lab::unset_proxies_in(ns, shell);
                    ns.run_with_etc(|| shell.spawn())?
                }
                None => shell.spawn(),
            }?)
        })?;
        let stopwatch = Stopwatch::start(job.session(), output.try_clone()?)?;
        Ok(Self {
            command: command.to_owned(),
            node: node.map(str::to_owned),
            stopwatch,
            job,
            output,
            length_before_heal: None,
        })
    }

    pub(in crate::scenario) fn has_ended(&mut self) -> bool {
        matches!(self.job.has_ended(), Ok(true))
    }

    pub(in crate::scenario) fn last_line(&self) -> Result<String> {
        output::last_line(&self.output).context("cannot read the command's output")
    }

    /// The last non-empty line of output, masked, sanitized and truncated for display.
    pub(super) fn shown_line(&self) -> String {
        let line = self.last_line().unwrap_or_else(|error| format!("({error:#})"));
        cut(&plain(&mask(line.trim())), MAX_SHOWN_CHARS)
    }

    /// Saves the output in the record and returns the file name.
    pub(super) fn keep_output(&self, step: &str, record: &Record) -> String {
        record.output(step, &self.output)
    }

    pub(in crate::scenario) fn record(&self, step: &str, record: &Record) {
        record.timed_output(step, &self.output, &self.stopwatch.samples());
        record.add(Event::Command {
            command: self.command.clone(),
            node: self.node.clone(),
            exit: self.job.exit,
            took_ms: self.run_time().as_secs_f64() * 1e3,
            said: self.shown_line(),
            output: self.keep_output(step, record),
        });
    }

    /// The job learns of a background command's exit only when a later step asks.
    fn run_time(&self) -> Duration {
        let until_noticed = self.job.run_time();
        self.stopwatch.exited().map_or(until_noticed, |exited| until_noticed.min(exited - self.job.started))
    }

    /// Checks the exit code and output against the expectations in `run`.
    pub(in crate::scenario) fn judge(&self, run: &Run) -> Verdict {
        if let (None, Some(expected)) = (self.job.exit, run.exit) {
            return Err(self.with_output(format!("{}, expected exit code {expected}", self.still_running())));
        }
        let expected = if run.any_exit { None } else { Some(run.exit.unwrap_or(0)) };
        let seen = self.judge_exit(expected)?;
        self.judge_output(run)?;
        Ok(seen)
    }

    /// Later output cannot meet an expectation.
    pub(super) fn ignore_later_output(&mut self) -> Result<()> {
        self.length_before_heal = Some(self.output.metadata()?.len());
        Ok(())
    }

    pub(super) fn judge_output(&self, run: &Run) -> Result<(), String> {
        let Some(wanted) = &run.output else { return Ok(()) };
        let when = if self.length_before_heal.is_some() { " before the faults were healed" } else { "" };
        match output::contains_before(&self.output, wanted, self.length_before_heal.unwrap_or(u64::MAX)) {
            Ok(true) => Ok(()),
            Ok(false) => Err(self.with_output(format!("output does not contain {wanted:?}{when}"))),
            Err(error) => Err(format!("cannot read the command's output: {error}")),
        }
    }

    /// Checks that the command has exited, with the `expected` code if there is one.
    pub(super) fn judge_exit(&self, expected: Option<u8>) -> Verdict {
        let verdict = match (self.job.exit, expected) {
            (None, _) => Err(self.still_running()),
            (Some(code), Some(expected)) if code != expected => Err(format!("exit code {code}, expected {expected}")),
            (Some(code), _) => Ok(format!("exit code {code}")),
        };
        verdict.map(|text| self.with_output(text)).map_err(|text| self.with_output(text))
    }

    fn still_running(&self) -> String {
        format!("still running after {:.1} s", self.job.run_time().as_secs_f64())
    }

    pub(super) fn with_output(&self, text: String) -> String {
        let line = self.shown_line();
        if line.is_empty() { text } else { format!("{text}; output: {line}") }
    }
}

impl Runner<'_> {
    pub(super) fn end_step_processes(&self) -> Result<()> {
        let mut actions = self.guard.pending();
        actions.retain(|action| matches!(action, CleanupAction::EndSteps(_)));
        let Errors { local, remote } = step_processes::end(&actions, &self.cancel.second());
        // The scenario may have switched a remote node off, so an unreachable node does not fail the run.
        for error in remote {
            self.record.note(format!("{error:#}"));
        }
        for action in &actions {
            self.guard.done(action)?;
        }
        local.map_or(Ok(()), Err)
    }

    /// Runs a command until it exits, and kills it after `timeout`.
    pub(super) fn run_command(&self, command: &str, node: Option<&str>, timeout: Duration) -> Result<StepCommand> {
        let mut command = StepCommand::start(self.context, self.guard, command, node, false)?;
        let deadline = command.job.started + timeout;
        let is_run_over = || self.cancel.is_cancelled() || self.require_running_commands().is_err();
        poll_until(deadline, || is_run_over() || !matches!(command.job.has_ended(), Ok(false)));

        // Kills the command if it still runs.
        if command.job.wait(Duration::ZERO, self.cancel)?.is_none()
            && let Err(exit) = self.require_running_commands()
        {
            command.record(&self.step, self.record);
            return Err(exit);
        }
        Ok(command)
    }

    pub(in crate::scenario) fn run(&self, run: &Run) -> Result<(), Failure> {
        let node = run.node.as_deref();

        let command =
            self.run_command(&run.command, node, run.within.as_ref().map_or(DEFAULT_TIMEOUT, |time| time.0))?;
        command.record(&self.step, self.record);
        command.judge(run).map(drop).map_err(Failure::Unmet)
    }
}
