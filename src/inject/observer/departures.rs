//! Keeps track of the client's processes that move to another cgroup, as a snap does when it starts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::orphans::Orphans;
use crate::id::ProcessId;
use crate::linux::container::launch::is_engine_process;
use crate::linux::process::table::ProcessTable;
use crate::linux::process::{Stat, has_address_space, is_session};
use crate::linux::thread::processor_time;

/// A search for descendants lists every process, which is too slow for each sample.
const SEARCH_INTERVAL: Duration = Duration::from_millis(200);
/// With many processes, the pause after a search is this many times the search's CPU time.
const SEARCH_PAUSE_FACTOR: u32 = 20;

#[derive(Default)]
pub(super) struct Departures {
    /// The client's processes in any cgroup, each with its start time.
    known: BTreeMap<ProcessId, u64>,
    /// All other processes. None of them can become the client's, so each status is read only once.
    others: BTreeMap<ProcessId, Stat>,
    /// Those of the client that are outside its cgroups.
    pub(super) departed: BTreeSet<ProcessId>,
    /// The name of the first one that left.
    pub(super) first: Option<String>,
    /// `None` until a command has started.
    orphans: Option<Orphans>,
    next_search: Option<Instant>,
    /// Whether the last update has left out the search, and so may have missed a process that was forked and has left.
    pub(super) has_skipped_search: bool,
}

impl Departures {
    pub(super) fn add(&mut self, pid: ProcessId, marker: &str) {
        if let Some(stat) = Stat::of(pid) {
            self.known.insert(pid, stat.started);
            self.orphans.get_or_insert_with(|| Orphans::new(marker, &stat));
        }
    }

    /// `list_members` reads the processes in the client's cgroups. If those cover its containers, it does not matter
    /// that the engine's command leaves, as rootless Podman does under systemd.
    pub(super) fn update(&mut self, covers_containers: bool, list_members: impl Fn() -> BTreeSet<ProcessId>) {
        self.has_skipped_search = self.next_search.is_some_and(|next| Instant::now() < next);
        if !self.has_skipped_search {
            self.search(list_members());
        }

        // The members are read after the search, so that a child which was forked meanwhile is among them.
        let members = list_members();
        let missing: Vec<_> = self.known.keys().copied().filter(|pid| !members.contains(pid)).collect();
        let missing_before = std::mem::take(&mut self.departed);
        for pid in missing {
            let may_leave = covers_containers && is_engine_helper(pid);
            match self.running(pid) {
                Some(stat) if !may_leave && has_address_space(pid) => {
                    self.departed.insert(pid);
                    // A new process appears in /proc slightly earlier than in its cgroup.
                    if missing_before.contains(&pid) {
                        self.first.get_or_insert(stat.name);
                    }
                }
                _ => {
                    self.known.remove(&pid);
                }
            }
        }
    }

    fn search(&mut self, members: BTreeSet<ProcessId>) {
        let began = processor_time();
        let mut roots = members;
        roots.extend(self.known.keys().filter(|pid| self.running(**pid).is_some()));
        let table = ProcessTable::reusing(std::mem::take(&mut self.others));
        if let Some(orphans) = &mut self.orphans {
            roots.extend(orphans.find(&table, &roots));
        }
        for pid in table.with_descendants(&Vec::from_iter(roots), is_session) {
            if let Some(stat) = table.running().get(&pid) {
                self.known.insert(pid, stat.started);
            }
        }

        self.others.clone_from(table.running());
        self.others.retain(|pid, _| !self.known.contains_key(pid));

        let cost = processor_time().saturating_sub(began);
        self.next_search = Some(Instant::now() + SEARCH_INTERVAL.max(cost * SEARCH_PAUSE_FACTOR));
    }

    /// `None` if the process has exited, even if another one now has its ID.
    fn running(&self, pid: ProcessId) -> Option<Stat> {
        Stat::of(pid).filter(|stat| !stat.has_exited() && self.known.get(&pid) == Some(&stat.started))
    }
}

/// A process of the container engine, or its child. A child of conmon is the container itself, so it does not count.
fn is_engine_helper(pid: ProcessId) -> bool {
    let Some(stat) = Stat::of(pid) else { return false };
    let is_container = Stat::of(stat.parent).is_some_and(|parent| parent.name == "conmon");
    is_engine_process(pid) || (is_engine_process(stat.parent) && !is_container)
}
