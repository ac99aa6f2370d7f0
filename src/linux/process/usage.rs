//! Reads the CPU time and the memory of processes.
//!
//! On a loaded machine, a busy loop gets only a small part of a core. So a thread's time includes its wait for one.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use procfs_core::FromRead;
use procfs_core::process::{Schedstat, Stat};

use super::{parse, status};
use crate::id::ProcessId;

/// The unit of the times in `/proc/PID/stat`.
pub(super) const TICK: Duration = Duration::from_millis(10);

/// A service is starved while it gets less than one part in this many of the CPU time that it asks for.
const STARVED_PARTS: u32 = 5;

#[derive(Clone, Default)]
pub(crate) struct Usage {
    /// Includes the threads and the children that have exited.
    pub(crate) cpu: Duration,
    /// For how long each thread has waited for a core, by its directory in `/proc`.
    waits: BTreeMap<PathBuf, Duration>,
    /// Resident memory, without mapped files.
    pub(crate) memory_kib: u64,
}

impl Usage {
    pub(crate) fn of(pids: &BTreeSet<ProcessId>) -> Self {
        let mut usage = Self::default();
        for &pid in pids {
            usage.cpu += cpu_time(pid).unwrap_or_default();
            usage.memory_kib += status(pid).and_then(|status| status.rssanon).unwrap_or_default();
            for thread in fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten() {
                let wait = Schedstat::from_file(thread.path().join("schedstat")).map_or(0, |times| times.run_delay);
                usage.waits.insert(thread.path(), Duration::from_nanos(wait));
            }
        }
        usage
    }

    /// For how long the threads have run or waited for a core since an earlier reading.
    pub(crate) fn runnable_since(&self, earlier: &Self) -> Duration {
        self.cpu.saturating_sub(earlier.cpu) + self.waits_since(earlier).sum::<Duration>()
    }

    /// For how long other programs have kept a thread from running since a reading `interval` ago. Zero if the thread
    /// has mostly run or slept, or has waited for its own siblings.
    pub(crate) fn starved_since(&self, earlier: &Self, interval: Duration) -> Duration {
        let ran = self.cpu.saturating_sub(earlier.cpu);
        let waited = self.waits_since(earlier).max().unwrap_or_default();
        if waited > interval / 2 && ran * STARVED_PARTS < ran + waited { waited } else { Duration::ZERO }
    }

    fn waits_since(&self, earlier: &Self) -> impl Iterator<Item = Duration> {
        self.waits
            .iter()
            .map(|(thread, wait)| wait.saturating_sub(earlier.waits.get(thread).copied().unwrap_or_default()))
    }

    pub(crate) fn threads(&self) -> u64 {
        self.waits.len() as u64
    }
}

fn cpu_time(pid: ProcessId) -> Option<Duration> {
    let stat: Stat = parse(pid, "stat")?;
    let ticks = stat.utime + stat.stime + stat.cutime.unsigned_abs() + stat.cstime.unsigned_abs();
    TICK.checked_mul(ticks.try_into().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage(cpu: u64, waits: [(&str, u64); 2]) -> Usage {
        Usage {
            cpu: Duration::from_millis(cpu),
            waits: waits.map(|(thread, ms)| (thread.into(), Duration::from_millis(ms))).into(),
            memory_kib: 0,
        }
    }

    #[test]
    fn the_wait_for_a_core_counts_even_if_another_thread_has_exited() {
        let earlier = usage(100, [("loop", 50), ("exits", 9000)]);
        let later = usage(240, [("loop", 900), ("new", 10)]);
        assert_eq!(later.runnable_since(&earlier), Duration::from_secs(1));
    }

    #[test]
    fn a_service_that_spins_or_sleeps_is_not_starved() {
        for (name, cpu, wait, starved) in [("starved", 50, 900, 900), ("spins", 2000, 900, 0), ("sleeps", 5, 100, 0)] {
            let later = usage(cpu, [("first", wait), ("second", wait)]);
            assert_eq!(later.starved_since(&Usage::default(), Duration::from_secs(1)).as_millis(), starved, "{name}");
        }
    }
}
