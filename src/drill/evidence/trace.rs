//! The successes and errors of a client in one round. All times count from the start of the round.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::pauses::{Assume, Pauses};

/// Events of one type within this time share a sample, which bounds the memory for a client that floods.
const RESOLUTION: Duration = Duration::from_millis(10);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Observed {
    Success,
    Error(String),
    /// A long-running client has exited, which counts as an error.
    Exit(String),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct TraceEvent {
    pub(crate) at: Duration,
    pub(crate) observed: Observed,
    count: u64,
}

/// Consecutive successes without an error or a stall between them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Streak {
    pub(crate) first: Duration,
    pub(crate) last: Duration,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Trace {
    samples: Vec<TraceEvent>,
    operations: Vec<Operation>,
    pub(crate) pauses: Pauses,
}

/// A request, or a run of a command. The operations of a long-running client are unknown.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Operation {
    pub(crate) start: Duration,
    pub(crate) end: Option<Duration>,
}

impl TraceEvent {
    pub(crate) fn error(&self) -> Option<&str> {
        match &self.observed {
            Observed::Success => None,
            Observed::Error(message) | Observed::Exit(message) => Some(message),
        }
    }
}

impl Trace {
    /// Events may arrive out of order, because each thread timestamps its own.
    pub(crate) fn add(&mut self, at: Duration, observed: Observed) {
        let position = self.samples.partition_point(|sample| sample.at <= at);
        let mut recent = self.samples[..position].iter_mut().rev().take_while(|sample| at < sample.at + RESOLUTION);
        match recent.find(|sample| std::mem::discriminant(&sample.observed) == std::mem::discriminant(&observed)) {
            Some(sample) => sample.count += 1,
            None => self.samples.insert(position, TraceEvent { at, observed, count: 1 }),
        }
    }

    pub(crate) fn clear_events(&mut self) {
        self.samples.clear();
    }

    /// Returns the number of the operation.
    pub(crate) fn begin_operation(&mut self, start: Duration) -> usize {
        self.operations.push(Operation { start, end: None });
        self.operations.len() - 1
    }

    /// Returns how long the operation took.
    pub(crate) fn end_operation(&mut self, number: usize, end: Duration) -> Duration {
        self.operations[number].end = Some(end);
        end.saturating_sub(self.operations[number].start)
    }

    /// Leaves out an operation that playdead has interrupted.
    pub(crate) fn abandon_operation(&mut self, number: usize) {
        self.end_operation(number, self.operations[number].start);
    }

    pub(crate) fn operations(&self) -> &[Operation] {
        &self.operations
    }

    /// The median duration of the operations that began after `since` and have ended.
    pub(crate) fn usual_operation(&self, since: Duration) -> Option<Duration> {
        let recent = self.operations.iter().filter(|operation| operation.start >= since);
        let mut times: Vec<_> = recent.filter_map(|operation| operation.end?.checked_sub(operation.start)).collect();
        times.sort_unstable();
        times.get(times.len() / 2).copied()
    }

    /// Whether drill has observed a whole operation without a pause.
    pub(crate) fn has_unpaused_operation(&self) -> bool {
        self.operations.iter().any(|operation| match operation.end {
            Some(end) => end > operation.start && self.pauses.paused(operation.start, end).is_zero(),
            None => false,
        })
    }

    pub(crate) fn since(&self, start: Duration) -> &[TraceEvent] {
        &self.samples[self.samples.partition_point(|sample| sample.at < start)..]
    }

    pub(crate) fn first_error(&self, since: Duration) -> Option<(Duration, &str)> {
        self.since(since).iter().find_map(|sample| Some((sample.at, sample.error()?)))
    }

    pub(crate) fn last_error(&self) -> Option<(Duration, &str)> {
        self.samples.iter().rev().find_map(|sample| Some((sample.at, sample.error()?)))
    }

    pub(crate) fn count_successes(&self, since: Duration) -> u64 {
        self.since(since).iter().filter(|sample| sample.error().is_none()).map(|sample| sample.count).sum()
    }

    pub(crate) fn successes(&self) -> impl DoubleEndedIterator<Item = Duration> {
        self.samples.iter().filter(|sample| sample.error().is_none()).map(|sample| sample.at)
    }

    /// The numbers of successes and errors.
    pub(crate) fn counts(&self) -> (u64, u64) {
        let count = |is_error| {
            self.samples.iter().filter(|sample| sample.error().is_some() == is_error).map(|sample| sample.count).sum()
        };
        (count(false), count(true))
    }

    /// How long the client took from `from` to an event. If drill starts the operations, any pause may have delayed it.
    pub(crate) fn elapsed(&self, from: Duration, until: Duration, assume: Assume) -> Duration {
        match assume {
            Assume::Best if self.operations.is_empty() => self.pauses.least_since_event(from, until),
            Assume::Best => self.pauses.unpaused(from, until),
            Assume::Worst => until.saturating_sub(from),
        }
    }

    /// The longest time without a success between `from` and `to`.
    pub(crate) fn longest_gap(&self, from: Duration, to: Duration, assume: Assume) -> Duration {
        let mut longest = Duration::ZERO;
        let mut start = from;
        for end in self.successes().filter(|at| (from..to).contains(at)).chain([to]) {
            longest = longest.max(self.elapsed(start, end, assume));
            start = match assume {
                Assume::Best => end,
                Assume::Worst => end.saturating_sub(self.pauses.just_before(end)).max(from),
            };
        }
        longest
    }

    /// The streak that is still going on at `now`, without the successes before `since`. A gap longer than `stall`
    /// ends a streak.
    pub(crate) fn streak(&self, since: Duration, now: Duration, stall: Duration, assume: Assume) -> Option<Streak> {
        let mut streak: Option<Streak> = None;
        for sample in self.since(since).iter().rev().skip_while(|sample| sample.at > now) {
            let next = streak.map_or(now, |streak| streak.first);
            if sample.error().is_some() || self.elapsed(sample.at, next, assume) > stall {
                break;
            }
            streak = Some(Streak { first: sample.at, last: streak.map_or(sample.at, |streak| streak.last) });
        }
        streak
    }

    /// The periods without a success that are longer than `stall`, for the timeline.
    pub(crate) fn gaps(&self, from: Duration, to: Duration, stall: Duration) -> Vec<[Duration; 2]> {
        let mut gaps = Vec::new();
        let mut start = from;
        for end in self.successes().filter(|at| (from..to).contains(at)).chain([to]) {
            if self.pauses.unpaused(start, end) > stall {
                gaps.push([start, end]);
            }
            start = end;
        }
        gaps
    }

    /// The periods with errors or with successes, for the timeline. Samples closer than `gap` are joined.
    pub(crate) fn spans(&self, of_errors: bool, gap: Duration) -> Vec<[Duration; 2]> {
        let mut spans: Vec<[Duration; 2]> = Vec::new();
        for sample in self.samples.iter().filter(|sample| sample.error().is_some() == of_errors) {
            match spans.last_mut() {
                Some([_, end]) if sample.at <= *end + gap => *end = sample.at,
                _ => spans.push([sample.at; 2]),
            }
        }
        spans
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_that_arrives_late_keeps_its_time() {
        let mut trace = Trace::default();
        for seconds in [1, 3, 2] {
            trace.add(Duration::from_secs(seconds), Observed::Success);
        }
        assert!(trace.successes().eq([1, 2, 3].map(Duration::from_secs)));
    }

    #[test]
    fn a_flood_needs_few_samples_and_keeps_its_counts() {
        let mut trace = Trace::default();
        for micros in 0..100_000 {
            let observed = if micros % 4 == 0 { Observed::Error(micros.to_string()) } else { Observed::Success };
            trace.add(Duration::from_micros(micros * 10), observed);
        }
        assert_eq!((trace.samples.len(), trace.counts()), (200, (75_000, 25_000)));
        assert_eq!(trace.first_error(Duration::ZERO), Some((Duration::ZERO, "0")));
    }
}
