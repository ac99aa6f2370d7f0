//! Recognizes the client's processes whose parent has exited, as that of a daemon does.
//!
//! The session finds a process that has cleared or overwritten its environment, and the marker finds one that has called
//! `setsid`. Every job of a drill searches on its own, so only a new orphan's environment is read, and only once.

use std::collections::BTreeSet;

use crate::id::ProcessId;
use crate::linux::container::launch::is_engine_daemon;
use crate::linux::process::table::ProcessTable;
use crate::linux::process::{Stat, find_variable};

/// The environment variable of the observed commands. Its value differs between observers.
pub(crate) const CLIENT_MARKER: &str = "PLAYDEAD_CLIENT";

pub(super) struct Orphans {
    /// [`CLIENT_MARKER`] with its value.
    variable: String,
    /// The start time of the client's first process.
    since: u64,
    /// The running processes that lack the marker, each with its start time.
    unmarked: BTreeSet<(ProcessId, u64)>,
}

impl Orphans {
    pub(super) fn new(marker: &str, first_process: &Stat) -> Self {
        Self { variable: format!("{CLIENT_MARKER}={marker}"), since: first_process.started, unmarked: BTreeSet::new() }
    }

    /// Returns those that are not `known`. A container engine's daemons also inherit the marker, but are left out.
    pub(super) fn find(&mut self, table: &ProcessTable, known: &BTreeSet<ProcessId>) -> Vec<ProcessId> {
        let running = table.running();
        self.unmarked.retain(|(pid, started)| running.get(pid).is_some_and(|stat| stat.started == *started));

        let mut found = Vec::new();
        for (&pid, stat) in running {
            // The init process or subreaper that adopts an orphan is older than the client.
            let has_recent_parent = running.get(&stat.parent).is_some_and(|parent| parent.started >= self.since);
            if stat.started < self.since || has_recent_parent || known.contains(&pid) {
                continue;
            }
            let is_of_client = known.contains(&stat.session) || self.has_marker(pid, stat);
            if is_of_client && !is_engine_daemon(pid) {
                found.push(pid);
            }
        }
        found
    }

    fn has_marker(&mut self, pid: ProcessId, stat: &Stat) -> bool {
        if self.unmarked.contains(&(pid, stat.started)) {
            return false;
        }
        let answer = find_variable(pid, &self.variable);
        if answer == Some(false) {
            self.unmarked.insert((pid, stat.started));
        }
        answer == Some(true)
    }
}
