//! The processes of an observed client, and the cgroups by which rules recognize their sockets.

use std::collections::HashMap;

use anyhow::{Context, Result, bail, ensure};

use super::departures::Departures;
use crate::error::Missing;
use crate::fault::{ControlGroup, Feature, Note, ProgramScope};
use crate::id::{Inode, ProcessId};
use crate::inject::netns::kernel;
use crate::inject::scope::{Program, with_descendants};
use crate::linux::netns::NetNs;
use crate::linux::process::cgroup::{self, Cgroup, Group};
use crate::linux::process::{self, Stat};
use crate::linux::snapshot::Snapshot;

pub(super) struct Processes {
    /// The processes that playdead starts.
    commands: Part,
    departures: Departures,
    /// Whether the fault is limited to the cgroups of `commands`.
    are_commands_scoped: bool,
    /// The running program to which the fault is limited.
    scoped: Option<Part>,
    /// The local processes that carry the client's traffic.
    followed: Vec<Part>,
}

enum Part {
    /// They are in cgroups that playdead has created, and return when this is dropped.
    Moved(Box<Program>),
    /// They already had a cgroup to themselves.
    InOwnCgroup { directory: Cgroup, cgroup: ControlGroup },
    /// Only the list of sockets shows their traffic.
    WithoutCgroup { pids: Vec<ProcessId>, reason: String },
}

impl Processes {
    /// `scope` is that of the fault.
    pub(super) fn new(commands: &ProgramScope, scope: Option<&ProgramScope>) -> Result<Self> {
        let are_commands_scoped = scope == Some(commands);
        let commands = match check_kernel().and_then(|()| Program::prepare(commands)) {
            Ok(program) => Part::Moved(Box::new(program)),
            Err(error) if are_commands_scoped => return Err(error),
            Err(error) => Part::WithoutCgroup { pids: Vec::new(), reason: format!("{error:#}") },
        };
        let scoped = match scope {
            Some(ProgramScope::Pid(pid)) => Some(with_descendants(&[*pid])),
            Some(ProgramScope::Unit(unit)) => Some(cgroup::processes_of(unit)?),
            Some(ProgramScope::Command(_)) | None => None,
        };
        Ok(Self {
            commands,
            departures: Departures::default(),
            are_commands_scoped,
            scoped: scoped.map(Part::of_running),
            followed: Vec::new(),
        })
    }

    fn parts(&self) -> impl Iterator<Item = &Part> {
        [&self.commands].into_iter().chain(&self.scoped).chain(&self.followed)
    }

    pub(super) fn notes(&self) -> Vec<String> {
        if let Part::Moved(program) = &self.commands { Note::texts(&program.notes) } else { Vec::new() }
    }

    pub(super) fn add(&mut self, pid: ProcessId, marker: &str) -> Result<()> {
        match &mut self.commands {
            Part::Moved(program) => program.add(pid)?,
            Part::InOwnCgroup { .. } => bail!("internal error: the commands are in another program's cgroup"),
            Part::WithoutCgroup { pids, .. } => {
                pids.retain(|pid| Stat::of(*pid).is_some());
                pids.push(pid);
            }
        }
        self.departures.add(pid, marker);
        Ok(())
    }

    /// Finds the processes of the commands that have left their cgroup or, without one, their process tree. They remain
    /// part of the client.
    pub(super) fn track_departures(&mut self) {
        let covers_containers = matches!(&self.commands, Part::Moved(program) if program.has_containers());
        self.departures.update(covers_containers, || self.commands.pids().into_iter().collect());
    }

    pub(super) fn has_skipped_search(&self) -> bool {
        self.departures.has_skipped_search
    }

    /// Why the cgroups no longer cover all of the commands' traffic.
    pub(super) fn first_departure(&self) -> Option<String> {
        self.departures.first.as_ref().map(|name| format!("{name} has moved to another cgroup"))
    }

    /// The name of a process that has left the scope of the fault.
    pub(super) fn outside_scope(&self) -> Option<String> {
        if self.are_commands_scoped { self.departures.first.clone() } else { None }
    }

    pub(super) fn of_commands(&self) -> Vec<ProcessId> {
        let mut pids = self.commands.pids();
        pids.extend(&self.departures.departed);
        pids
    }

    pub(super) fn pids(&self) -> impl Iterator<Item = ProcessId> {
        self.parts().flat_map(Part::pids).chain(self.departures.departed.iter().copied())
    }

    /// Adds the processes of one running program. Returns its name, unless it is already included.
    pub(super) fn follow(&mut self, pids: &[ProcessId]) -> Option<String> {
        let known: Vec<_> = self.pids().collect();
        let first = pids.iter().find(|pid| !known.contains(pid))?;
        let name = format!("{} (pid {first})", Stat::of(*first)?.name);
        self.followed.push(Part::of_running(pids.to_vec()));
        Some(name)
    }

    pub(super) fn unfollow(&mut self) {
        self.followed.clear();
    }

    pub(super) fn cgroups(&self) -> Vec<ControlGroup> {
        let of = |part: &Part| match part {
            Part::Moved(program) => program.sockets_in_rules().cgroups,
            Part::InOwnCgroup { cgroup, .. } => vec![cgroup.clone()],
            Part::WithoutCgroup { .. } => Vec::new(),
        };
        self.parts().flat_map(of).collect()
    }

    /// Why some of the processes have no cgroup.
    pub(super) fn blind_spot(&self) -> Option<String> {
        self.parts()
            .find_map(|part| if let Part::WithoutCgroup { reason, .. } = part { Some(reason.clone()) } else { None })
    }

    /// The process that holds each socket, by inode.
    pub(super) fn sockets(&self) -> HashMap<Inode, ProcessId> {
        let of = |pid| process::sockets(pid).into_iter().map(move |inode| (inode, pid));
        self.pids().flat_map(of).collect()
    }
}

impl Part {
    fn of_running(pids: Vec<ProcessId>) -> Self {
        let with_cgroup = || match cgroup::of_processes(&pids, |_| true) {
            Some(Group { id, level, path, is_own: true, .. }) => {
                let directory = cgroup::common_to(&pids).context("the program has exited")?;
                Ok(Self::InOwnCgroup { directory, cgroup: ControlGroup { id, level, path } })
            }
            _ => Program::gather(&pids).map(|program| Self::Moved(Box::new(program))),
        };
        let part = check_kernel().and_then(|()| with_cgroup());
        part.unwrap_or_else(|error| Self::WithoutCgroup { pids, reason: format!("{error:#}") })
    }

    /// A cgroup that cannot be read shows no traffic, so its client stays untested.
    fn pids(&self) -> Vec<ProcessId> {
        match self {
            Self::Moved(program) => program.processes().unwrap_or_default(),
            Self::InOwnCgroup { directory, .. } => {
                directory.members().into_iter().flatten().filter(|pid| *pid != ProcessId::NONE).collect()
            }
            Self::WithoutCgroup { pids, .. } => with_descendants(pids),
        }
    }
}

fn check_kernel() -> Result<()> {
    cgroup::require_root()?;
    ensure!(
        kernel::offers(&Snapshot::of(&NetNs::current()?), Feature::Cgroup),
        Missing::new("matching a cgroup needs Linux 5.13")
    );
    Ok(())
}
