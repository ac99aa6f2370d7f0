//! Finds the descendants of processes, such as those that a `pid:` scope starts with.

use crate::linux::process::table::ProcessTable;
use crate::linux::process::{self, Stat};

/// Returns `pids`, followed by their descendants. playdead's sessions are left out, so that their health checks neither
/// fail nor count as hits.
pub(in crate::inject) fn with_descendants(pids: &[u32]) -> Vec<u32> {
    ProcessTable::default().with_descendants(pids, is_session)
}

/// Whether the process is `playdead session`, or the sudo that has started it.
fn is_session(pid: u32) -> bool {
    let has_name = Stat::of(pid).is_some_and(|stat| ["playdead", "sudo"].contains(&stat.name.as_str()));
    let is_playdead =
        has_name || process::program(pid).is_some_and(|file| std::env::current_exe().is_ok_and(|own| own == file));
    let line = process::read(pid, "cmdline").filter(|_| is_playdead).unwrap_or_default();
    line.split(|byte| *byte == 0).take_while(|argument| *argument != b"--").any(|argument| argument == b"session")
}
