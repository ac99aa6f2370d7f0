//! The processes and cgroups of a scope.

use std::collections::{BTreeSet, HashSet};
use std::fs;

use anyhow::{Context, Result, bail, ensure};

use super::descendants::with_descendants;
use super::identity::{cgroup_name, process_id};
use super::sweep::sweep;
use crate::error::{Missing, Usage};
use crate::fault::{ControlGroup, ProgramScope, ProgramSockets, ResolvedScope, in_place};
use crate::inject::netns::target::NetnsTarget;
use crate::linux::netns::NetNs;
use crate::linux::process::cgroup::scope::{LockedCgroup, may_move};
use crate::linux::process::cgroup::{self, Cgroup};
use crate::linux::process::{self, Stat, socket_tags};

/// Before Linux 6.11, a rule counts levels from the real root, which a cgroup namespace hides. Rules in a container
/// therefore also try this many deeper levels.
const MAX_HIDDEN_LEVELS: u32 = 7;
/// Limits the search for descendants of a program that keeps forking.
const MAX_ROUNDS: usize = 100;

/// A scope's program. Dropping it puts the processes back, unless another fault still needs their cgroups.
pub(crate) struct Program {
    pub(in crate::inject) scope: ResolvedScope,
    root: Cgroup,
    /// Together they contain all of its processes.
    cgroups: BTreeSet<Cgroup>,
    locks: Vec<LockedCgroup>,
    tags: BTreeSet<u32>,
    pub(in crate::inject) notes: Vec<String>,
}

impl Program {
    /// Finds the program without changing anything. Its cgroup may not exist yet.
    pub(in crate::inject) fn find(scope: &ProgramScope) -> Result<Self> {
        let root = Cgroup::root().ok_or_else(|| Missing("--scope needs cgroup v2, which is not mounted".into()))?;
        let resolved = |id| ResolvedScope { program: scope.clone(), id };
        let (scope, cgroup) = match scope {
            ProgramScope::Command(pid) | ProgramScope::Pid(pid) => {
                let id =
                    process_id(*pid).ok_or_else(|| Usage(format!("--scope {}: no such process", scope.option())))?;
                (resolved(id), cgroup_for(&root, *pid, &resolved(id))?)
            }
            ProgramScope::Unit(unit) => {
                let cgroup = cgroup::of_unit(&root, unit)?;
                (resolved(cgroup.id().with_context(|| format!("unit {unit} has stopped"))?), cgroup)
            }
        };
        let cgroups = [cgroup].into();
        Ok(Self { scope, root, cgroups, locks: Vec::new(), tags: BTreeSet::new(), notes: Vec::new() })
    }

    /// Gives the program its own cgroups. A unit already has one, and that of a command starts empty.
    pub(crate) fn enclose(scope: &ProgramScope) -> Result<Self> {
        let mut program = Self::find(scope)?;
        let (&ProgramScope::Command(pid) | &ProgramScope::Pid(pid)) = scope else { return Ok(program) };
        ensure!(may_move(pid), Missing(format!("{} belongs to another user; use sudo", scope.subject())));
        if pid == 1 && Stat::of(pid).is_some_and(|stat| stat.name == "systemd") {
            bail!(Usage("--scope pid:1 is the whole host; omit --scope".into()));
        }
        program.notes.extend(cgroup::path_of(pid).and_then(|path| limits_note(&program.root.descendant(&path)?)));
        let name = cgroup_name(&program.scope);
        let existing = program.root.descendants().into_iter().filter(|cgroup| Some(cgroup.name()) == name.as_deref());
        for cgroup in existing.chain(program.cgroups.clone()) {
            program.lock(cgroup)?;
        }
        sweep();
        if let ProgramScope::Pid(pid) = scope {
            program.add_with_descendants(*pid)?;
            program.tag_sockets()?;
        }
        Ok(program)
    }

    /// Creates and removes an empty cgroup beneath this process's own.
    pub(crate) fn check_support() -> Result<()> {
        let mut program = Self::find(&ProgramScope::Command(std::process::id()))?;
        program.cgroups.clone().into_iter().try_for_each(|cgroup| program.lock(cgroup).map(drop))
    }

    /// Moves a process into a cgroup of the scope, unless it is in one. Its later descendants inherit the cgroup.
    pub(crate) fn add(&mut self, pid: u32) -> Result<()> {
        let (is_movable, cgroup) = (may_move(pid), cgroup_for(&self.root, pid, &self.scope));
        if Stat::of(pid).is_none() {
            return Ok(());
        }
        ensure!(is_movable, Missing(format!("process {pid} belongs to another user; use sudo")));
        self.lock(cgroup?)?.add(pid)
    }

    fn lock(&mut self, cgroup: Cgroup) -> Result<&LockedCgroup> {
        let position = self.locks.iter().position(|locked| locked.cgroup == cgroup).unwrap_or(self.locks.len());
        if position == self.locks.len() {
            self.locks.push(LockedCgroup::create(&cgroup)?);
            self.cgroups.insert(cgroup);
        }
        Ok(&self.locks[position])
    }

    /// Repeats the search, because a process can fork until it has been moved.
    fn add_with_descendants(&mut self, pid: u32) -> Result<()> {
        let (mut seen, mut foreign) = (HashSet::new(), Vec::new());
        for _ in 0..MAX_ROUNDS {
            let inside: HashSet<_> = self.processes().collect();
            let mut found = with_descendants(pid);
            found.retain(|pid| !inside.contains(pid) && seen.insert(*pid));
            if found.is_empty() {
                break;
            }
            for pid in found {
                if may_move(pid) { self.add(pid)? } else { foreign.extend(Stat::of(pid).map(|stat| (pid, stat.name))) }
            }
        }
        let note = |(pid, name)| format!("process {pid} ({name:?}) belongs to another user and is not affected");
        self.notes.extend(foreign.into_iter().map(note));
        Ok(())
    }

    fn tag_sockets(&mut self) -> Result<()> {
        for pid in self.processes().filter(|pid| may_move(*pid)).collect::<Vec<_>>() {
            let explain =
                |error| Missing(format!("cannot access the sockets of process {pid} (needs CAP_SYS_PTRACE): {error}"));
            let tags = socket_tags::add(pid).map_err(explain)?;
            if tags.contains(&None) {
                self.notes.push(format!(
                    "process {pid} has open sockets with a priority above 15; only their TCP connections are affected"
                ));
            }
            self.tags.extend(tags.into_iter().flatten());
        }
        Ok(())
    }

    /// Its visible processes right now.
    fn processes(&self) -> impl Iterator<Item = u32> {
        self.cgroups.iter().flat_map(Cgroup::members).filter(|pid| *pid != 0)
    }

    /// The inodes of the sockets that it has right now.
    pub(in crate::inject) fn socket_inodes(&self) -> HashSet<u32> {
        self.processes().flat_map(process::sockets).collect()
    }

    pub(in crate::inject) fn sockets_in_rules(&self) -> ProgramSockets {
        let hidden_levels = if cgroup::is_namespaced() { MAX_HIDDEN_LEVELS } else { 0 };
        let at_each_level = |cgroup: &Cgroup| {
            let (id, level, path) = (cgroup.id().unwrap_or_default(), cgroup.level(), cgroup.nft_path());
            (level..=level + hidden_levels).map(move |level| ControlGroup { id, level, path: path.clone() })
        };
        let cgroups = self.cgroups.iter().flat_map(at_each_level).collect();
        ProgramSockets { cgroups, tags: self.tags.iter().copied().collect() }
    }

    /// Rules see only the sockets of their own namespace. Returns a note if the program is elsewhere but could enter it.
    pub(in crate::inject) fn check_namespace(&self, target: &NetnsTarget) -> Result<Option<String>> {
        let first = match self.scope.program {
            // It has not been started yet.
            ProgramScope::Command(_) => return Ok(None),
            ProgramScope::Pid(pid) => Some(pid),
            ProgramScope::Unit(_) => None,
        };
        let namespaces = first.into_iter().chain(self.processes()).map(|pid| NetNs::id_at(&NetNs::path_of_pid(pid)));
        let (namespaces, wanted) = (namespaces.flatten().collect::<Vec<_>>(), target.ns.id()?);
        if namespaces.is_empty() || namespaces.contains(&wanted) {
            return Ok(None);
        }
        let problem = format!("{} does not run {}", self.scope.program.subject(), in_place(&target.label));
        if target.origin.is_container() {
            bail!(Usage(format!("{problem}; a scoped fault must be injected in the program's own network namespace")));
        }
        Ok(Some(format!("{problem}, so the fault affects only the sockets that it opens in that network namespace")))
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        if !std::mem::take(&mut self.locks).is_empty() {
            sweep();
        }
    }
}

/// The scope's cgroup that contains the process, or else the one to create for it.
fn cgroup_for(root: &Cgroup, pid: u32, scope: &ResolvedScope) -> Result<Cgroup> {
    let name = cgroup_name(scope).context("a unit's processes cannot be moved")?;
    let current = cgroup::path_of(pid).and_then(|path| root.descendant(&path));
    let current = current.ok_or_else(|| Missing(format!("the cgroup of process {pid} is not mounted here")))?;
    Ok(current.ancestors().find(|ancestor| ancestor.name() == name).unwrap_or_else(|| current.child(name)))
}

/// A cgroup beneath one with processes cannot have controllers, and so has no files that show the limits.
fn limits_note(current: &Cgroup) -> Option<String> {
    let is_set = |file| fs::read_to_string(current.directory().join(file)).is_ok_and(|limit| !limit.starts_with("max"));
    ["memory.max", "cpu.max"].into_iter().any(is_set).then(|| {
        "the cgroup's memory and CPU limits still apply, but a runtime that starts under the scope, such as a JVM, may \
         not detect them"
            .into()
    })
}
