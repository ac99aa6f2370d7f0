//! Whether the client kept working under the fault, which `--max-gap` requires.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use super::{Assume, Evidence, MARGIN, TimedExchange};
use crate::inject::Flow;

/// Errors have stopped only if none has come for `least`, and for twice as long as their longest interval, because a
/// client may choose its server at random.
pub(crate) fn have_stopped(errors: &[Duration], least: Duration, now: Duration) -> bool {
    let Some(&last_error) = errors.last() else { return true };
    let longest_interval = errors.windows(2).map(|pair| pair[1].saturating_sub(pair[0])).max().unwrap_or_default();
    now >= last_error + least.max(longest_interval * 2)
}

impl Evidence<'_> {
    /// The longest time without a success, from the last one before the fault to the end of the round.
    pub(crate) fn longest_gap(&self) -> Duration {
        self.longest_gap_until(self.fault.end)
    }

    pub(crate) fn longest_gap_until(&self, end: Duration) -> Duration {
        let injected = self.fault.injected;
        let last_success = self.trace.successes().rfind(|at| *at < injected).unwrap_or(injected);
        self.trace.longest_gap(last_success, end, self.assume)
    }

    /// An earlier success may report an operation that was complete before the injection.
    fn earliest_success_during_fault(&self) -> Duration {
        self.fault.active + self.pace.period + MARGIN
    }

    pub(super) fn last_success_during_fault(&self) -> Option<Duration> {
        let last = self.trace.successes().rfind(|at| *at < self.fault.ended())?;
        let delay = if self.assume == Assume::Worst { self.trace.pauses.just_before(last) } else { Duration::ZERO };
        let is_during_fault = last >= self.earliest_success_during_fault() + delay;
        is_during_fault.then_some(last)
    }

    pub(crate) fn is_down_throughout(&self) -> bool {
        self.last_success_during_fault().is_none()
    }

    /// The times of the errors under the fault.
    pub(crate) fn errors_during_fault(&self) -> Vec<Duration> {
        let end = self.fault.ended();
        let events = self.trace.since(self.fault.requested).iter().take_while(|event| event.at < end);
        events.filter(|event| event.error().is_some()).map(|event| event.at).collect()
    }

    /// Whether the client had successes under the fault, and later errors that did not stop.
    pub(crate) fn is_partly_down(&self) -> bool {
        self.has_success_before_last_error(self.earliest_success_during_fault())
            && !have_stopped(&self.errors_during_fault(), self.pace.settle, self.fault.ended())
    }

    /// The same, except for a client that only succeeds until its first error, as one with a stale cache does.
    pub(crate) fn do_errors_keep_returning(&self) -> bool {
        let first_error = self.errors_during_fault().first().copied();
        self.is_partly_down() && first_error.is_some_and(|first| self.has_success_before_last_error(first))
    }

    fn has_success_before_last_error(&self, since: Duration) -> bool {
        let Some(&last_error) = self.errors_during_fault().last() else { return false };
        self.trace.successes().any(|at| (since..last_error).contains(&at))
    }

    /// The reason why the round fails `--max-gap`.
    pub(crate) fn excessive_gap(&self) -> Option<String> {
        let limit = self.limits.gap?;
        let gap = self.longest_gap();
        // Successes in flight can make the gap a little shorter than the fault, and a pause can hide that it is not.
        let has_had_its_time = self.since_injection(self.fault.ended()) >= limit;
        let what = if self.is_down_throughout() && has_had_its_time {
            "was down throughout the fault".into()
        } else if gap > limit {
            format!("had no success for {:.2} s", gap.as_secs_f64())
        } else {
            return None;
        };
        Some(format!("{what} (--max-gap {limit:?})"))
    }

    /// The reason why a partly down client fails the round. It has not failed over, which `--max-gap` requires.
    pub(crate) fn returning_errors(&self) -> Option<String> {
        let option = match self.limits.gap {
            Some(limit) => format!("--max-gap {limit:?}"),
            None if self.limits.is_strict => "--strict".into(),
            None => return None,
        };
        if !self.do_errors_keep_returning() {
            return None;
        }
        Some(format!("errors kept returning between the successes ({option})"))
    }

    /// Whether to extend the fault, because the errors that fail the round may have been the last ones.
    pub(crate) fn are_errors_undecided(&self) -> bool {
        self.returning_errors().is_some() && self.errors_during_fault().last() <= Some(&self.fault.planned_end)
    }

    /// Whether to extend the fault, because the heal would cut short a gap that may still exceed the limit.
    pub(crate) fn is_gap_undecided(&self) -> bool {
        let Some(limit) = self.limits.gap else { return false };
        let last_success = self.trace.successes().rfind(|at| *at < self.fault.end).unwrap_or_default();
        last_success <= self.fault.planned_end
            && self.trace.elapsed(last_success, self.fault.end, self.assume) > self.pace.stall()
            && self.longest_gap() <= limit
    }

    /// Whether the client stayed within `--max-gap` only by successes that no server has provided.
    pub(super) fn has_unserved_successes(&self) -> bool {
        let Some(limit) = self.limits.gap else { return false };
        if self.limits.allows_offline {
            return false;
        }
        let limit = limit + self.pace.slow_traffic.unwrap_or_default();
        self.longest_time_without(self.replacement_traffic(), self.fault.active)
            .is_none_or(|time| time > limit + MARGIN)
    }

    /// The longest time without this traffic, from `start` to the end of the fault. `None` if there was no traffic.
    pub(crate) fn longest_time_without<'t>(
        &self,
        traffic: impl Iterator<Item = &'t TimedExchange>,
        start: Duration,
    ) -> Option<Duration> {
        let mut longest = None;
        let mut last = start;
        for timed in traffic.filter(|timed| timed.before > start) {
            longest = longest.max(Some(self.trace.pauses.unpaused(last, timed.after)));
            last = timed.before;
        }
        Some(longest?.max(self.trace.pauses.unpaused(last, self.fault.ended())))
    }

    /// The other server with which the client worked steadily at the end of the fault.
    pub(crate) fn new_server(&self) -> Option<SocketAddr> {
        self.pace.steady_streak(self.trace, self.fault.active, self.fault.ended(), self.assume)?;
        if self.is_partly_down() {
            return None;
        }
        let latest = self.replacement_traffic().next_back()?;
        let is_recent = latest.before + self.pace.traffic_stall() + MARGIN > self.fault.ended();
        (is_recent && !latest.exchange.is_peer).then_some(latest.exchange.contact.endpoint)
    }

    /// The traffic under the fault that can have taken the place of the peer's. The lines of a long-running client may
    /// be a status log, so the endpoints that it had already used for something else, such as metrics, do not count.
    fn replacement_traffic(&self) -> impl DoubleEndedIterator<Item = &TimedExchange> {
        let mut unrelated = BTreeSet::new();
        if self.trace.operations().is_empty() {
            let earlier = self.before_fault(Flow::Received).map(|timed| timed.exchange);
            unrelated
                .extend(earlier.filter(|one| !one.is_peer && !self.is_with_other_server(*one)).map(|one| one.contact));
        }
        self.progress_during_fault().filter(move |timed| !unrelated.contains(&timed.exchange.contact))
    }
}
