//! Finds the processes that hold sockets. Reading the descriptors of all processes is slow, so the search stops early.

use std::collections::{HashMap, HashSet};

use crate::linux::process::Stat;
use crate::linux::process::table::ProcessTable;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Holder {
    pub(super) pid: u32,
    pub(super) name: String,
    /// Whether it is this process or has started it.
    pub(super) is_caller: bool,
}

/// By the inode of the socket.
pub(super) type Holders = HashMap<u32, Holder>;

/// Searches playdead's callers first, then the `likely` processes, and then the rest.
pub(super) fn find_holders(processes: &ProcessTable, mut inodes: HashSet<u32>, likely: &[u32]) -> Holders {
    let mut holders = Holders::new();
    if inodes.is_empty() {
        return holders;
    }

    let callers = processes.own_ancestors();
    let rest = std::iter::once(()).flat_map(|()| processes.pids());
    for &pid in callers.iter().chain(likely).chain(rest) {
        let held: Vec<_> = processes.sockets(pid).intersection(&inodes).copied().collect();
        if held.is_empty() {
            continue;
        }
        let Some(stat) = Stat::of(pid) else { continue };
        let holder = Holder { pid, name: stat.name, is_caller: callers.contains(&pid) };
        for inode in held {
            inodes.remove(&inode);
            holders.insert(inode, holder.clone());
        }
        if inodes.is_empty() {
            break;
        }
    }
    holders
}
