//! Steps that run commands.

use std::fs::File;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result, bail};

use super::context::ScenarioContext;
use super::file::{Pick, Run};
use super::guard::Guard;
use super::job::{Job, read_all};
use super::runner::{Failure, Runner, Verdict};
use crate::error;
use crate::linux::child::unnamed_file;
use crate::linux::file::reopen;
use crate::record::{Event, Record, background_failure, plain};

const PICK_TIMEOUT: Duration = Duration::from_secs(30);

/// A step's command and its captured output.
pub(super) struct StepCommand {
    command: String,
    node: Option<String>,
    job: Job,
    output: File,
}

impl StepCommand {
    fn start(
        context: &ScenarioContext,
        guard: &Guard,
        command: &str,
        node: Option<&str>,
        is_shown: bool,
    ) -> Result<Self> {
        let writer = unnamed_file().context("cannot create a temporary file for the command's output")?;
        // Reopen the file to get a separate offset, so that reading does not move the command's write position.
        let (output, script) = (reopen(&writer)?, context.script(command, node)?);
        let ns = if script.via.is_none() { Some(context.with_node_names(node)?) } else { None };
        let job = Job::start(&script, Some(guard), |shell| {
            if !is_shown {
                shell.stdout(writer.try_clone()?).stderr(writer);
            }
            Ok(match &ns {
                Some(ns) => {
                    context.privilege.apply(shell);
                    ns.run_with_etc(|| shell.spawn())?
                }
                None => shell.spawn(),
            }?)
        })?;
        Ok(Self { command: command.to_owned(), node: node.map(str::to_owned), job, output })
    }

    pub(super) fn has_ended(&mut self) -> bool {
        matches!(self.job.has_ended(), Ok(true))
    }

    fn read_output(&self) -> String {
        read_all(&self.output)
    }

    /// The last non-empty line of output, sanitized and truncated for display.
    fn last_line(&self) -> String {
        plain(error::last_line(&self.read_output())).chars().take(200).collect()
    }

    /// Saves the output in the record and returns the file name.
    pub(super) fn keep_output(&self, step: &str, record: &Record) -> String {
        record.output(step, &self.output)
    }

    fn record(&self, step: &str, record: &Record) {
        record.add(Event::Command {
            command: self.command.clone(),
            node: self.node.clone(),
            exit: self.job.exit,
            took_ms: self.job.run_time().as_secs_f64() * 1e3,
            said: self.last_line(),
            output: self.keep_output(step, record),
        });
    }

    /// Checks the exit code and output against the expectations in `run`.
    pub(super) fn judge(&self, run: &Run) -> Verdict {
        let last_line = self.last_line();
        let last_line = if last_line.is_empty() { last_line } else { format!("; output: {last_line}") };
        let exit = run.exit.unwrap_or(0);
        match self.job.exit {
            None => Err(format!("still running after {:.1} s{last_line}", self.job.started.elapsed().as_secs_f64())),
            Some(code) if code != exit && !run.any_exit => Err(format!("exit code {code}, expected {exit}{last_line}")),
            Some(code) => match &run.output {
                Some(wanted) if !self.read_output().contains(wanted) => {
                    Err(format!("output does not contain {wanted:?}{last_line}"))
                }
                _ => Ok(format!("exit code {code}{last_line}")),
            },
        }
    }
}

impl Runner<'_> {
    /// Runs a command until it exits, and kills it after `timeout`.
    pub(super) fn run_command(&self, command: &str, node: Option<&str>, timeout: Duration) -> Result<StepCommand> {
        let mut command = StepCommand::start(self.context, self.guard, command, node, false)?;
        command.job.wait(timeout, self.cancel)?;
        Ok(command)
    }

    pub(super) fn run(&self, run: &Run) -> Result<(), Failure> {
        let node = run.node.as_deref();

        let command = self.run_command(&run.command, node, run.within.0)?;
        command.record(&self.step, self.record);
        command.judge(run).map(drop).map_err(Failure::Unmet)
    }

    pub(super) fn pick(&mut self, pick: &Pick) -> Result<()> {
        let value = match (&pick.command, pick.of.0.as_slice()) {
            (Some(command), _) => {
                let command = self.run_command(command, pick.node.as_deref(), PICK_TIMEOUT)?;
                command.record(&self.step, self.record);
                let last_line = command.last_line();
                // The value is substituted into later steps, which may run as root, so reject arbitrary text.
                if command.job.exit != Some(0)
                    || !(self.context.is_node(&last_line) || last_line.parse::<IpAddr>().is_ok())
                {
                    bail!(
                        "the pick command must exit with 0 and print a node name or IP address; output: {last_line:?}"
                    );
                }
                last_line
            }
            (None, [chosen]) => self.node(chosen)?,
            (None, _) => bail!("pick has no value to choose"),
        };
        self.picked.insert(pick.name.clone(), value.clone());
        self.record.add(Event::Picked { name: pick.name.clone(), value });
        Ok(())
    }
}

/// The commands that run in the background, each with the number of its step.
#[derive(Default)]
pub(super) struct Background(Vec<(String, StepCommand, Run)>);

impl Background {
    pub(super) fn start(&mut self, runner: &Runner, run: &Run) -> Result<()> {
        let command =
            StepCommand::start(runner.context, runner.guard, &run.command, run.node.as_deref(), run.is_shown)?;
        self.0.push((runner.step.clone(), command, run.clone()));
        Ok(())
    }

    /// Whether there are commands, and all have exited.
    pub(super) fn has_ended(&mut self) -> bool {
        !self.0.is_empty() && self.0.iter_mut().all(|(_, command, _)| command.has_ended())
    }

    /// Stops the commands, and adds a line to `failures` for each that has failed.
    pub(super) fn end(&mut self, record: &Record, failures: &mut Vec<String>) -> Result<()> {
        for (step, mut command, run) in std::mem::take(&mut self.0) {
            command.job.has_ended()?;
            command.job.end()?;
            record.set_step(Some(&step));
            command.record(&step, record);
            if command.job.exit.is_none() && !run.is_shown {
                // playdead stopped the command, so only its output counts.
                command.job.exit = run.exit.or(Some(0));
            }
            if let Err(reason) = command.judge(&run) {
                failures.push(background_failure(&step, &run.command, &reason));
            }
        }
        Ok(())
    }
}
