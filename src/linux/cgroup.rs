//! Control groups (version 2), by which rules tell the sockets of one service from those of all others.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};

use super::process;
use crate::error::Usage;

/// Where nft looks for the groups that its rules name.
const NFT_ROOT: &str = "/sys/fs/cgroup";

/// The control group of some processes.
pub struct Group {
    /// The inode of its directory.
    pub id: u64,
    /// How far it is below the root.
    pub level: u32,
    /// Its directory below `/sys/fs/cgroup`, as nft names it.
    pub path: String,
    /// The processes in it or below it.
    pub members: Vec<u32>,
    /// Whether nobody else is in it.
    pub is_own: bool,
}

/// The control group that has all of these processes, in it or, if it is a unit of systemd, below it. `None`: there is none, this
/// process is in it too, or this machine has no version 2. `has_connections` tells whether rules could be about a process.
pub fn of_processes(pids: &[u32], has_connections: impl Fn(u32) -> bool) -> Option<Group> {
    let paths: Vec<_> = pids.iter().filter_map(|pid| path_of(*pid)).collect();
    let path = paths.iter().cloned().reduce(|one, other| {
        let common = one.components().zip(other.components()).take_while(|(one, other)| one == other);
        common.map(|(part, _)| part).collect()
    })?;
    // Others may come into a group that only groups units or containers.
    let is_unit = path.extension().is_some_and(|kind| kind == "service" || kind == "scope");
    (is_unit || paths.contains(&path)).then_some(())?;
    let path = path.strip_prefix("/").ok()?;
    let (group, level) = (mount_point()?.join(path), path.components().count());
    let members = members_of(&group)?;
    (!members.contains(&std::process::id())).then_some(())?;
    let is_theirs = |pid| process::ancestors(pid).any(|one| pids.contains(&one));
    // As a shell waits for what it has started.
    let only_waits = |pid| {
        let is_above = |one: &u32| process::ancestors(*one).any(|above| above == pid);
        pids.iter().any(is_above) && !has_connections(pid)
    };
    let is_own = members.iter().all(|pid| is_theirs(*pid) || only_waits(*pid));
    let shown = group.strip_prefix(NFT_ROOT).unwrap_or(&group).display().to_string();
    Some(Group {
        id: fs::metadata(&group).ok()?.ino(),
        level: u32::try_from(level).ok()?,
        path: shown,
        members,
        is_own,
    })
}

/// The processes in a group and below it; one that is not visible from here has the id 0.
fn members_of(group: &Path) -> Option<Vec<u32>> {
    let members = fs::read_to_string(group.join("cgroup.procs")).ok()?;
    let below = group.read_dir().ok()?.flatten().filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    let below = below.filter_map(|entry| members_of(&entry.path())).flatten();
    Some(members.lines().filter_map(|pid| pid.parse().ok()).chain(below).collect())
}

/// The processes of a service of systemd.
///
/// # Errors
/// There is no such service, or it does not run.
pub fn processes_of(unit: &str) -> Result<Vec<u32>> {
    // An instance of a template is in a slice of its own, and a service may have groups below its own.
    let is_of_unit = |pid: &u32| path_of(*pid).is_some_and(|path| path.iter().any(|part| part == unit));
    let processes: Vec<_> = process::all().filter(is_of_unit).collect();
    if processes.is_empty() {
        bail!(Usage(format!("system unit {unit} is not running on this host")));
    }
    Ok(processes)
}

/// As seen from this process's control group namespace.
fn path_of(pid: u32) -> Option<PathBuf> {
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
    groups.lines().find_map(|line| line.strip_prefix("0::")).map(PathBuf::from)
}

fn mount_point() -> Option<PathBuf> {
    let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
    let line = mounts.lines().find(|line| line.contains(" - cgroup2 "))?;
    line.split(' ').nth(4).map(PathBuf::from)
}
