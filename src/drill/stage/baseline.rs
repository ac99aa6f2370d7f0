//! The round without a fault, which shows the client's type and pace.

use std::time::Duration;

use anyhow::{Result, bail, ensure};

use super::advice;
use super::execution::Execution;
use crate::drill::evidence::{Assume, Pace, Streak};
use crate::drill::options::{BASELINE_KIND, Judge, Limits, Options};
use crate::drill::service::Log;
use crate::fault::time::{ms, text};
use crate::record::RoundReport;

/// If the client does not work after this long, the user gets advice. It may still be starting, so the round goes on.
const ADVICE_DELAY: Duration = Duration::from_secs(2);

#[derive(Clone, Copy)]
pub(crate) struct Baseline {
    pub(crate) judge: Judge,
    pub(crate) pace: Pace,
    /// Whether the service redirected after its start-up.
    pub(crate) has_redirects: bool,
    /// The shortest interval at which the runs of a request command do not pile up. Zero unless they are paced.
    pub(crate) request_interval: Duration,
}

impl Execution<'_> {
    /// Observes the working client for `length`, in which a command must have time to exit.
    pub(crate) fn without_fault(&mut self, length: Duration) -> Result<(Baseline, RoundReport)> {
        let Options { down, settle, limits: Limits { timeout, .. }, .. } = *self.options;
        let unknown = Pace { period: timeout, settle, ..Pace::default() };
        let has_exited = |log: &Log| log.last_exit.is_some();
        let Some(warm) = self.wait_for_first_streak(unknown)? else {
            return Err(self.not_working("does not work without a fault"));
        };
        let followed_since = self.follow_service(unknown, warm)?;
        let warm = warm.last;
        self.phase("observing the client");
        let is_done = |log: &Log, now| {
            // An exit replaces the trace by one success, so there must be a streak again.
            log.trace
                .successes()
                .rfind(|at| (followed_since..=now).contains(at))
                .is_some_and(|last| log.trace.pauses.unpaused(followed_since, last) >= length)
                && unknown.steady_streak(&log.trace, warm, now, Assume::Best).is_some()
        };
        let has_error = |log: &Log, now| now >= warm + length && log.trace.first_error(warm).is_some();
        let is_silent = |log: &Log, now| {
            let last = log.trace.successes().next_back().unwrap_or(warm);
            log.trace.pauses.unpaused(last, now) > timeout
        };
        self.wait(|log, now| has_exited(log) || has_error(log, now) || is_done(log, now) || is_silent(log, now))?;

        let now = self.client.last_poll;
        let log = self.client.log();
        match log.trace.first_error(warm).filter(|_| !has_exited(&log)) {
            Some((_, error)) if self.options.service.is_some() => bail!("a request fails without a fault: {error}"),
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
        let streams = log.sockets.count_streams(warm);
        let request_interval = self.request_interval(&log, warm);
        let slowest_reply = log.sockets.slowest_reply();
        let mut pace = Pace { period: period.max(request_interval), slowest_reply, streams, ..unknown };
        if self.options.service.is_some() {
            let receipts = log.sockets.server_receipts(&self.server_ports, followed_since);
            pace.has_sparse_traffic = log.sockets.has_sparse_traffic(&receipts, followed_since, &log.trace, pace);
            pace.slow_traffic = log.sockets.slow_traffic_period(&receipts, &log.trace, pace);
        }
        let has_redirects = log.last_redirect >= Some(warm);
        let (successes, errors) = log.trace.counts();
        let report = RoundReport {
            kind: BASELINE_KIND,
            longest_gap_ms: ms(period),
            paused_ms: ms(log.trace.pauses.total()),
            successes,
            errors,
            ..RoundReport::default()
        };
        Ok((Baseline { judge: log.judge.unwrap_or(Judge::Lines), pace, has_redirects, request_interval }, report))
    }

    /// See [`Baseline::request_interval`].
    fn request_interval(&self, log: &Log, since: Duration) -> Duration {
        if !self.options.service.as_ref().is_some_and(|service| service.is_paced) {
            return Duration::ZERO;
        }
        let usual = log.trace.usual_operation(since).unwrap_or_default();
        (usual * 5 / 4).min(self.options.down / 2)
    }

    /// Observes the programs behind a service's requests as the later rounds will. Returns the time after which the
    /// samples show only new traffic.
    fn follow_service(&mut self, unknown: Pace, warm: Streak) -> Result<Duration> {
        if self.options.service.is_none() || self.options.request.scope.is_some() || self.context.setup.etcd.is_some() {
            return Ok(warm.last);
        }
        let period = self.client.log().trace.longest_gap(warm.first, warm.last, Assume::Best);
        let since = self.follow_to_peer(Pace { period, ..unknown }, Some(warm.last))?;
        Ok(since.unwrap_or(self.client.now()))
    }

    /// Returns `None` if the client exits with an error, or does not work within `--timeout`.
    fn wait_for_first_streak(&mut self, pace: Pace) -> Result<Option<Streak>> {
        let timeout = self.options.limits.timeout;
        let has_exited = |log: &Log| log.last_exit.is_some();
        let is_slow = |log: &Log| has_exited(log) || log.start.elapsed() > ADVICE_DELAY;
        let early = self.wait_until_working(pace, Duration::ZERO, timeout, is_slow)?;
        self.require_listener()?;
        if early.is_some() {
            return Ok(early);
        }

        let mut has_advised = false;
        self.wait_until_working(pace, Duration::ZERO, timeout, |log| {
            if !has_advised && let Some(text) = advice_after_delay(log) {
                self.context.record.note(text);
                has_advised = true;
            }
            has_exited(log)
        })
    }

    /// No fault can affect a server that does not exist. The peer is probed only if it has not answered the client.
    fn require_listener(&mut self) -> Result<()> {
        self.client.sample()?;
        if self.client.log().sockets.has_peer_answered() {
            return Ok(());
        }
        // A client that has exited explains its own failure.
        let has_exited = self.client.log().last_exit.is_some();
        if !has_exited && self.client.is_peer_absent()? {
            bail!("nothing listens at {}; check the port, and that the server is running", self.options.peers());
        }
        Ok(())
    }
}

/// Advice for a client that has had no success for [`ADVICE_DELAY`].
fn advice_after_delay(log: &Log) -> Option<String> {
    let last_success = log.trace.successes().next_back();
    let first_error = log.trace.first_error(Duration::ZERO).map(|(at, _)| at);
    if log.start.elapsed() < last_success.or(first_error).unwrap_or_default() + ADVICE_DELAY {
        return None;
    }
    let advice: Vec<_> = advice::for_listening_client(log).into_iter().chain(advice::for_errors_only(log)).collect();
    if advice.is_empty() { None } else { Some(advice.join("; ")) }
}
