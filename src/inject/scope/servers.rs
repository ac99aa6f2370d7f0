//! Gives a failed server a cgroup of its own, so that rules can tell its outgoing connections from those of other
//! programs.
//!
//! Each server gets the cgroup that `--scope pid:` would give it. All faults on one server therefore share it, and the
//! same sweep puts the server back.

use anyhow::Result;

use super::program::Program;
use crate::fault::{Note, ProgramScope, ProgramSockets};
use crate::id::ProcessId;
use crate::linux::process::Stat;
use crate::linux::process::caller::check_may_change;

/// Dropping it puts the processes back, unless a fault still needs their cgroups.
#[derive(Default)]
pub(in crate::inject) struct MovedServers {
    pub(in crate::inject) programs: Vec<Program>,
}

impl MovedServers {
    /// Moves the programs that consist of these processes. A dry run only finds out which cgroups they would get.
    ///
    /// # Errors
    /// Fails if a process may not be moved, or if cgroup v2 is not writable.
    pub(in crate::inject) fn move_to_own_cgroups(pids: &[ProcessId], dry_run: bool) -> Result<Self> {
        let mut programs = Vec::new();
        for &pid in pids {
            let is_top_of_tree = Stat::of(pid).is_some_and(|stat| !pids.contains(&stat.parent));
            if is_top_of_tree {
                check_may_change(pid)?;
                programs.push(if dry_run { Program::find(&ProgramScope::Pid(pid))? } else { Program::of_server(pid)? });
            }
        }
        anyhow::ensure!(!programs.is_empty(), "the process has exited");
        Ok(Self { programs })
    }

    /// Tags the sockets that are older than the cgroups.
    pub(in crate::inject) fn tag_sockets(&mut self) {
        for program in &mut self.programs {
            // The cgroup alone is better than a guess, because the open TCP connections are also known by their ports.
            if let Err(error) = program.tag_sockets() {
                program.notes.push(Note::gap(format!("{error}; the fault misses its open UDP client sockets")));
            }
        }
    }

    pub(in crate::inject) fn extend(&mut self, other: Self) {
        self.programs.extend(other.programs);
    }

    pub(in crate::inject) fn sockets_in_rules(&self) -> ProgramSockets {
        let mut all = ProgramSockets::default();
        for program in &self.programs {
            let sockets = program.sockets_in_rules();
            all.cgroups.extend(sockets.cgroups);
            all.tags.extend(sockets.tags);
            all.udp_ports.extend(sockets.udp_ports);
        }
        all
    }

    /// The processes that were moved, followed by those that they have started since.
    pub(in crate::inject) fn with_forked(&self, moved: &[ProcessId]) -> Result<Vec<ProcessId>> {
        let mut pids = moved.to_vec();
        for program in &self.programs {
            pids.extend(program.processes()?.into_iter().filter(|pid| !moved.contains(pid)));
        }
        Ok(pids)
    }

    pub(in crate::inject) fn notes(&self) -> Vec<Note> {
        self.programs.iter().flat_map(|program| program.notes.clone()).collect()
    }
}
