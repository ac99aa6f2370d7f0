//! The processes of this host. No other code lists `/proc`.
//!
//! Like a [snapshot](crate::linux::snapshot), a table reads each part once, when it is first needed. It omits what
//! playdead may not inspect.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};

use super::{Stat, ancestors, sockets, strings};
use crate::id::{Inode, NetnsId, ProcessId};
use crate::linux::netns::NetNs;
use crate::linux::thread::lock;

/// A lazily filled view of all processes.
#[derive(Default)]
pub(crate) struct ProcessTable {
    pids: OnceLock<Vec<ProcessId>>,
    running: OnceLock<BTreeMap<ProcessId, Stat>>,
    children: OnceLock<HashMap<ProcessId, Vec<ProcessId>>>,
    own_ancestors: OnceLock<Vec<ProcessId>>,
    sockets: Mutex<HashMap<ProcessId, Arc<HashSet<Inode>>>>,
}

impl ProcessTable {
    /// Processes with these sockets. `parent` has started playdead.
    #[cfg(test)]
    pub(crate) fn described(sockets: BTreeMap<ProcessId, Vec<Inode>>, parent: ProcessId) -> Self {
        let pids: Vec<_> = sockets.keys().copied().collect();
        let sockets = sockets.into_iter().map(|(pid, inodes)| (pid, Arc::new(inodes.into_iter().collect())));
        Self {
            pids: pids.into(),
            running: OnceLock::new(),
            children: HashMap::new().into(),
            own_ancestors: vec![parent].into(),
            sockets: Mutex::new(sockets.collect()),
        }
    }

    /// A table that takes the status of some processes from an `earlier` one, if they still exist.
    pub(crate) fn reusing(mut earlier: BTreeMap<ProcessId, Stat>) -> Self {
        let table = Self::default();
        table.running.get_or_init(|| table.find_running(|pid| earlier.remove(&pid).or_else(|| Stat::of(pid))));
        table
    }

    /// The IDs of all processes, the lowest first.
    pub(crate) fn pids(&self) -> &[ProcessId] {
        self.pids.get_or_init(|| {
            let entries = Path::new("/proc").read_dir().into_iter().flatten().flatten();
            entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
        })
    }

    /// The processes that have not exited.
    pub(crate) fn running(&self) -> &BTreeMap<ProcessId, Stat> {
        self.running.get_or_init(|| self.find_running(Stat::of))
    }

    fn find_running(&self, mut read: impl FnMut(ProcessId) -> Option<Stat>) -> BTreeMap<ProcessId, Stat> {
        let all = self.pids().iter().filter_map(|pid| Some((*pid, read(*pid)?)));
        all.filter(|(_, stat)| !stat.has_exited()).collect()
    }

    /// The arguments of every process, starting with its program.
    pub(crate) fn command_lines(&self) -> impl Iterator<Item = (ProcessId, Vec<String>)> {
        self.pids().iter().map(|pid| (*pid, strings(*pid, "cmdline")))
    }

    /// The processes in the namespace with this [ID](NetNs::id).
    pub(crate) fn in_netns(&self, id: NetnsId) -> Vec<ProcessId> {
        let is_inside = |pid: &ProcessId| NetNs::id_at(&NetNs::path_of_pid(*pid)).is_ok_and(|own| own == id);
        self.pids().iter().copied().filter(is_inside).collect()
    }

    /// Whether every running process is known to be in another namespace. Only root can tell.
    pub(crate) fn is_netns_empty(&self, id: NetnsId) -> bool {
        self.pids().iter().all(|pid| match NetNs::id_at(&NetNs::path_of_pid(*pid)) {
            Ok(own) => own != id,
            Err(_) => Stat::of(*pid).is_none_or(|stat| stat.has_exited()),
        })
    }

    /// `roots`, followed by their running descendants, parents first. A descendant that `is_left_out` selects is omitted
    /// together with its own descendants.
    pub(crate) fn with_descendants(
        &self,
        roots: &[ProcessId],
        is_left_out: impl Fn(ProcessId) -> bool,
    ) -> Vec<ProcessId> {
        let mut found = roots.to_vec();
        // A reused ID can form a cycle.
        let mut seen: HashSet<_> = roots.iter().copied().collect();
        let mut next = 0;
        while let Some(&parent) = found.get(next) {
            for &child in self.children_of(parent) {
                if seen.insert(child) && !is_left_out(child) {
                    found.push(child);
                }
            }
            next += 1;
        }
        found
    }

    /// The running processes of these sessions, and their descendants in other sessions.
    pub(crate) fn of_sessions(&self, sessions: &[ProcessId]) -> Vec<ProcessId> {
        let members = self.running().iter().filter(|(_, stat)| sessions.contains(&stat.session));
        let roots: Vec<_> = members.map(|(pid, _)| *pid).collect();
        self.with_descendants(&roots, |_| false)
    }

    /// The running children of a process.
    pub(crate) fn children_of(&self, pid: ProcessId) -> &[ProcessId] {
        self.children().get(&pid).map_or(&[], Vec::as_slice)
    }

    fn children(&self) -> &HashMap<ProcessId, Vec<ProcessId>> {
        self.children.get_or_init(|| {
            let mut children = HashMap::<_, Vec<_>>::new();
            for (&pid, stat) in self.running() {
                children.entry(stat.parent).or_default().push(pid);
            }
            children
        })
    }

    /// This process, its parent, and so on.
    pub(crate) fn own_ancestors(&self) -> &[ProcessId] {
        self.own_ancestors.get_or_init(|| ancestors(ProcessId::own()).collect())
    }

    /// The inodes of the sockets that a process has open.
    pub(crate) fn sockets(&self, pid: ProcessId) -> Arc<HashSet<Inode>> {
        let mut known = lock(&self.sockets);
        Arc::clone(known.entry(pid).or_insert_with(|| Arc::new(sockets(pid).into_iter().collect())))
    }

    /// The inodes of the sockets that any of these processes has open.
    pub(crate) fn sockets_of(&self, pids: &[ProcessId]) -> HashSet<Inode> {
        let mut inodes = HashSet::new();
        for pid in pids {
            inodes.extend(self.sockets(*pid).iter());
        }
        inodes
    }

    /// The processes that have any of these sockets open.
    pub(crate) fn socket_owners(&self, inodes: &HashSet<Inode>) -> impl Iterator<Item = ProcessId> {
        self.pids().iter().copied().filter(|pid| !self.sockets(*pid).is_disjoint(inodes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descendants_follow_their_parents_once_and_a_subtree_can_be_left_out() {
        let ids = |numbers: &[u32]| numbers.iter().copied().map(ProcessId).collect::<Vec<_>>();
        let children = [(1, ids(&[2, 3])), (2, ids(&[4])), (3, ids(&[5])), (5, ids(&[1]))];
        let children = HashMap::from(children.map(|(parent, children)| (ProcessId(parent), children)));
        let table = ProcessTable { children: children.into(), ..ProcessTable::default() };
        assert_eq!(table.with_descendants(&ids(&[1]), |_| false), ids(&[1, 2, 3, 4, 5]));
        assert_eq!(table.with_descendants(&ids(&[1]), |pid| pid.0 == 2), ids(&[1, 3, 5]));
        assert_eq!(table.with_descendants(&ids(&[2, 4]), |_| false), ids(&[2, 4]));
    }
}
