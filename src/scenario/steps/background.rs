//! Commands that run alongside the later steps.
//!
//! A command that playdead stops has no exit code to judge. It must therefore not be stopped before it has had time to
//! fail. One that must exit is stopped only by its time limit, or if the run has already failed. Stopping a command
//! fails the run, unless `output` or `keeps-running` has checked something.

use std::time::Duration;

use anyhow::Result;

use super::POLL_INTERVAL;
use super::command::StepCommand;
use crate::id::ProcessId;
use crate::record::background_failure;
use crate::scenario::file::Run;
use crate::scenario::file::describe::first_line;
use crate::scenario::state::Runner;

/// How long the end of a run waits for a command whose exit is its only result, or that no foreground step follows.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);
/// Minimum run time before playdead stops a command, so that a failure at start-up is noticed.
const MIN_RUN_TIME: Duration = Duration::from_secs(1);
const UNCHECKED_ADVICE: &str = "set `exit = 0` if it must finish, or `keeps-running = true` for a server or a watch";

#[derive(Default)]
pub(super) struct Background(Vec<BackgroundStep>);

struct BackgroundStep {
    id: String,
    name: Option<String>,
    command: StepCommand,
    run: Run,
    must_exit: bool,
    /// Whether the run has reached its end and waited for the command.
    has_had_time: bool,
}

impl Background {
    pub(super) fn start(&mut self, runner: &mut Runner, run: &Run, name: Option<&str>) -> Result<()> {
        let mut command =
            StepCommand::start(runner.context, runner.guard, &run.command, run.node.as_deref(), run.is_shown)?;
        if let Some(time) = run.within {
            command.job.kill_after(time.0)?;
        }
        if run.keeps_running {
            runner.must_keep_running.push((runner.step.clone(), command.job.session()));
        }
        let name = name.map(str::to_owned);
        // A hang is not an exit, so `any-exit` accepts one only beside a check of the output.
        let must_exit =
            run.exit.is_some() || (run.any_exit && (run.output.is_none() || runner.context.scenario.strict));
        let id = runner.step.clone();
        self.0.push(BackgroundStep { id, name, command, run: run.clone(), must_exit, has_had_time: false });
        Ok(())
    }

    /// Whether there are commands, and all have exited.
    pub(super) fn has_ended(&mut self) -> bool {
        !self.0.is_empty() && self.0.iter_mut().all(|step| step.command.has_ended())
    }

    /// The session IDs of the commands.
    pub(super) fn sessions(&self) -> Vec<ProcessId> {
        self.0.iter().map(|step| step.command.job.session()).collect()
    }

    /// The session ID of the latest command with this step name.
    pub(super) fn session_of(&self, name: &str) -> Option<ProcessId> {
        let step = self.0.iter().rfind(|step| step.name.as_deref() == Some(name))?;
        Some(step.command.job.session())
    }

    /// Gives the commands time to exit after the last step. The faults must still be active, because a command could
    /// otherwise succeed only thanks to the clean-up.
    pub(super) fn wait_for_exits(&mut self, runner: &Runner) -> Result<()> {
        let plan = &runner.context.plan.steps;
        let last_steps: Vec<_> = plan.iter().rev().take_while(|planned| planned.step.is_background()).collect();

        let mut awaited = Vec::new();
        for step in &mut self.0 {
            let is_last = last_steps.iter().any(|planned| planned.id == step.id);
            let run_time = step.prepare_wait(is_last)?;
            awaited.push((step, run_time));
        }

        for (step, run_time) in awaited {
            while !step.command.job.has_ended()? && step.command.job.run_time() < run_time {
                if !runner.sleep(POLL_INTERVAL)? {
                    return Ok(());
                }
            }
            step.has_had_time = true;
        }
        Ok(())
    }

    /// Takes the results of the commands as they are now. The clean-up heals the faults before it stops the commands, so
    /// that their closing connections are no hits, and a hung client could succeed in between.
    pub(super) fn take_results(&mut self, runner: &Runner) -> Result<()> {
        let has_active_faults = !runner.faults.in_effect().is_empty();
        for step in &mut self.0 {
            let has_ended = step.command.job.has_ended()?;
            if has_active_faults && !has_ended {
                step.command.ignore_later_output()?;
            }
        }
        Ok(())
    }

    /// Stops the commands and all other processes of the steps. Adds a line to `failures` for each command that failed.
    /// Only an exit that [`take_results`](Self::take_results) has seen counts.
    pub(super) fn end(&mut self, runner: &Runner, failures: &mut Vec<String>) -> Result<()> {
        let ended = runner.end_step_processes();

        for mut step in std::mem::take(&mut self.0) {
            step.command.job.end()?;
            runner.record.set_step(Some(&step.id));
            step.command.record(&step.id, runner.record);
            if let Some(reason) = step.failure() {
                let name = step.name.unwrap_or_else(|| first_line(step.run.without_exec()));
                failures.push(background_failure(&step.id, &name, &reason));
            }
        }
        ended
    }
}

impl BackgroundStep {
    /// Whether only an exit gives the command a result.
    fn checks_only_exit(&self) -> bool {
        self.run.output.is_none() && !self.run.keeps_running
    }

    /// Returns the run time up to which to wait for the exit. A command that must exit gets a time limit instead.
    fn prepare_wait(&mut self, is_last: bool) -> Result<Duration> {
        let needs_time = is_last || self.checks_only_exit();
        let job = &mut self.command.job;
        // A storm's COMMAND has had the quiet period.
        if self.run.is_shown || job.has_ended()? {
            return Ok(Duration::ZERO);
        }

        let timeout = job.run_time() + EXIT_TIMEOUT;
        if !self.must_exit {
            return Ok(if needs_time { timeout } else { MIN_RUN_TIME });
        }
        if self.run.within.is_none() {
            job.kill_after(timeout)?;
        }
        Ok(Duration::MAX)
    }

    /// Why the command, which has ended, does not meet its expectations.
    fn failure(&self) -> Option<String> {
        let job = &self.command.job;
        if let Some(code) = job.exit
            && self.run.keeps_running
        {
            return Some(self.command.with_output(format!("exit code {code}, expected it to keep running")));
        }

        let was_stopped = job.exit.is_none() && !job.has_timed_out();
        if !was_stopped || self.run.is_shown {
            return self.command.judge(&self.run).err();
        }
        if self.has_had_time && self.checks_only_exit() {
            return Some(format!("still running at the end, so nothing was checked; {UNCHECKED_ADVICE}"));
        }
        self.command.judge_output(&self.run).err()
    }
}
