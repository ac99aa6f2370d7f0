//! Finds the processes that hold sockets. Reading the descriptors of all processes is slow, so the search stops early.

use std::collections::HashSet;

use super::judge::{SocketProcess, SocketProcesses};
use crate::id::{Inode, ProcessId};
use crate::linux::process::Stat;
use crate::linux::process::table::ProcessTable;

/// Searches playdead's callers first, then the `likely` processes, and then the rest. A socket is missing from the
/// result if it is closed, but also if playdead may not inspect its process.
pub(super) fn find_processes(table: &ProcessTable, inodes: HashSet<Inode>, likely: &[ProcessId]) -> SocketProcesses {
    let mut search = Search { table, missing: inodes, found: SocketProcesses::new() };
    if !search.missing.is_empty() {
        search.among(table.own_ancestors());
        search.among(likely);
    }
    if !search.missing.is_empty() {
        search.among(table.pids());
    }
    search.found
}

struct Search<'a> {
    table: &'a ProcessTable,
    missing: HashSet<Inode>,
    found: SocketProcesses,
}

impl Search<'_> {
    fn among(&mut self, pids: &[ProcessId]) {
        for &pid in pids {
            if self.missing.is_empty() {
                return;
            }
            let held: Vec<_> = self.table.sockets(pid).intersection(&self.missing).copied().collect();
            if !held.is_empty()
                && let Some(stat) = Stat::of(pid)
            {
                let is_caller = self.table.own_ancestors().contains(&pid);
                for inode in held {
                    self.missing.remove(&inode);
                    self.found.insert(inode, SocketProcess { pid, name: stat.name.clone(), is_caller });
                }
            }
        }
    }
}
