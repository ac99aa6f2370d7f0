//! Reads the CPU time and the memory of processes.
//!
//! On a loaded machine, a busy loop gets only a small part of a core. So a thread's time includes its wait for one.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::{read, status_field};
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
            usage.memory_kib += memory_kib(pid).unwrap_or_default();
            for thread in fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten() {
                usage.waits.insert(thread.path(), wait_time(&thread.path()).unwrap_or_default());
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

/// The sum of `utime`, `stime`, `cutime` and `cstime`, which are the fields 14 to 17. The name is field 2.
fn cpu_time(pid: ProcessId) -> Option<Duration> {
    let stat = String::from_utf8_lossy(&read(pid, "stat")?).into_owned();
    let (_, after_name) = stat.rsplit_once(") ")?;
    after_name.split(' ').skip(11).take(4).map(|ticks| TICK.checked_mul(ticks.parse().ok()?)).sum()
}

fn wait_time(thread: &Path) -> Option<Duration> {
    let schedstat = fs::read_to_string(thread.join("schedstat")).ok()?;
    Some(Duration::from_nanos(schedstat.split(' ').nth(1)?.parse().ok()?))
}

fn memory_kib(pid: ProcessId) -> Option<u64> {
    status_field(pid, "RssAnon")?.strip_suffix(" kB")?.parse().ok()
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
