//! Executes the steps of a plan in order.

mod aliases;
mod command;
mod condition;
mod pick;
mod restart;

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};

use self::aliases::{Resolved, Resolver};
use self::command::Background;
use super::file::describe;
use super::file::expand::PlannedStep;
use super::file::{Action, Condition, Inject, Names, Step};
use super::request::Then;
use super::state::Runner;
use crate::cleanup::verb::Verb;
use crate::cluster::Role;
use crate::error::{NotRunning, is_of};
use crate::inject::Sockets;
use crate::record::Event;
use crate::recorded_run::Failure;

const DEFAULT_WAIT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct Steps<'a> {
    runner: Runner<'a>,
    sockets: Sockets,
    background: Background,
    resolver: Resolver,
    /// Why a storm first skipped a step.
    skip_reason: Option<&'static str>,
    /// One line per failed step.
    pub(super) failures: Vec<String>,
}

impl<'a> Steps<'a> {
    pub(super) fn new(runner: Runner<'a>) -> Self {
        Self {
            runner,
            sockets: Sockets::default(),
            background: Background::default(),
            resolver: Resolver::default(),
            skip_reason: None,
            failures: Vec::new(),
        }
    }

    pub(super) fn run_all(&mut self) -> Result<(), Failure> {
        let start = Instant::now();
        for planned in &self.runner.context.plan.steps {
            let step = &planned.step;
            let late = step.at.map(|at| {
                self.sleep(step, at.saturating_sub(start.elapsed()));
                start.elapsed().saturating_sub(at)
            });
            if self.runner.cancel.is_cancelled() {
                break;
            }
            if self.is_obsolete(step) {
                self.skip_reason.get_or_insert("COMMAND exited before the first fault; try a shorter --every");
            } else if step.is_storm_fault() && late > step.lasts {
                // A storm skips faults that are overdue, so that it ends on time.
                self.skip_reason.get_or_insert("the faults were overdue; try a longer --every");
            } else {
                self.run_step(planned, late.map(|late| late.as_secs_f64() * 1e3))?;
            }
        }
        if let Some(reason) = self.skip_reason
            && !self.runner.record.events().iter().any(|stamped| stamped.event.is_disruption())
        {
            self.failures.push(format!("no fault was injected, so nothing was tested: {reason}"));
        }
        Ok(())
    }

    pub(super) fn end_background(&mut self) -> Result<()> {
        self.background.end(&self.runner, &mut self.failures)
    }

    fn has_no_members(&self) -> bool {
        self.runner.context.cluster.members().next().is_none()
    }

    fn is_obsolete(&mut self, step: &Step) -> bool {
        step.while_running && self.background.has_ended()
    }

    /// Wakes early if the step becomes obsolete. Returns false after a signal.
    fn sleep(&mut self, step: &Step, duration: Duration) -> bool {
        let (deadline, cancel) = (Instant::now() + duration, self.runner.cancel);
        let left = || deadline.saturating_duration_since(Instant::now());
        while !left().is_zero() && !self.is_obsolete(step) && cancel.sleep(left().min(POLL_INTERVAL)) {}
        !cancel.is_cancelled()
    }

    /// Waits for the step's `for`, and returns whether to undo the step now. After a signal, the clean-up undoes it.
    fn wait_for_duration(&mut self, step: &Step) -> bool {
        step.lasts.is_some_and(|duration| self.sleep(step, duration))
    }

    /// An unmet expectation is recorded, and the run continues.
    fn run_step(&mut self, planned: &PlannedStep, late_ms: Option<f64>) -> Result<(), Failure> {
        let (start, record) = (Instant::now(), self.runner.record);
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
                record.add(Event::Note { text: format!("skipped: {error:#}") });
                self.skip_reason.get_or_insert("a service was not running");
                Ok(())
            }
            result => result,
        };
        let failed = Failure::describe(&result, self.runner.cancel);
        record.add(Event::End { took_ms: start.elapsed().as_secs_f64() * 1e3, failed: failed.clone() });
        let line = if planned.line == 0 { String::new() } else { format!(" (line {})", planned.line) };
        self.failures.extend(failed.map(|reason| format!("step {}{line}, {text}: {reason}", planned.id)));
        self.runner.faults.check_restarts();
        self.sockets.close_unused();

        let is_expectation = match &step.action {
            Action::Expect(_) | Action::Probe(_) => true,
            Action::Restart(restart) => restart.deadlock,
            _ => false,
        };
        if is_expectation && matches!(result, Err(Failure::Unmet(_))) { Ok(()) } else { result }
    }

    fn execute(&mut self, step: &Step) -> Result<(), Failure> {
        match &step.action {
            Action::Wait(condition) => self.condition(step, condition, condition.within.unwrap_or(DEFAULT_WAIT)),
            Action::Expect(condition) => self.condition(step, condition, condition.within.unwrap_or_default()),
            action => {
                let resolved = self.resolver.resolve(&self.runner, action, Role::ELECTION_TIMEOUT)??;
                self.act(step, &resolved.action)
            }
        }
    }

    /// The time for an election is part of `within`, and a role that still has no node is an unmet condition.
    fn condition(&mut self, step: &Step, condition: &Condition, within: Duration) -> Result<(), Failure> {
        let (start, runner) = (Instant::now(), &self.runner);
        let verdict = match self.resolver.resolve(runner, &step.action, within)? {
            Ok(Resolved { action: Action::Wait(resolved) | Action::Expect(resolved), partition }) => {
                let verdict = runner.wait_for(&resolved.test, start, within)?;
                let has_ended = |step: &String| runner.faults.in_effect().iter().all(|(other, _)| other != step);
                match partition.filter(has_ended) {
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
                Ok(self.inject(step, inject, &title)?)
            }
            Action::Heal(names) => Ok(self.heal(names)?),
            Action::Do(verb, nodes) => {
                let nodes = self.runner.context.expand_all(nodes)?;
                self.runner.act_on_nodes(&nodes, *verb)?;
                if *verb == Verb::Kill && nodes.iter().any(|node| self.runner.is_pod(node)) {
                    let text = "Kubernetes replaces a killed pod at once; use `stop` to keep it down".into();
                    self.runner.record.add(Event::Note { text });
                }
                if let Some(undo) = verb.undone_by()
                    && self.wait_for_duration(step)
                {
                    self.runner.act_on_nodes(&nodes, undo)?;
                }
                Ok(())
            }
            Action::Restart(restart) => self.runner.restart(restart),
            Action::Run(run) if run.background => Ok(self.background.start(&self.runner, run)?),
            Action::Run(run) => self.runner.run(run),
            Action::Probe(probe) => self.runner.probe(probe)?.map(drop).map_err(Failure::Unmet),
            Action::Sleep(sleep) => {
                self.runner.cancel.sleep(sleep.least);
                Ok(())
            }
            Action::Pick(pick) => Ok(self.runner.pick(pick)?),
            Action::Wait(_) | Action::Expect(_) | Action::Repeat(_) | Action::OneOf(_) => {
                Err(anyhow!("internal error: a condition or block is not an action").into())
            }
        }
    }

    fn inject(&mut self, step: &Step, inject: &Inject, title: &str) -> Result<()> {
        let Runner { context, cancel, faults, guard, .. } = self.runner;
        let injection = context.injection(inject)?;
        let prepared = context.prepare(&injection, step.lasts, false, &mut self.sockets)?;
        let closed_gate = injection.is_hung_process().then(|| context.check_gate.close());
        faults.commit(&self.runner.step, title, prepared)?;
        drop(closed_gate);
        let mut killed = Vec::new();
        match injection.then() {
            Some(Then::Run(command)) => context.script(command, None)?.run(Some(guard), cancel)?,
            Some(Then::Kill(node)) => killed.push(node.clone()),
            None => {}
        }
        self.runner.act_on_nodes(&killed, Verb::Kill)?;
        if self.wait_for_duration(step) {
            faults.heal(|fault| fault.step == self.runner.step)?;
            self.runner.act_on_nodes(&killed, Verb::Start)?;
        }
        Ok(())
    }

    fn heal(&self, names: &Names) -> Result<()> {
        let Runner { record, faults, .. } = self.runner;
        for name in names.0.iter().filter(|name| !names.is_all() && !faults.is_active(name)) {
            record.add(Event::Note { text: format!("no active fault named {name}") });
        }
        faults.heal(|fault| names.is_all() || names.0.contains(&fault.name))
    }
}
