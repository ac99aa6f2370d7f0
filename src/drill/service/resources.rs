//! Notices a service that spins or leaks during a failure, as in kubernetes#68039. This never changes a result.

use std::time::Duration;

use crate::linux::process::usage::Usage;
use crate::record::outcome::Note;

/// A service spins if it needs this many times its usual CPU time, and at least `MIN_ADDED_PERCENT` of a core more.
const CPU_FACTOR: u64 = 3;
const MIN_ADDED_PERCENT: u64 = 50;
/// A service leaks if it grows by half of its usual memory, and at least by this much.
const MIN_ADDED_MIB: u64 = 20;

/// The readings of one round.
#[derive(Default)]
pub(crate) struct Resources {
    readings: Vec<Reading>,
    latest: Usage,
}

struct Reading {
    at: Duration,
    /// Since the previous reading.
    runnable: Duration,
    memory_mib: u64,
}

/// What the service has needed in a period.
#[derive(Clone, Copy)]
pub(crate) struct ResourceUse {
    /// Of one core.
    percent: u64,
    first_mib: u64,
    last_mib: u64,
}

impl Resources {
    pub(super) fn add(&mut self, at: Duration, usage: Usage) {
        let runnable = usage.runnable_since(&self.latest);
        self.readings.push(Reading { at, runnable, memory_mib: usage.memory_kib / 1024 });
        self.latest = usage;
    }

    /// `None` without two readings.
    pub(crate) fn since(&self, start: Duration) -> Option<ResourceUse> {
        let index = self.readings.partition_point(|reading| reading.at <= start).saturating_sub(1);
        let (first, later) = self.readings[index..].split_first()?;
        let last = later.last()?;
        let runnable: Duration = later.iter().map(|reading| reading.runnable).sum();
        let percent = (runnable.as_millis() * 100).checked_div(last.at.saturating_sub(first.at).as_millis())?;
        Some(ResourceUse { percent: percent.try_into().ok()?, first_mib: first.memory_mib, last_mib: last.memory_mib })
    }

    /// For a failure that has lasted from `start` until now.
    pub(crate) fn notes(&self, start: Duration, usual: ResourceUse) -> Vec<Note> {
        let mut notes = Vec::new();
        let end = self.readings.last().map_or(start, |last| last.at);

        // A failover is brief work, and a loop may begin only after a timeout.
        if let Some(second_half) = self.since((start + end) / 2)
            && second_half.percent >= (usual.percent * CPU_FACTOR).max(usual.percent + MIN_ADDED_PERCENT)
        {
            notes.push(Note::Spins { percent: second_half.percent, usual_percent: usual.percent });
        }

        if let Some(whole) = self.since(start) {
            // What an earlier round has leaked does not count, nor does a new process's growth to its usual size.
            let added_mib = whole.last_mib.saturating_sub(whole.first_mib.max(usual.last_mib));
            if added_mib >= MIN_ADDED_MIB.max(usual.last_mib / 2) {
                notes.push(Note::Grows { added_mib, usual_mib: usual.last_mib });
            }
        }
        notes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_use_far_beyond_the_usual_one_gets_a_note() {
        let spins = Note::Spins { percent: 100, usual_percent: 5 };
        let grows = Note::Grows { added_mib: 60, usual_mib: 100 };
        for (name, usual_percent, percents, memory, expected) in [
            ("retries", 5, [0, 30, 30], [100, 120, 140], None),
            ("spins after a timeout", 5, [0, 0, 100], [100; 3], Some(spins)),
            ("a busy failover", 5, [0, 200, 5], [100; 3], None),
            ("always busy", 90, [0, 150, 150], [100; 3], None),
            ("leaks", 5, [0; 3], [100, 130, 160], Some(grows)),
            ("has leaked earlier", 5, [0; 3], [300; 3], None),
            ("starts", 5, [0; 3], [1, 90, 110], None),
        ] {
            let mut resources = Resources::default();
            for ((second, percent), memory_mib) in (0..).zip(percents).zip(memory) {
                let runnable = Duration::from_millis(percent * 10);
                resources.readings.push(Reading { at: Duration::from_secs(second), runnable, memory_mib });
            }
            let usual = ResourceUse { percent: usual_percent, first_mib: 100, last_mib: 100 };
            assert_eq!(resources.notes(Duration::ZERO, usual), Vec::from_iter(expected), "{name}");
        }
    }
}
