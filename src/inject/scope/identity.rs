//! Names that tie a scope to one run of its program.

use std::fs;
use std::os::unix::fs::MetadataExt;

use crate::fault::{ProgramScope, ResolvedScope};
use crate::id::ProcessId;
use crate::linux::process::Stat;
use crate::linux::process::cgroup::scope::PREFIX;

/// The name of the scope's cgroups. `None` for a unit, which has its own.
pub(in crate::inject) fn cgroup_name(ResolvedScope { program, id }: &ResolvedScope) -> Option<String> {
    match program {
        ProgramScope::Command(pid) => Some(format!("{PREFIX}command-{pid}-{id:x}")),
        ProgramScope::Pid(pid) => Some(format!("{PREFIX}pid-{pid}-{id:x}")),
        ProgramScope::Unit(_) => None,
    }
}

/// Distinguishes a running process or thread from all that have had its ID, in any PID namespace.
pub(in crate::inject) fn unique_process_key(pid: ProcessId) -> Option<u64> {
    let started = Stat::of(pid).filter(|stat| !stat.has_exited())?.started;
    let namespace = fs::metadata("/proc/self/ns/pid").ok()?.ino();
    Some((started << 24 | u64::from(pid.0)) ^ namespace << 32)
}
