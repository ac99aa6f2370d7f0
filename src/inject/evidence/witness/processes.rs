//! Finds the processes that hold sockets. Reading the descriptors of all processes is slow, so the search stops early.

use std::collections::{HashMap, HashSet};

use serde::{Deserialize, Serialize};

use crate::linux::process::Stat;
use crate::linux::process::table::ProcessTable;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SocketProcess {
    pub(super) pid: u32,
    pub(super) name: String,
    /// Whether it is this process or has started it.
    pub(super) is_caller: bool,
}

/// By the inode of the socket.
pub(super) type SocketProcesses = HashMap<u32, SocketProcess>;

/// Searches playdead's callers first, then the `likely` processes, and then the rest. A socket is missing from the
/// result if it is closed, but also if playdead may not inspect its process.
pub(super) fn find_processes(table: &ProcessTable, inodes: HashSet<u32>, likely: &[u32]) -> SocketProcesses {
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
    missing: HashSet<u32>,
    found: SocketProcesses,
}

impl Search<'_> {
    fn among(&mut self, pids: &[u32]) {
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
