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
use crate::record::{Event, Record, plain};

const PICK_TIMEOUT: Duration = Duration::from_secs(30);

/// A command of a step, with what it prints.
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
        let writes = unnamed_file().context("no room for its output")?;
        // An offset of its own: what is read must not move where the next word is written.
        let (output, script) = (reopen(&writes)?, context.script(command, node)?);
        let ns = if script.via.is_none() { Some(context.with_node_names(node)?) } else { None };
        let job = Job::start(&script, Some(guard), |shell| {
            if !is_shown {
                shell.stdout(writes.try_clone()?).stderr(writes);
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

    fn printed(&self) -> String {
        read_all(&self.output)
    }

    /// The last line that says something, as far as anyone reads.
    fn last_line(&self) -> String {
        plain(error::last_line(&self.printed())).chars().take(200).collect()
    }

    /// Keeps its output as a file of the record; gives the name.
    pub(super) fn keep_output(&self, step: &str, record: &Record) -> String {
        record.output(step, &self.output)
    }

    fn record(&self, step: &str, record: &Record) {
        record.add(Event::Command {
            command: self.command.clone(),
            node: self.node.clone(),
            exit: self.job.exit,
            took_ms: self.job.started.elapsed().as_secs_f64() * 1e3,
            said: self.last_line(),
            output: self.keep_output(step, record),
        });
    }

    /// Whether it did what it had to.
    pub(super) fn judge(&self, run: &Run) -> Verdict {
        let said = self.last_line();
        let said = if said.is_empty() { said } else { format!(", it said: {said}") };
        let exit = run.exit.unwrap_or(0);
        match self.job.exit {
            None => Err(format!("not ended after {:.1} s{said}", self.job.started.elapsed().as_secs_f64())),
            Some(code) if code != exit && !run.any_exit => Err(format!("exit code {code} instead of {exit}{said}")),
            Some(code) => match &run.output {
                Some(wanted) if !self.printed().contains(wanted) => Err(format!("its output has no {wanted:?}{said}")),
                _ => Ok(format!("exit code {code}{said}")),
            },
        }
    }
}

impl Runner<'_> {
    /// Runs a command to its end, for at most that time.
    pub(super) fn run_command(&self, command: &str, node: Option<&str>, within: Duration) -> Result<StepCommand> {
        let mut command = StepCommand::start(self.context, self.guard, command, node, false)?;
        command.job.wait(within, self.cancel)?;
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
                let said = command.last_line();
                // Whatever else it printed would become words of later steps, which may run as root.
                if command.job.exit != Some(0) || !(self.context.is_node(&said) || said.parse::<IpAddr>().is_ok()) {
                    bail!("the command must print the name of a node or an address; it said: {said:?}");
                }
                said
            }
            (None, [drawn]) => self.node(drawn)?,
            (None, _) => bail!("nothing was drawn"),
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
                failures.push(format!("step {step}, {}: {reason}", run.command.trim()));
            }
        }
        Ok(())
    }
}
