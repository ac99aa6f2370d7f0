//! Finds the cgroup (version 2) of a service, by which rules distinguish its sockets from all others.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};

use crate::error::Usage;
use crate::linux::process;

/// Where nft looks up the cgroups in its rules.
const NFT_ROOT: &str = "/sys/fs/cgroup";

/// The cgroup of some processes.
pub struct Group {
    /// The inode of its directory.
    pub id: u64,
    /// Its depth below the root.
    pub level: u32,
    /// Its directory below `/sys/fs/cgroup`, as nft names it.
    pub path: String,
    /// The processes in it or below it.
    pub members: Vec<u32>,
    /// Whether it contains no other program.
    pub is_own: bool,
}

/// The cgroup that contains all of these processes, directly or, for a systemd unit, in its descendants. `None` if
/// there is none, if playdead is in it too, or without cgroup v2. `has_sockets` is as for
/// [`process::are_one_program`].
pub fn of_processes(pids: &[u32], has_sockets: impl Fn(u32) -> bool) -> Option<Group> {
    let paths: Vec<_> = pids.iter().filter_map(|pid| path_of(*pid)).collect();
    let path = paths.iter().cloned().reduce(|one, other| {
        let common = one.components().zip(other.components()).take_while(|(one, other)| one == other);
        common.map(|(part, _)| part).collect()
    })?;
    // Other programs may later join a cgroup that is only the parent of units or containers.
    let is_unit = path.extension().is_some_and(|kind| kind == "service" || kind == "scope");
    (is_unit || paths.contains(&path)).then_some(())?;
    let path = path.strip_prefix("/").ok()?;
    let (group, level) = (mount_point()?.join(path), path.components().count());
    let members = members_of(&group)?;
    (!members.contains(&std::process::id())).then_some(())?;
    let is_own = process::are_one_program(pids, &members, has_sockets);
    let shown = group.strip_prefix(NFT_ROOT).unwrap_or(&group).display().to_string();
    Some(Group {
        id: fs::metadata(&group).ok()?.ino(),
        level: u32::try_from(level).ok()?,
        path: shown,
        members,
        is_own,
    })
}

/// The processes in a cgroup and its descendants. A process outside this PID namespace is listed as 0.
fn members_of(group: &Path) -> Option<Vec<u32>> {
    let members = fs::read_to_string(group.join("cgroup.procs")).ok()?;
    let below = group.read_dir().ok()?.flatten().filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    let below = below.filter_map(|entry| members_of(&entry.path())).flatten();
    Some(members.lines().filter_map(|pid| pid.parse().ok()).chain(below).collect())
}

/// The processes of a systemd system unit.
///
/// # Errors
/// The unit does not exist or is not running.
pub fn processes_of(unit: &str) -> Result<Vec<u32>> {
    let init = path_of(1).unwrap_or_default();
    let is_of_unit = |pid: &u32| path_of(*pid).is_some_and(|path| is_in_system_unit(&path, &init, unit));
    let processes: Vec<_> = process::all().filter(is_of_unit).collect();
    if processes.is_empty() {
        bail!(Usage(format!("system unit {unit} is not running on this host")));
    }
    Ok(processes)
}

/// Whether a cgroup belongs to a unit of the systemd that runs in the cgroup `init`.
///
/// Only slices lie between systemd's root and its units. Anything below a unit belongs to that unit, even if a user
/// manager or a container has given it the name of another one.
fn is_in_system_unit(cgroup: &Path, init: &Path, unit: &str) -> bool {
    // In a container without a cgroup namespace, systemd's root is the container's cgroup.
    let root = init.parent().filter(|_| init.ends_with("init.scope"));
    let cgroup = root.and_then(|root| cgroup.strip_prefix(root).ok()).unwrap_or(cgroup);
    let mut names = cgroup.iter().filter_map(OsStr::to_str).filter(|name| !["/", ".."].contains(name));
    names.find(|name| *name == unit || name.strip_suffix(".slice").is_none()) == Some(unit)
}

/// The process's cgroup, as seen from playdead's cgroup namespace.
fn path_of(pid: u32) -> Option<PathBuf> {
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
    groups.lines().find_map(|line| line.strip_prefix("0::")).map(PathBuf::from)
}

fn mount_point() -> Option<PathBuf> {
    let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
    let line = mounts.lines().find(|line| line.contains(" - cgroup2 "))?;
    line.split(' ').nth(4).map(PathBuf::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_system_unit_excludes_user_units_and_containers() {
        for (cgroup, init, expected) in [
            ("/system.slice/db.service", "/init.scope", true),
            ("/system.slice/db.service/workers", "/init.scope", true),
            ("/system.slice/system-db.slice/db.service", "/", true),
            ("/../../system.slice/db.service", "/../../init.scope", true),
            ("/../db.service", "/", true),
            ("/docker/1f/system.slice/db.service", "/docker/1f/init.scope", true),
            ("/system.slice/other.service", "/init.scope", false),
            ("/user.slice/user-1000.slice/user@1000.service/app.slice/db.service", "/init.scope", false),
            ("/system.slice/docker-1f.scope/system.slice/db.service", "/init.scope", false),
            ("/lxc.payload.web/system.slice/db.service", "/init.scope", false),
        ] {
            assert_eq!(is_in_system_unit(Path::new(cgroup), Path::new(init), "db.service"), expected, "{cgroup}");
        }
    }
}
