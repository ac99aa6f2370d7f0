//! Finds the checks that may hide two leaders.
//!
//! A status URL that needs the server hangs while its copy is cut off, whether or not the copy keeps working. The check then
//! ends with drill's timeout, or with one of its own that looks like a no. Only its length tells it from a real no. A
//! busy machine also slows a check down, but it does so on both copies.

use std::time::Duration;

use super::recording::{Answer, Check, PairRecording, Span, span_of};
use crate::drill::leaders::plan::{Coordinator, Demand};

/// A no is slow if it takes this much longer than one and a half times the expected time.
const SLOW_MARGIN: Duration = Duration::from_millis(75);
/// A longer no of the other copy is no sign of a busy machine, because that copy may be waiting for the server too.
const MAX_BUSY_TIME: Duration = Duration::from_millis(500);
/// A shorter series of slow checks can happen by chance.
const MIN_SLOW_TIME: Duration = Duration::from_secs(2);

impl PairRecording {
    /// Finds a victim whose checks were slow while the other copy led, or was slow too. Also returns for how long.
    pub(super) fn unseen_step_down(&self) -> Option<(usize, Duration)> {
        let mut victims = self.copies_losing_lease();
        if self.coordinator == Coordinator::Server && self.failure.demand == Demand::NoTakeover {
            // The lock may end with a connection.
            victims.push(self.leader);
        }
        for copy in victims {
            let mut may_lead = Vec::new();
            for other in self.others(copy) {
                may_lead.extend(self.copies[other].leading_spans());
                may_lead.extend(self.slow_spans(other));
            }

            let mut hiding = self.slow_spans(copy);
            hiding.retain(|slow| may_lead.iter().any(|span| span.overlaps(*slow)));
            if !hiding.is_empty() {
                return Some((copy, hiding.into_iter().map(Span::length).sum()));
            }
        }
        None
    }

    /// The unbroken series of slow checks, from the start of the failure until the kill. They can outlast the heal,
    /// unless the copy exits. Its next run may lead again under the failure, but after the heal it only starts slowly.
    fn slow_spans(&self, copy: usize) -> Vec<Span> {
        let recording = &self.copies[copy];
        let exit = recording.absences.iter().find(|one| !one.is_freeze && one.span.start >= self.fault.start);
        let end = exit.map_or(self.kill.start, |exit| exit.span.start.max(self.fault.end).min(self.kill.start));
        let watched = Span { start: self.fault.start, end };

        let usual = self.usual_check_time(copy);
        let is_quick = |check: &Check| {
            !watched.overlaps(check.span) || !recording.counts(check) || !self.is_slow(copy, check, usual)
        };
        let series = recording.checks.split(is_quick).filter(|series| !series.is_empty());
        series.map(span_of).filter(|span| span.length() >= MIN_SLOW_TIME).collect()
    }

    fn is_slow(&self, copy: usize, check: &Check, usual: Duration) -> bool {
        match check.answer {
            Answer::Yes => false,
            Answer::Timeout => true,
            Answer::No => {
                let expected = self
                    .others(copy)
                    .map(|other| self.busy_check_time(other, check.span.start))
                    .fold(usual, Duration::max);
                check.span.length() > expected * 3 / 2 + SLOW_MARGIN
            }
        }
    }

    /// The median of a copy's checks before the failure.
    fn usual_check_time(&self, copy: usize) -> Duration {
        let before = self.copies[copy].checks.iter().filter(|check| check.span.end <= self.fault.start);
        let mut times: Vec<_> = before.map(|check| check.span.length()).collect();
        times.sort();
        times.get(times.len() / 2).copied().unwrap_or_default()
    }

    /// How long a check needs on this machine at `time`, judged by this copy's next answer.
    fn busy_check_time(&self, copy: usize, time: Duration) -> Duration {
        match self.copies[copy].checks.iter().find(|check| check.span.end > time) {
            Some(check) if check.answer == Answer::Yes => check.span.length(),
            Some(check) => check.span.length().min(MAX_BUSY_TIME),
            None => Duration::ZERO,
        }
    }
}
