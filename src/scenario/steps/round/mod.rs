//! Executes one round of a drill.
//!
//! `client` and `output` turn the client's behavior into a `trace`, and `verdict` judges that trace without any I/O.

mod client;
mod output;
mod trace;
mod verdict;
#[cfg(test)]
mod verdict_tests;

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail, ensure};

use self::client::{Client, Log};
use self::trace::Trace;
use self::verdict::{FaultHistory, Pace};
use crate::fault::time::text;
use crate::inject::Sockets;
use crate::record::{Event, RoundReport};
use crate::scenario::drill::{Drill, DrillKind, Judge, Round};
use crate::scenario::request::{FaultStep, StepRequest};
use crate::scenario::state::{Failure, Runner};

const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The timeline joins events that are closer than this.
const TIMELINE_GAP: Duration = Duration::from_millis(150);

/// What the round without a fault has shown.
#[derive(Clone, Copy)]
pub(super) struct Baseline {
    judge: Judge,
    pace: Pace,
}

struct Execution<'a> {
    runner: &'a Runner<'a>,
    drill: &'a Drill,
    client: Client<'a>,
    sockets: &'a mut Sockets,
}

impl Round {
    /// The first round sets `baseline`.
    pub(super) fn run(
        &self,
        runner: &Runner,
        sockets: &mut Sockets,
        baseline: &mut Option<Baseline>,
    ) -> Result<(), Failure> {
        let drill = &*self.drill;
        // A fault begins between two runs of a command, when it has no connection that could be forgotten.
        let is_command = baseline.is_some_and(|baseline| baseline.judge == Judge::ExitCode);
        if is_command && self.kind == Some(DrillKind::Forgotten) && drill.kinds.is_empty() {
            runner.record.add(Event::Round(verdict::skipped(DrillKind::Forgotten)));
            return Ok(());
        }
        let client = Client::new(runner, drill, baseline.map_or(drill.judge, |baseline| Some(baseline.judge)))?;
        let mut execution = Execution { runner, drill, client, sockets };
        execution.phase("starting the client");
        let result = match self.kind.zip(*baseline) {
            Some((kind, baseline)) => execution.with_fault(kind, &self.faults(), baseline.pace),
            None => execution.without_fault().map(|(found, report)| {
                *baseline = Some(found);
                report
            }),
        };
        // What the client prints when it is terminated does not count.
        let trace = execution.client.log().trace.clone();
        let ended = execution.heal().and(execution.client.end());
        execution.record(&trace);
        let report = result.and_then(|report| ended.map(|()| report))?;
        let reasons = report.reasons.join("; ");
        runner.record.add(Event::Round(report));
        if reasons.is_empty() { Ok(()) } else { Err(Failure::Unmet(reasons)) }
    }
}

impl Execution<'_> {
    /// Observes the client for as long as a fault would last, so that a command has time to exit.
    fn without_fault(&mut self) -> Result<(Baseline, RoundReport)> {
        let Drill { down, settle, timeout, .. } = *self.drill;
        let unknown = Pace { period: timeout, settle };
        let has_exited = |log: &Log| log.last_exit.is_some();
        let Some(warm) = self.wait_until_working(unknown, Duration::ZERO, timeout, has_exited)? else {
            return Err(self.not_working("does not work without a fault"));
        };
        self.phase("observing the client");
        let is_done = |log: &Log, now| {
            // An exit replaces the trace by one success, so there must be a streak again.
            log.trace.successes().next_back() >= Some(warm + down)
                && unknown.steady_streak(&log.trace, warm, now).is_some()
        };
        let has_error = |log: &Log, now| now >= warm + down && log.trace.first_error(warm).is_some();
        let is_silent = |log: &Log, now| now > log.trace.successes().next_back().unwrap_or(warm) + timeout;
        self.wait(|log, now| has_exited(log) || has_error(log, now) || is_done(log, now) || is_silent(log, now))?;

        let (now, log) = (self.client.now(), self.client.log());
        if let Some((_, error)) = log.trace.first_error(warm).filter(|_| !has_exited(&log)) {
            bail!("the client reports an error without a fault: {error}; if it is harmless, use --error REGEX");
        }
        if !is_done(&log, now) {
            drop(log);
            return Err(self.not_working("stopped working without a fault"));
        }
        let mut successes = log.trace.successes().filter(|at| *at >= warm);
        let period = log.trace.longest_gap(successes.next().unwrap_or(warm), successes.next_back().unwrap_or(now));
        ensure!(
            period < down,
            "the client's successes are up to {} apart, so it could miss the fault; increase --down",
            text(period)
        );
        let judge = log.judge.unwrap_or(Judge::Lines);
        Ok((Baseline { judge, pace: Pace { period, settle } }, verdict::baseline(&log.trace, period)))
    }

    fn with_fault(&mut self, kind: DrillKind, faults: &[FaultStep], pace: Pace) -> Result<RoundReport> {
        let Drill { down, timeout, limits, .. } = *self.drill;
        let start = self.client.log().start;
        let warm = self.wait_until_working(pace, Duration::ZERO, timeout, |_| false)?;
        let Some(warm) = warm else { return Err(self.not_working(&format!("stopped working before {}", kind.name()))) };
        // Words that look like errors mean nothing if the client also prints them while it works.
        let has_usual_words = self.client.log().missed_error.is_some();
        let injected = self.inject(&faults[0], kind.name())? - start;
        let active = self.client.now();
        if let Some((_, error)) = self.client.log().trace.first_error(warm).filter(|(at, _)| *at < injected) {
            bail!("the client reported an error just before {}: {error}", kind.name());
        }
        self.phase("the fault is active");
        self.wait(|_, now| now >= active + down)?;

        let last_success = self.client.log().last_success();
        let mut healed = None;
        if let Some(boot) = faults.get(1) {
            healed = Some(self.inject(boot, boot.request.kind.verb())? - start);
        } else if kind.is_healed() {
            healed = Some(self.client.now());
            self.heal()?;
        }
        self.phase(if healed.is_some() { "healed; waiting for recovery" } else { "waiting for recovery" });
        let since = healed.unwrap_or(active);
        self.wait_until_working(pace, since, timeout.max(limits.recover.unwrap_or_default()), |_| false)?;
        let (trace, end, missed_error) = {
            let log = self.client.log();
            (log.trace.clone(), start.elapsed(), log.missed_error.clone().filter(|_| !has_usual_words))
        };
        // Healing comes first, because the packets of an exiting client are not hits.
        self.heal()?;
        let outcome = self.runner.faults.outcome(&self.runner.step);
        let fault = FaultHistory { kind, injected, active, healed, end, outcome, missed_error };
        let report = verdict::judge(&trace, &fault, pace, limits);
        Ok(RoundReport { failover_line: last_success.filter(|_| report.failed_over), ..report })
    }

    /// Replaces the previous fault, if any. Returns a time before the commit, so that no delay is underestimated.
    fn inject(&mut self, fault: &FaultStep, title: &str) -> Result<Instant> {
        let Runner { context, faults, step, .. } = self.runner;
        faults.commit(step, title, context.prepare(&StepRequest::Fault(fault.clone()), None, false, self.sockets)?)
    }

    fn heal(&self) -> Result<()> {
        self.runner.faults.heal(|_| true)
    }

    /// Returns the time of the client's last success, or `None` if it has not begun to work `timeout` after `since`.
    fn wait_until_working(
        &mut self,
        pace: Pace,
        since: Duration,
        timeout: Duration,
        gives_up: impl Fn(&Log) -> bool,
    ) -> Result<Option<Duration>> {
        let (mut working, deadline) = (None, since + timeout);
        self.wait(|log, now| {
            working = pace.steady_streak(&log.trace, since, now).map(|streak| streak.last);
            let streak = log.trace.streak(since, now, pace.stall().min(timeout.max(pace.period)));
            working.is_some()
                || gives_up(log)
                || (now > deadline && streak.is_none_or(|streak| streak.first > deadline))
        })?;
        Ok(working)
    }

    fn wait(&mut self, mut is_over: impl FnMut(&Log, Duration) -> bool) -> Result<()> {
        loop {
            self.client.poll()?;
            let log = self.client.log();
            if is_over(&log, log.start.elapsed()) {
                return Ok(());
            }
            drop(log);
            ensure!(self.runner.cancel.sleep(POLL_INTERVAL), "interrupted");
        }
    }

    /// Ends the client to get the rest of its output.
    fn not_working(&mut self, what: &str) -> anyhow::Error {
        let successes = self.client.log().trace.counts().0;
        let last_line = self.client.log().last_line();
        let _ = self.client.end();
        let log = self.client.log();
        if let Some(exit) = &log.last_exit {
            return anyhow!("the client {what}: it {exit}");
        }
        let (steady, timeout) = (if successes > 0 { "steady successes" } else { "success" }, text(self.drill.timeout));
        let output = match last_line.or_else(|| log.last_line()) {
            Some(line) => format!("its last output was: {line}; if that is a success, match it with --ok"),
            None => "it printed nothing; if it writes through a pipe, make it flush each line".into(),
        };
        anyhow!("the client {what}: no {steady} within {timeout} (--timeout); {output}")
    }

    fn phase(&self, text: &str) {
        self.client.log().write("playdead", text);
        self.runner.record.add(Event::Phase { text: text.to_owned() });
    }

    fn record(&self, trace: &Trace) {
        let (Runner { record, step, .. }, log) = (self.runner, self.client.log());
        let spans = |of_errors| {
            let spans = trace.spans(of_errors, TIMELINE_GAP).into_iter();
            spans.map(|span| span.map(|at| record.ms(log.start + at))).collect()
        };
        let output = record.output(step, &log.transcript);
        record.add(Event::Client { successes: spans(false), errors: spans(true), output });
    }
}
