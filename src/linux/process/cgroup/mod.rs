//! Finds the cgroup (version 2) of a program, by which rules distinguish its sockets from all others.

pub mod scope;
mod tree;

use std::ffi::OsStr;
use std::path::Path;

use anyhow::{Result, bail};

pub use self::tree::{Cgroup, is_namespaced, path_of};
use crate::error::{Missing, Usage};
use crate::id::ProcessId;
use crate::linux::process;
use crate::linux::process::table::ProcessTable;

/// Like [`Cgroup::root`], but fails without one. `ip netns exec` mounts a new `/sys`, without the mounts below it.
pub(crate) fn require_root() -> Result<Cgroup> {
    let problem = "this needs cgroup v2, which is not mounted; if `ip netns exec NAME` hides it, use \
                   `--netns NAME --inside` instead, otherwise mount it at /sys/fs/cgroup";
    Ok(Cgroup::root().ok_or_else(|| Missing::new(problem))?)
}

/// The cgroup of some processes.
#[derive(Debug, Clone)]
pub struct Group {
    /// The inode of its directory.
    pub id: u64,
    /// Its depth below the root.
    pub level: u32,
    /// Its directory below `/sys/fs/cgroup`, as nft names it.
    pub path: String,
    /// The processes in it or below it.
    pub members: Vec<ProcessId>,
    /// Whether it contains no other program.
    pub is_own: bool,
}

/// The cgroup that contains all of these processes, directly or, for a systemd unit, in its descendants. `None` if
/// there is none, if its processes cannot be listed or include playdead, or without cgroup v2. `has_sockets` is as for
/// [`process::are_one_program`].
pub fn of_processes(pids: &[ProcessId], has_sockets: impl Fn(ProcessId) -> bool) -> Option<Group> {
    let cgroup = common_to(pids)?;
    let members = cgroup.members().ok()?;
    if members.contains(&ProcessId::own()) {
        return None;
    }
    let is_own = process::are_one_program(pids, &members, has_sockets);
    Some(Group { id: cgroup.id()?, level: cgroup.level(), path: cgroup.nft_path(), members, is_own })
}

/// The smallest cgroup that contains all `pids`, if it is a unit or directly holds one of them. It may contain others.
pub(crate) fn common_to(pids: &[ProcessId]) -> Option<Cgroup> {
    let root = Cgroup::root()?;
    let cgroups: Vec<_> = pids.iter().filter_map(|pid| lasting_cgroup(&root, *pid)).collect();
    let contains_all =
        |common: &Cgroup| cgroups.iter().all(|cgroup| cgroup.directory().starts_with(common.directory()));
    let cgroup = cgroups.first()?.ancestors().find(contains_all)?;
    // Other programs may later join a cgroup that is only the parent of units or containers.
    let is_unit = [".service", ".scope"].iter().any(|kind| cgroup.name().ends_with(kind));
    (is_unit || cgroups.contains(&cgroup)).then_some(cgroup)
}

/// The cgroup of a process, apart from those of scopes. Each of those ends with its fault, and the sockets may be older.
fn lasting_cgroup(root: &Cgroup, pid: ProcessId) -> Option<Cgroup> {
    root.descendant(&path_of(pid)?)?.ancestors().find(|cgroup| !scope::is_scope(cgroup))
}

/// `pids`, followed by their descendants that have stayed in their cgroups. A login or a container has left, and is
/// another program.
pub(crate) fn with_descendants_inside(table: &ProcessTable, pids: &[ProcessId]) -> Vec<ProcessId> {
    let root = Cgroup::root();
    let cgroup_of = |pid: ProcessId| lasting_cgroup(root.as_ref()?, pid);
    let cgroups: Vec<_> = pids.iter().map(|pid| cgroup_of(*pid)).collect();
    table.with_descendants(pids, |pid| !cgroups.contains(&cgroup_of(pid)))
}

/// The cgroup of a systemd system unit.
///
/// # Errors
/// The unit is not running, or its cgroup is not below `root`.
pub fn of_unit(root: &Cgroup, unit: &str) -> Result<Cgroup> {
    let own = processes_of(unit)?.into_iter().find_map(|pid| root.descendant(&path_of(pid)?));
    let cgroup = own.and_then(|own| own.ancestors().filter(|cgroup| cgroup.name() == unit).last());
    Ok(cgroup.ok_or_else(|| Missing::new(format!("the cgroup of unit {unit} is not mounted here")))?)
}

/// The processes of a systemd system unit.
///
/// # Errors
/// The unit does not exist or is not running.
pub fn processes_of(unit: &str) -> Result<Vec<ProcessId>> {
    let mut processes = ProcessTable::default().pids().to_vec();
    processes.retain(|pid| is_of_unit(*pid, unit));
    if processes.is_empty() {
        bail!(Usage(format!("system unit {unit} is not running on this host")));
    }
    Ok(processes)
}

/// Whether the process belongs to this system unit, as opposed to a user's or a container's unit of the same name.
pub(crate) fn is_of_unit(pid: ProcessId, unit: &str) -> bool {
    let Some(path) = path_of(pid).filter(|path| path.iter().any(|name| name == unit)) else { return false };
    is_in_system_unit(&path, &path_of(ProcessId::INIT).unwrap_or_default(), unit)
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
