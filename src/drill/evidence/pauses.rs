//! The periods in which drill itself did not observe the client, because it was stopped, starved or busy.
//!
//! The client may keep running during a pause. drill starts no operation, takes no sample, and timestamps what it has
//! missed when it resumes. A time next to a pause is therefore only known to lie between two bounds.
//!
//! Only the polling thread detects pauses, so a starved thread that reads lines or replies goes unnoticed. If the
//! client is frozen too, as in a paused VM, that time can count as a hang. Paused time does not count towards
//! `--timeout` or `--settle`, and a fault lasts until drill has observed it for half of `--down`.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::MARGIN;
use super::activity::Span;

/// The longest normal interval between two polls. Only the excess counts as paused, so that a wait in unpaused time
/// ends even if every poll is late.
const TOLERANCE: Duration = Duration::from_millis(100);
/// The time that drill's other threads get after a pause to read what has arrived.
const CATCH_UP: Duration = Duration::from_millis(50);
/// Maximum number of consecutive pauses that can delay one event.
const MAX_CHAINED: usize = 3;

/// What to assume about the client wherever a pause leaves a doubt. Without pauses, both cases are the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Assume {
    Best,
    Worst,
}

impl Assume {
    pub(super) fn opposite(self) -> Self {
        match self {
            Self::Best => Self::Worst,
            Self::Worst => Self::Best,
        }
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Pauses {
    /// In order, and without overlaps.
    pub(super) spans: Vec<Span>,
}

impl Pauses {
    /// Records the interval between two consecutive polls.
    pub(crate) fn add_interval(&mut self, previous: Duration, now: Duration) {
        if now > previous + TOLERANCE {
            self.spans.push(Span { from: previous + TOLERANCE, until: now });
        }
    }

    pub(crate) fn is_catching_up(&self, now: Duration) -> bool {
        self.spans.last().is_some_and(|pause| now < pause.until + CATCH_UP)
    }

    /// How much of each pause lies between the two times.
    fn lengths(&self, from: Duration, until: Duration) -> impl Iterator<Item = Duration> {
        let first = self.spans.partition_point(|pause| pause.until <= from);
        let overlapping = self.spans[first..].iter().take_while(move |pause| pause.from < until);
        overlapping.map(move |pause| pause.until.min(until).saturating_sub(pause.from.max(from)))
    }

    pub(crate) fn longest(&self, from: Duration, until: Duration) -> Duration {
        self.lengths(from, until).max().unwrap_or_default()
    }

    pub(crate) fn paused(&self, from: Duration, until: Duration) -> Duration {
        self.lengths(from, until).sum()
    }

    /// The paused time of the whole round.
    pub(crate) fn total(&self) -> Duration {
        self.paused(Duration::ZERO, Duration::MAX)
    }

    pub(crate) fn unpaused(&self, from: Duration, until: Duration) -> Duration {
        until.saturating_sub(from + self.paused(from, until))
    }

    /// The paused time that leads up to `at`. An event with this timestamp may have happened so much earlier.
    pub(super) fn just_before(&self, at: Duration) -> Duration {
        let count = self.spans.partition_point(|pause| pause.from < at);
        let mut earliest = at;
        for pause in self.spans[..count].iter().rev().take(MAX_CHAINED) {
            if pause.until + MARGIN < earliest {
                break;
            }
            earliest = pause.from;
        }
        self.paused(earliest, at)
    }

    /// The paused time that follows `at`. A state last seen at this time may have lasted so much longer, and an action
    /// that drill began at this time may have taken effect so much later.
    pub(super) fn just_after(&self, at: Duration) -> Duration {
        let first = self.spans.partition_point(|pause| pause.until <= at);
        let mut latest = at + TOLERANCE;
        for pause in self.spans[first..].iter().take(MAX_CHAINED) {
            if pause.from > latest + MARGIN {
                break;
            }
            latest = pause.until;
        }
        self.paused(at, latest)
    }

    /// The least time that can have passed between two events.
    pub(super) fn least_since_event(&self, from: Duration, until: Duration) -> Duration {
        let earliest_end = until.saturating_sub(self.just_before(until));
        earliest_end.saturating_sub(from).max(self.unpaused(from, until))
    }

    /// The least time that can have passed between an action of drill, such as a request or a heal, and an event.
    pub(super) fn least_since_action(&self, from: Duration, until: Duration) -> Duration {
        let if_action_was_delayed = self.least_since_event(from, until).saturating_sub(self.just_after(from));
        if_action_was_delayed.max(self.unpaused(from, until))
    }
}
