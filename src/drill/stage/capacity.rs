//! Measures the first job while it runs alone without a fault, and finds how many such jobs fit on this machine.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::drill::lab::{PrivateLab, labs_that_fit};
use crate::id::ProcessId;
use crate::linux::file::free_bytes;
use crate::linux::process::allowance::{Allowance, Cores};
use crate::linux::process::table::ProcessTable;
use crate::linux::process::usage::Usage;

/// Alone, a job pays for waking idle cores. The same CPU time carries this many jobs on a busy machine.
const JOBS_PER_LONE_JOB: f64 = 1.35;
/// Beside other busy programs, the scheduler still gives the jobs about this part of the cores.
const SHARE_OF_BUSY_CORES: f64 = 0.5;
/// All jobs start their services at once, which may take this part of `--timeout`.
const SHARE_OF_TIMEOUT: f64 = 0.33;
/// Under a failure, a job may need this many times its memory, threads and files.
const GROWTH: u64 = 2;

/// The state of the drill and the machine at one time.
pub(super) struct Reading {
    at: Instant,
    usage: Usage,
    cores: Cores,
    /// In `$TMPDIR`.
    free_bytes: Option<u64>,
}

/// The number of jobs that one resource allows.
#[derive(Debug, PartialEq)]
pub(super) struct Fit {
    pub(super) jobs: usize,
    pub(super) reason: String,
}

/// What one job needs, and what the machine has for the jobs.
#[derive(Debug, Clone, Default)]
struct Budget {
    /// While the service works.
    cores_per_job: f64,
    /// The CPU time until the service works.
    start: Duration,
    cores: f64,
    timeout: Duration,
    /// The number of further jobs that each of the other resources allows.
    further: Vec<(Option<u64>, &'static str)>,
}

impl Reading {
    /// A container is in the `lab`, but is not a descendant of this process.
    pub(super) fn take(lab: Option<&PrivateLab>) -> Self {
        let table = ProcessTable::default();
        let mut pids = BTreeSet::from_iter(table.with_descendants(&[ProcessId::own()], |_| false));
        pids.extend(lab.map_or_default(|lab| lab.processes(&table)));
        let free_bytes = free_bytes(Path::new(&std::env::temp_dir()));
        Self { at: Instant::now(), usage: Usage::of(&pids), cores: Cores::read(), free_bytes }
    }
}

/// The readings are from before the service's start, from when it began to work, and from now.
pub(super) fn fit([before, working, now]: [&Reading; 3], has_etcd: bool, timeout: Duration) -> Fit {
    let allowance = Allowance::read();
    let length = now.at - working.at;
    let cores_per_job = now.usage.cpu.saturating_sub(working.usage.cpu).div_duration_f64(length);
    let idle = now.cores.idle.saturating_sub(working.cores.idle).div_duration_f64(length);
    let all = f64::from(now.cores.count.max(1));
    let free = (idle + cores_per_job).clamp(all * SHARE_OF_BUSY_CORES, all);

    let written = before.free_bytes.zip(now.free_bytes).map_or(0, |(before, now)| before.saturating_sub(now));
    let further = |left: Option<u64>, needed: u64| left?.checked_div(needed * GROWTH);
    let budget = Budget {
        cores_per_job,
        start: working.usage.cpu.saturating_sub(before.usage.cpu),
        cores: allowance.cores.map_or(free, |quota| quota.min(free)),
        timeout,
        further: vec![
            (further(allowance.memory, now.usage.memory_kib * 1024), "the free memory"),
            (further(allowance.threads, now.usage.threads()), "the limit on processes (pids.max)"),
            (further(now.free_bytes, written), "the free space in $TMPDIR"),
            (if has_etcd { labs_that_fit() } else { None }, "the free space for etcd's data"),
        ],
    };
    budget.fit()
}

impl Budget {
    fn fit(&self) -> Fit {
        let Self { cores_per_job, cores, start, .. } = *self;
        let mut fits = vec![
            Fit {
                jobs: whole(cores * JOBS_PER_LONE_JOB / cores_per_job),
                reason: format!("one alone needs {cores_per_job:.2} of {cores:.1} available cores"),
            },
            Fit {
                jobs: whole(cores * SHARE_OF_TIMEOUT * self.timeout.div_duration_f64(start)),
                reason: format!("each needs {:.1} s of CPU time to start within --timeout", start.as_secs_f64()),
            },
        ];
        for &(further, resource) in &self.further {
            if let Some(further) = further.and_then(|further| usize::try_from(further).ok()) {
                fits.push(Fit { jobs: further.saturating_add(1), reason: format!("{resource} allows no more") });
            }
        }
        fits.into_iter().min_by_key(|fit| fit.jobs).expect("the list is not empty")
    }
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast rounds down and saturates")]
fn whole(jobs: f64) -> usize {
    (jobs as usize).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scarcest_resource_decides() {
        let light = Budget { cores_per_job: 0.2, cores: 2.0, timeout: Duration::from_secs(30), ..Budget::default() };
        for (budget, jobs, word) in [
            (light.clone(), 13, "cores"),
            (Budget { cores: 0.5, ..light.clone() }, 3, "cores"),
            (Budget { cores_per_job: 3.0, ..light.clone() }, 1, "cores"),
            (Budget { start: Duration::from_secs(6), ..light.clone() }, 3, "--timeout"),
            (Budget { further: vec![(None, "space"), (Some(3), "memory")], ..light.clone() }, 4, "memory"),
            (Budget { further: vec![(Some(0), "space"), (Some(3), "memory")], ..light }, 1, "space"),
        ] {
            let fit = budget.fit();
            assert!(fit.jobs == jobs && fit.reason.contains(word), "{budget:?}: {fit:?}");
        }
    }
}
