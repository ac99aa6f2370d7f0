//! Reads how much of the machine this process may use, including the limits of its container or its systemd unit.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sched::sched_getaffinity;
use nix::unistd::Pid;
use procfs_core::process::MountInfo;
use procfs_core::{FromRead, Meminfo, ProcessCGroup, ProcessCGroups};

use super::usage::TICK;
use super::{mounts, parse};
use crate::id::ProcessId;

/// What the machine and this process's cgroups still allow. Each field is `None` if nothing limits it.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Allowance {
    /// The CPU quota.
    pub(crate) cores: Option<f64>,
    /// In bytes. The page cache counts as free.
    pub(crate) memory: Option<u64>,
    pub(crate) threads: Option<u64>,
}

/// The cores on which this process may run.
#[derive(Default)]
pub(crate) struct Cores {
    pub(crate) count: u32,
    /// For how long they have been idle since the boot, in total.
    pub(crate) idle: Duration,
}

impl Allowance {
    pub(crate) fn read() -> Self {
        let memory = Meminfo::from_file("/proc/meminfo").ok().and_then(|machine| machine.mem_available);
        let mut allowance = Self { memory, ..Self::default() };
        for directory in own_cgroups() {
            allowance.limit_by(&directory);
        }
        allowance
    }

    /// The cgroup may be of either version.
    fn limit_by(&mut self, cgroup: &Path) {
        let read = |file: &str| fs::read_to_string(cgroup.join(file)).unwrap_or_default();
        let number = |file: &str| read(file).trim().parse::<u64>().ok();

        let bandwidth = ["cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"].map(read).concat();
        let times: Vec<u32> = bandwidth.split_whitespace().filter_map(|time| time.parse().ok()).collect();
        if let [quota, period] = times[..] {
            lower(&mut self.cores, f64::from(quota) / f64::from(period));
        }

        for limit in ["memory.max", "memory.high", "memory.limit_in_bytes"].into_iter().filter_map(number) {
            lower(&mut self.memory, limit.saturating_sub(memory_without_cache(&read("memory.stat"))));
        }
        if let Some(limit) = number("pids.max") {
            lower(&mut self.threads, limit.saturating_sub(number("pids.current").unwrap_or_default()));
        }
    }
}

fn lower<T: PartialOrd>(lowest: &mut Option<T>, limit: T) {
    if lowest.as_ref().is_none_or(|lowest| limit < *lowest) {
        *lowest = Some(limit);
    }
}

fn memory_without_cache(stat: &str) -> u64 {
    let is_first_version = stat.contains("total_rss ");
    let keys = if is_first_version { ["total_rss", "total_shmem"] } else { ["anon", "shmem"] };
    let entries = stat.lines().filter_map(|line| line.split_once(' '));
    entries.filter(|(key, _)| keys.contains(key)).filter_map(|(_, bytes)| bytes.parse::<u64>().ok()).sum()
}

/// The directories of this process's cgroups in all hierarchies, and of their ancestors.
fn own_cgroups() -> Vec<PathBuf> {
    let cgroups = parse(ProcessId::own(), "cgroup").map_or_default(|ProcessCGroups(cgroups)| cgroups);
    let mut directories = Vec::new();
    for mount in mounts(Path::new("/proc/self")).unwrap_or_default() {
        if let Some(cgroup) = cgroups.iter().find(|cgroup| is_in_hierarchy(cgroup, &mount))
            && let Ok(path) = Path::new(&cgroup.pathname).strip_prefix(&mount.root)
        {
            directories.extend(path.ancestors().map(|path| mount.mount_point.join(path)));
        }
    }
    directories
}

fn is_in_hierarchy(cgroup: &ProcessCGroup, mount: &MountInfo) -> bool {
    match mount.fs_type.as_str() {
        "cgroup2" => cgroup.hierarchy == 0,
        "cgroup" => cgroup.controllers.iter().any(|controller| mount.super_options.contains_key(controller)),
        _ => false,
    }
}

impl Cores {
    pub(crate) fn read() -> Self {
        let allowed = sched_getaffinity(Pid::from_raw(0)).unwrap_or_default();
        let mut cores = Self::default();
        for line in fs::read_to_string("/proc/stat").unwrap_or_default().lines() {
            if let [name, _user, _nice, _system, idle, waiting_for_io, ..] = line.split(' ').collect::<Vec<_>>()[..]
                && let Some(Ok(core)) = name.strip_prefix("cpu").map(str::parse)
                && allowed.is_set(core) == Ok(true)
            {
                let ticks: u64 = [idle, waiting_for_io].iter().filter_map(|ticks| ticks.parse::<u64>().ok()).sum();
                cores.count += 1;
                cores.idle += Duration::from_millis(ticks * u64::from(TICK.subsec_millis()));
            }
        }
        cores
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allowance_of(cgroups: &[&[(&str, &str)]]) -> Allowance {
        let mut allowance = Allowance::default();
        for files in cgroups {
            let directory = tempfile::tempdir().unwrap();
            for (name, text) in *files {
                fs::write(directory.path().join(name), format!("{text}\n")).unwrap();
            }
            allowance.limit_by(directory.path());
        }
        allowance
    }

    #[test]
    fn the_lowest_limit_of_either_version_counts() {
        let second =
            [("cpu.max", "50000 100000"), ("memory.max", "900"), ("memory.stat", "anon 90\nfile 700\nshmem 10")];
        let first = [
            ("cpu.cfs_quota_us", "150000"),
            ("cpu.cfs_period_us", "100000"),
            ("memory.limit_in_bytes", "500"),
            ("memory.stat", "shmem 10\ntotal_cache 300\ntotal_rss 90\ntotal_shmem 10"),
            ("pids.max", "512"),
            ("pids.current", "12"),
        ];
        let expected = Allowance { cores: Some(0.5), memory: Some(400), threads: Some(500) };
        assert_eq!(allowance_of(&[&second, &first]), expected);
        assert_eq!(allowance_of(&[&second]).memory, Some(800));
        assert_eq!(allowance_of(&[&first]).cores, Some(1.5));
    }

    #[test]
    fn a_cgroup_without_limits_changes_nothing() {
        let second = [("cpu.max", "max 100000"), ("memory.max", "max"), ("pids.max", "max")];
        let first = [("cpu.cfs_quota_us", "-1"), ("cpu.cfs_period_us", "100000")];
        assert_eq!(allowance_of(&[&second, &first, &[]]), Allowance::default());
    }
}
