//! Finds the descendants of processes, such as those that a `pid:` scope starts with.

use crate::id::ProcessId;
use crate::linux::process::is_session;
use crate::linux::process::table::ProcessTable;

/// Returns `pids`, followed by their descendants. playdead's sessions are left out, so that their health checks neither
/// fail nor count as hits.
pub(in crate::inject) fn with_descendants(pids: &[ProcessId]) -> Vec<ProcessId> {
    ProcessTable::default().with_descendants(pids, is_session)
}
