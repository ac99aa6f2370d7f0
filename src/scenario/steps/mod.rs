//! Executes the steps of a plan in order.

mod aliases;
mod background;
mod command;
mod condition;
mod effects;
mod keeps_running;
mod pick;
mod real_failures;
mod restart;
mod route;
mod stays;
mod stopwatch;
mod storm_evidence;
mod storm_start;
mod used_member;

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};

use self::aliases::{Resolved, Resolver};
use self::background::Background;
use self::keeps_running::EarlyExit;
use self::storm_evidence::{Miss, StormEvidence};
use super::file::describe;
use super::file::expand::PlannedStep;
use super::file::{Action, Condition, Inject, Names, Step, Test};
use super::request::Then;
use super::state::Runner;
use crate::cleanup::verb::Verb;
use crate::cluster::Role;
use crate::error::{NotRunning, is_of};
use crate::inject::Sockets;
use crate::record::Event;
use crate::recorded_run::Failure;
use crate::recorded_run::faults::Waiver;

const DEFAULT_WAIT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How the wait for a step's `for` has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Hold {
    /// The step has no `for`, or a signal has arrived. A later step or the clean-up undoes the step.
    UndoneLater,
    /// A storm's COMMAND has exited.
    CutShort,
    Complete,
}

pub(super) struct Steps<'a> {
    runner: Runner<'a>,
    sockets: Sockets,
    background: Background,
    resolver: Resolver,
    storm: StormEvidence<'a>,
    /// Why a storm has tested nothing. It is listed after a failure of COMMAND, which is then the cause.
    storm_failure: Option<String>,
    /// One line per failed step.
    pub(super) failures: Vec<String>,
}

impl<'a> Steps<'a> {
    pub(super) fn new(runner: Runner<'a>) -> Self {
        Self {
            storm: StormEvidence::new(runner.context.required_route.as_ref()),
            runner,
            sockets: Sockets::default(),
            background: Background::default(),
            resolver: Resolver::default(),
            storm_failure: None,
            failures: Vec::new(),
        }
    }

    pub(super) fn run_all(&mut self) -> Result<(), Failure> {
        match self.run_plan() {
            Err(Failure::Error(error)) if is_of::<EarlyExit>(&error) => {
                // These faults are cut short, so they may not have had time for a hit.
                for (step, _) in self.runner.faults.in_effect() {
                    self.runner.faults.waive(&step, Waiver::Hits);
                }
                Ok(())
            }
            result => result,
        }
    }

    fn run_plan(&mut self) -> Result<(), Failure> {
        let start = Instant::now();
        let mut early_recovery = None;
        for planned in &self.runner.context.plan.steps {
            let step = &planned.step;
            let mut late = None;
            if let Some(at) = step.at {
                while self.pause(step, start + at)? {}
                late = Some(start.elapsed().saturating_sub(at));
            }
            if self.runner.cancel.is_cancelled() {
                return Ok(());
            }
            if let Some(condition) = recovery_condition(step)
                && !self.background.has_ended()
            {
                early_recovery = Some(condition);
            }
            if self.is_obsolete(step) {
                self.storm.add_miss(Miss::CommandExitedBefore);
            } else if step.is_storm_fault() && late > step.lasts {
                // A storm skips faults that are overdue, so that it ends on time.
                self.storm.add_miss(Miss::Overdue);
            } else {
                self.run_step(planned, late.map(|late| late.as_secs_f64() * 1e3))?;
            }
        }

        self.background.wait_for_exits(&self.runner)?;
        match self.runner.close_outages(&self.runner.context.cluster.names()) {
            Err(Failure::Unmet(reason)) => self.failures.push(reason),
            closed => closed?,
        }
        self.storm_failure = self.storm.failure();
        if let Some(condition) = early_recovery
            && self.background.has_ended()
        {
            self.confirm_recovery(condition)?;
        }
        Ok(())
    }

    /// Repeats a storm's recovery check, because COMMAND may have broken the cluster during the quiet period.
    fn confirm_recovery(&mut self, condition: &Condition) -> Result<()> {
        let within = condition.within.unwrap_or(DEFAULT_WAIT);
        if let Err(reason) = self.runner.check_condition(condition, Instant::now(), within)? {
            self.failures.push(format!("after COMMAND exited: {reason}"));
        }
        Ok(())
    }

    pub(super) fn take_background_results(&mut self) -> Result<()> {
        self.background.take_results(&self.runner)
    }

    pub(super) fn end_background(&mut self) -> Result<()> {
        let ended = self.background.end(&self.runner, &mut self.failures);
        self.failures.extend(self.storm_failure.take());
        ended
    }

    fn has_no_members(&self) -> bool {
        self.runner.context.cluster.members().next().is_none()
    }

    fn is_obsolete(&mut self, step: &Step) -> bool {
        step.while_running && self.background.has_ended()
    }

    /// Sleeps for one poll interval. Returns false once the wait for `deadline` is over, after a signal, or if the
    /// step is obsolete.
    fn pause(&mut self, step: &Step, deadline: Instant) -> Result<bool> {
        let left = deadline.saturating_duration_since(Instant::now());
        Ok(!left.is_zero() && !self.is_obsolete(step) && self.runner.sleep(left.min(POLL_INTERVAL))?)
    }

    /// Waits for the step's `for`, which counts from `start`.
    fn hold(&mut self, step: &Step, start: Instant) -> Result<Hold> {
        let Some(duration) = step.lasts else { return Ok(Hold::UndoneLater) };
        let deadline = start + duration;
        loop {
            self.storm.check_route(&self.background.sessions())?;
            if !self.pause(step, deadline)? {
                break;
            }
        }

        if self.runner.cancel.is_cancelled() {
            Ok(Hold::UndoneLater)
        } else if self.is_obsolete(step) {
            self.storm.add_miss(Miss::CommandExitedDuring);
            self.runner.faults.waive(&self.runner.step, Waiver::Hits);
            self.runner.record.note("COMMAND has exited, so this fault ends early".into());
            Ok(Hold::CutShort)
        } else {
            Ok(Hold::Complete)
        }
    }

    /// An unmet expectation is recorded, and the run continues.
    fn run_step(&mut self, planned: &PlannedStep, late_ms: Option<f64>) -> Result<(), Failure> {
        let start = Instant::now();
        let record = self.runner.record;
        self.runner.step.clone_from(&planned.id);
        record.set_step(Some(&planned.id));
        let step = planned.filled(&self.runner.picked).map_err(|error| anyhow!("step {}: {error}", planned.id))?;
        let text = describe::describe(&step);
        log::debug!("step {}: {text}", planned.id);
        record.add(Event::Begin { text: text.clone(), late_ms });
        let result = match self.execute(&step) {
            // A service may exit because of an earlier fault. The end of the storm shows whether it has come back.
            Err(Failure::Error(error))
                if step.while_running && is_of::<NotRunning>(&error) && self.has_no_members() =>
            {
                record.note(format!("skipped: {error:#}"));
                self.storm.add_miss(Miss::ServiceNotRunning);
                Ok(())
            }
            result => result,
        };
        let failed = Failure::describe(&result, self.runner.cancel);
        record.add(Event::End { took_ms: start.elapsed().as_secs_f64() * 1e3, failed: failed.clone() });
        let line = if planned.line == 0 { String::new() } else { format!(" (line {})", planned.line) };
        self.failures.extend(failed.map(|reason| format!("step {}{line}, {text}: {reason}", planned.id)));
        self.runner.faults.check_after_step();
        self.sockets.close_unused();

        let is_expectation = match &step.action {
            Action::Expect(_) | Action::Probe(_) => true,
            Action::Restart(restart) => restart.deadlock,
            _ => false,
        };
        if is_expectation && matches!(result, Err(Failure::Unmet(_))) { Ok(()) } else { result }
    }

    fn execute(&mut self, step: &Step) -> Result<(), Failure> {
        self.runner.require_running_commands()?;
        self.runner.require_route(&step.action)?;
        match &step.action {
            Action::Wait(condition) => self.condition(step, condition, condition.within.unwrap_or(DEFAULT_WAIT)),
            Action::Expect(condition) => self.condition(step, condition, condition.within.unwrap_or_default()),
            action => {
                if action.disrupts() {
                    self.runner.context.update_baseline(self.runner.cancel)?;
                }
                let resolved = self.resolver.resolve(&self.runner, action, Role::ELECTION_TIMEOUT)??;
                self.act(step, &resolved.action)
            }
        }
    }

    /// The time for an election is part of `within`, and a role that still has no node is an unmet condition.
    fn condition(&mut self, step: &Step, condition: &Condition, within: Duration) -> Result<(), Failure> {
        let start = Instant::now();
        let runner = &self.runner;
        let verdict = match self.resolver.resolve(runner, &step.action, within)? {
            Ok(Resolved { action: Action::Wait(resolved) | Action::Expect(resolved), partition }) => {
                let verdict = runner.check_condition(&resolved, start, within)?;
                let has_ended = |step: &String| runner.faults.in_effect().iter().all(|(other, _)| other != step);
                match partition.filter(has_ended) {
                    Some(step) if verdict.is_ok() && condition.stays.is_some() => {
                        Err(format!("the partition of step {step} ended before `stays` had passed"))
                    }
                    Some(step) if verdict.is_ok() => {
                        Err(format!("the condition was met only after the partition of step {step} had ended"))
                    }
                    _ => verdict,
                }
            }
            Ok(_) => return Err(anyhow!("internal error: a condition became another action").into()),
            Err(reason) => Err(format!("{reason:#}")),
        };
        runner.record_expectation(step.name.clone().unwrap_or_else(|| describe::condition(condition)), &verdict, start);
        verdict.map(drop).map_err(Failure::Unmet)
    }

    /// `action` is that of the step, with its aliases resolved.
    fn act(&mut self, step: &Step, action: &Action) -> Result<(), Failure> {
        match action {
            Action::Inject(inject) => {
                let title = step.name.clone().unwrap_or_else(|| describe::describe_action(&step.action));
                self.inject(step, inject, &title)
            }
            Action::Heal(names) => Ok(self.heal(names)?),
            Action::Do(verb, nodes) => {
                let nodes = self.runner.context.nodes_to_change(nodes, *verb)?;
                let applied = self.runner.act_with_effect(&nodes, *verb)?;
                if *verb == Verb::Kill && nodes.iter().any(|node| self.runner.is_pod(node)) {
                    let text = "Kubernetes replaces a killed pod at once; use `stop` to keep it down".into();
                    self.runner.record.note(text);
                }
                let hold = self.hold(step, applied)?;
                if hold == Hold::Complete && step.is_storm_fault() {
                    self.storm.add_complete_fault();
                }
                if let Some(undo) = verb.undone_by()
                    && hold != Hold::UndoneLater
                {
                    self.runner.act_with_effect(&nodes, undo)?;
                }
                Ok(())
            }
            Action::Restart(restart) => self.runner.restart(restart),
            Action::Run(run) if run.background => {
                Ok(self.background.start(&mut self.runner, run, step.name.as_deref())?)
            }
            Action::Run(run) => self.runner.run(run),
            Action::Probe(probe) => self.runner.probe(probe)?.map(drop).map_err(Failure::Unmet),
            Action::Sleep(sleep) => {
                self.runner.sleep(sleep.least)?;
                Ok(())
            }
            Action::Pick(pick) => Ok(self.runner.pick(pick, &self.background)?),
            Action::Wait(_) | Action::Expect(_) | Action::Repeat(_) | Action::OneOf(_) => {
                Err(anyhow!("internal error: a condition or block is not an action").into())
            }
        }
    }

    fn inject(&mut self, step: &Step, inject: &Inject, title: &str) -> Result<(), Failure> {
        let Runner { context, cancel, faults, guard, .. } = self.runner;
        let injection = context.injection(inject)?;
        let prepared = context.prepare(&injection, step.lasts, false, &mut self.sockets)?;
        faults.commit(&self.runner.step, title, prepared)?;
        if !context.scenario.requires_hits(injection.require_hits()) {
            faults.waive(&self.runner.step, Waiver::HitsAndEarlyEnd);
        }
        let mut killed = Vec::new();
        match injection.then() {
            Some(Then::Run(command)) => context.script(command, None)?.run(Some(guard), cancel)?,
            Some(Then::Kill(node)) => killed.push(node.clone()),
            None => {}
        }
        let applied = self.runner.act_with_effect(&killed, Verb::Kill)?;

        let hold = self.hold(step, applied)?;
        if hold == Hold::UndoneLater {
            return Ok(());
        }
        faults.heal(|fault| fault.step == self.runner.step)?;
        if hold == Hold::Complete && step.is_storm_fault() && !self.storm.has_complete_fault() {
            // A killed node has failed even if its rules went with its namespace.
            if killed.is_empty() && faults.healed_evidence().last().is_none_or(|last| !last.early_ends.is_empty()) {
                self.storm.add_miss(Miss::EndedEarly);
            } else {
                self.storm.add_complete_fault();
            }
        }
        self.runner.act_with_effect(&killed, Verb::Start).map(drop)
    }

    fn heal(&self, names: &Names) -> Result<()> {
        let Runner { record, faults, .. } = self.runner;
        for name in names.0.iter().filter(|name| !names.is_all() && !faults.is_active(name)) {
            record.note(format!("no active fault named {name}"));
        }
        faults.heal(|fault| names.is_all() || names.0.contains(&fault.name))
    }
}

/// The condition of the step, if it is a storm's recovery check.
fn recovery_condition(step: &Step) -> Option<&Condition> {
    match &step.action {
        Action::Wait(condition) if matches!(condition.test, Test::Recovered(_) | Test::Running(_)) => Some(condition),
        _ => None,
    }
}
