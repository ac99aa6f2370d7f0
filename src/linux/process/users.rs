//! The users that processes run as. Rules can identify a program by its user if it has no cgroup of its own.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;

use crate::id::ProcessId;
use crate::linux::netns::NetNs;
use crate::linux::process;
use crate::linux::process::table::ProcessTable;

/// The users of a program.
#[derive(Debug, Clone)]
pub struct Users {
    /// The IDs as playdead sees them, in `/proc` and in socket lists.
    pub ids: BTreeSet<u32>,
    /// The same IDs as `meta skuid` sees them, in the user namespace that owns the network namespace.
    pub ids_in_rules: Vec<u32>,
    /// Whether one is root, or a user of playdead or its ancestors. A test can start clients as such a user.
    pub include_caller: bool,
    /// All processes of these users in the network namespace. `None` if another program uses one of the IDs.
    pub exclusive_to: Option<Vec<ProcessId>>,
}

impl Users {
    /// The users of `pids`, or `None` if rules in `ns` cannot match them. `has_sockets` is as for
    /// [`process::are_one_program`].
    pub(in crate::linux) fn of(
        ns: &NetNs,
        processes: &ProcessTable,
        pids: &[ProcessId],
        has_sockets: impl Fn(ProcessId) -> bool,
    ) -> Option<Self> {
        // A socket belongs to the file system user ID of its creator.
        let ids: BTreeSet<_> = pids.iter().filter_map(|pid| user_ids(*pid).pop()).collect();
        let ids_in_rules = translate(ns, pids, &ids).filter(|ids| !ids.is_empty())?;
        let has_id = |pid: &ProcessId| user_ids(*pid).iter().any(|id| ids.contains(id));
        let include_caller = ids.contains(&0) || processes.own_ancestors().iter().any(has_id);
        let exclusive_to = if include_caller {
            None
        } else {
            let members: Vec<_> = processes.in_netns(ns.id().ok()?).into_iter().filter(has_id).collect();
            if process::are_one_program(pids, &members, has_sockets) { Some(members) } else { None }
        };
        Some(Self { ids, ids_in_rules, include_caller, exclusive_to })
    }
}

/// The real, effective, saved and file system user ID of a process.
pub(in crate::linux) fn user_ids(pid: ProcessId) -> Vec<u32> {
    process::status(pid).map_or_default(|status| vec![status.ruid, status.euid, status.suid, status.fuid])
}

/// Translates user IDs into the user namespace that owns `ns`. Unless that is playdead's, one of `pids` must be in it.
fn translate(ns: &NetNs, pids: &[ProcessId], ids: &BTreeSet<u32>) -> Option<Vec<u32>> {
    let owner = ns.user_namespace()?;
    let is_in_owner =
        |pid: ProcessId| fs::metadata(format!("/proc/{pid}/ns/user")).is_ok_and(|file| file.ino() == owner);
    if is_in_owner(ProcessId::own()) {
        return Some(ids.iter().copied().collect());
    }
    let map = process::read(*pids.iter().find(|pid| is_in_owner(**pid))?, "uid_map")?;
    ids.iter().map(|id| map_inwards(&String::from_utf8_lossy(&map), *id)).collect()
}

/// Each line of a `uid_map` has the first inner ID, the first outer ID and the length of a range.
fn map_inwards(map: &str, id: u32) -> Option<u32> {
    map.lines().find_map(|line| {
        let [inner, outer, length] = numbers(line).try_into().ok()?;
        inner.checked_add(id.checked_sub(outer).filter(|offset| *offset < length)?)
    })
}

fn numbers(line: &str) -> Vec<u32> {
    line.split_whitespace().filter_map(|number| number.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::map_inwards;

    #[test]
    fn an_id_is_mapped_by_the_range_that_contains_it() {
        let map = "         0       1000          1\n         1     100000      65536\n";
        let mapped = [1000, 100_000, 165_535, 165_536, 0].map(|id| map_inwards(map, id));
        assert_eq!(mapped, [Some(0), Some(1), Some(65_536), None, None]);
    }
}
