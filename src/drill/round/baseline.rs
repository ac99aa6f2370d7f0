//! The round without a fault, which shows the client's type and pace.

use std::time::Duration;

use anyhow::{Result, bail, ensure};

use super::Execution;
use crate::drill::client::Log;
use crate::drill::judge::{self, Assume, Pace};
use crate::drill::spec::{Drill, Judge, Limits};
use crate::fault::time::text;
use crate::record::{Event, RoundReport};

/// After this long with only errors, the user gets advice. The client may still be starting, so the round goes on.
const ADVICE_DELAY: Duration = Duration::from_secs(2);

#[derive(Clone, Copy)]
pub(super) struct Baseline {
    pub(super) judge: Judge,
    pub(super) pace: Pace,
    /// Whether the service redirected after its start-up.
    pub(super) has_redirects: bool,
}

impl Execution<'_> {
    /// Observes the client for as long as a fault would last, so that a command has time to exit.
    pub(super) fn without_fault(&mut self) -> Result<(Baseline, RoundReport)> {
        let Drill { down, settle, limits: Limits { timeout, .. }, .. } = *self.drill;
        let unknown = Pace { period: timeout, slowest_reply: Duration::ZERO, settle };
        let record = self.context.record;
        let mut has_advised = false;
        let has_exited = |log: &Log| log.last_exit.is_some();
        let advise_or_give_up = |log: &Log| {
            if let Some(text) = advice(log).filter(|_| !has_advised) {
                record.add(Event::Note { text });
                has_advised = true;
            }
            has_exited(log)
        };
        let Some(warm) = self.wait_until_working(unknown, Duration::ZERO, timeout, advise_or_give_up)? else {
            return Err(self.not_working("does not work without a fault"));
        };
        let warm = warm.last;
        self.phase("observing the client");
        let is_done = |log: &Log, now| {
            // An exit replaces the trace by one success, so there must be a streak again.
            log.trace
                .successes()
                .rfind(|at| *at <= now)
                .is_some_and(|last| log.trace.pauses.unpaused(warm, last) >= down)
                && unknown.steady_streak(&log.trace, warm, now, Assume::Best).is_some()
        };
        let has_error = |log: &Log, now| now >= warm + down && log.trace.first_error(warm).is_some();
        let is_silent = |log: &Log, now| {
            let last = log.trace.successes().next_back().unwrap_or(warm);
            log.trace.pauses.unpaused(last, now) > timeout
        };
        self.wait(|log, now| has_exited(log) || has_error(log, now) || is_done(log, now) || is_silent(log, now))?;

        let now = self.client.last_poll;
        let log = self.client.log();
        match log.trace.first_error(warm).filter(|_| !has_exited(&log)) {
            Some((_, error)) if self.drill.service.is_some() => bail!("a request fails without a fault: {error}"),
            Some((_, error)) => {
                bail!("the client reports an error without a fault: {error}; if it is harmless, use --error REGEX")
            }
            None if is_done(&log, now) => {}
            None => {
                drop(log);
                return Err(self.not_working("stopped working without a fault"));
            }
        }
        let mut successes = log.trace.successes().filter(|at| (warm..=now).contains(at));
        let first = successes.next().unwrap_or(warm);
        let period = log.trace.longest_gap(first, successes.next_back().unwrap_or(now), Assume::Best);
        ensure!(
            period < down,
            "the client's successes are up to {} apart, so it could miss the fault; increase --down",
            text(period)
        );
        let pace = Pace { period, slowest_reply: log.sockets.slowest_reply(), settle };
        let has_redirects = log.last_redirect >= Some(warm);
        Ok((
            Baseline { judge: log.judge.unwrap_or(Judge::Lines), pace, has_redirects },
            judge::baseline(&log.trace, period),
        ))
    }
}

/// Advice for a client whose lines so far all count as errors, as those of most logging libraries do.
fn advice(log: &Log) -> Option<String> {
    let ((first, _), is_by_lines) =
        (log.trace.first_error(Duration::ZERO)?, matches!(log.judge, None | Some(Judge::Lines)));
    let has_only_errors =
        is_by_lines && log.start.elapsed() > first + ADVICE_DELAY && log.trace.successes().next().is_none();
    let line = log.trace.since(first).last().filter(|_| has_only_errors)?.error()?;
    Some(format!("the client's lines so far all count as errors; if this one is a success, match it with --ok: {line}"))
}
