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
const TICK: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(crate) struct Usage {
    /// Includes the threads and the children that have exited.
    cpu: Duration,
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
        let mut time = self.cpu.saturating_sub(earlier.cpu);
        for (thread, wait) in &self.waits {
            time += wait.saturating_sub(earlier.waits.get(thread).copied().unwrap_or_default());
        }
        time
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

    #[test]
    fn the_wait_for_a_core_counts_even_if_another_thread_has_exited() {
        let usage = |cpu, waits: [(&str, u64); 2]| Usage {
            cpu: Duration::from_millis(cpu),
            waits: waits.map(|(thread, ms)| (thread.into(), Duration::from_millis(ms))).into(),
            memory_kib: 0,
        };
        let earlier = usage(100, [("loop", 50), ("exits", 9000)]);
        let later = usage(240, [("loop", 900), ("new", 10)]);
        assert_eq!(later.runnable_since(&earlier), Duration::from_secs(1));
    }
}
