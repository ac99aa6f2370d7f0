//! The processes and sockets of a scope.

use std::collections::{BTreeSet, HashSet};
use std::fs;
use std::sync::Arc;

use anyhow::{Context, Result, bail};

use super::cgroups::ScopeCgroups;
use super::descendants::with_descendants;
use super::identity::{cgroup_name, unique_process_key};
use super::successor::SuccessorWatch;
use super::sweep::sweep;
use crate::error::{Missing, Usage};
use crate::fault::{Note, ProgramScope, ProgramSockets, ResolvedScope, in_place};
use crate::id::{Inode, MarkedPort, ProcessId};
use crate::inject::netns::target::NetnsTarget;
use crate::linux::netlink::nft::Nft;
use crate::linux::netns::NetNs;
use crate::linux::process::caller::{check_may_change, may_change};
use crate::linux::process::cgroup::{self, Cgroup};
use crate::linux::process::socket_tags::{self, Tagged};
use crate::linux::process::table::ProcessTable;
use crate::linux::process::{self, Stat};

/// Limits the search for descendants of a program that keeps forking.
const MAX_ROUNDS: usize = 100;
const HIDDEN_LIMITS: &str = "the cgroup's memory and CPU limits still apply, but a runtime that starts under the \
     scope, such as a JVM, may not detect them";

/// A scope's program. Dropping it puts the processes back, unless another fault still needs their cgroups.
pub(crate) struct Program {
    pub(in crate::inject) scope: ResolvedScope,
    cgroups: ScopeCgroups,
    tags: BTreeSet<u32>,
    udp_ports: BTreeSet<MarkedPort>,
    /// Set for a prepared `pid:` scope.
    pub(in crate::inject) successors: Option<SuccessorWatch>,
    pub(in crate::inject) notes: Vec<Note>,
}

impl Program {
    /// Finds the program without changing anything. Its cgroup may not exist yet.
    pub(in crate::inject) fn find(scope: &ProgramScope) -> Result<Self> {
        let root = cgroup::require_root()?;
        let resolved = |id| ResolvedScope { program: scope.clone(), id };
        let (scope, cgroups) = match scope {
            ProgramScope::Command(pid) | ProgramScope::Pid(pid) => {
                let missing = || Usage(format!("--scope {}: no such process", scope.flag_value()));
                let is_thread = process::status(*pid).is_none_or(|status| status.tgid != status.pid);
                let key = unique_process_key(*pid).filter(|_| !is_thread || matches!(scope, ProgramScope::Command(_)));
                let scope = resolved(key.ok_or_else(missing)?);
                let cgroups = ScopeCgroups::beneath(root, *pid, &scope)?;
                (scope, cgroups)
            }
            ProgramScope::Unit(unit) => {
                let cgroup = cgroup::of_unit(&root, unit)?;
                let id = cgroup.id().with_context(|| format!("unit {unit} has stopped"))?;
                (resolved(id), ScopeCgroups::existing(root, cgroup))
            }
        };
        Ok(Self {
            scope,
            cgroups,
            tags: BTreeSet::new(),
            udp_ports: BTreeSet::new(),
            successors: None,
            notes: Vec::new(),
        })
    }

    /// The name that the scope's cgroups will have.
    pub(crate) fn cgroup_name(scope: &ProgramScope) -> Result<String> {
        cgroup_name(&Self::find(scope)?.scope).context("internal error: a unit has its own cgroup")
    }

    /// Whether the scope also covers the containers that its command starts.
    pub(in crate::inject) fn has_containers(&self) -> bool {
        self.cgroups.has_container_parent()
    }

    pub(in crate::inject) fn check_movable(&self) -> Result<()> {
        let (ProgramScope::Command(pid) | ProgramScope::Pid(pid)) = self.scope.program else { return Ok(()) };
        check_may_change(pid)?;
        if pid == ProcessId::INIT && Stat::of(pid).is_some_and(|stat| stat.name == "systemd") {
            bail!(Usage("--scope pid:1 is the whole host; omit --scope".into()));
        }
        Ok(())
    }

    /// Finds the program and gives it its own cgroups. A unit already has one, and that of a command starts empty.
    pub(crate) fn prepare(scope: &ProgramScope) -> Result<Self> {
        let mut program = Self::find(scope)?;
        program.check_movable()?;
        if let &ProgramScope::Command(pid) | &ProgramScope::Pid(pid) = scope {
            program.notes.extend(limits_note(pid));
            program.cgroups.create()?;
        }
        sweep();
        if let ProgramScope::Pid(pid) = scope {
            program.add_all(*pid, || with_descendants(&[*pid]))?;
            program.tag_sockets()?;
            program.successors = SuccessorWatch::start(*pid);
        }
        Ok(program)
    }

    /// Gives a running server the cgroup of its `pid:` scope. Descendants that have left its cgroup stay where they are.
    pub(super) fn of_server(pid: ProcessId) -> Result<Self> {
        let mut program = Self::find(&ProgramScope::Pid(pid))?;
        program.cgroups.create()?;
        // Moving the server first saves a second scan of /proc if it has no descendants.
        program.add(pid)?;
        program.add_all(pid, || cgroup::with_descendants_inside(&ProcessTable::default(), &[pid]))?;
        Ok(program)
    }

    /// Gives running processes the cgroups of the first one's `pid:` scope, and leaves their open sockets unchanged.
    pub(in crate::inject) fn gather(pids: &[ProcessId]) -> Result<Self> {
        let mut program = Self::find(&ProgramScope::Pid(*pids.first().context("the program has exited")?))?;
        for pid in pids {
            program.add(*pid)?;
        }
        Ok(program)
    }

    /// Creates and removes an empty cgroup beneath this process's own.
    pub(crate) fn check_support() -> Result<()> {
        Self::find(&ProgramScope::Command(ProcessId::own()))?.cgroups.create()
    }

    /// Lets the sweep on drop read through `socket`, if that is still open. Only the first call has an effect.
    pub(in crate::inject) fn share_socket(&self, socket: &Arc<Nft>) {
        self.cgroups.socket.get_or_init(|| Arc::downgrade(socket));
    }

    /// Adds a process to the program. Its later descendants inherit its cgroup.
    pub(crate) fn add(&mut self, pid: ProcessId) -> Result<()> {
        self.cgroups.add(pid)
    }

    /// Adds the processes of the program that `pid` has started. Repeats the `search`, because a process can fork until it
    /// has been moved.
    fn add_all(&mut self, pid: ProcessId, search: impl Fn() -> Vec<ProcessId>) -> Result<()> {
        let mut seen = HashSet::new();
        for _ in 0..MAX_ROUNDS {
            let inside = HashSet::<_>::from_iter(self.cgroups.processes()?);
            let mut found = search();
            found.retain(|pid| !inside.contains(pid) && seen.insert(*pid));
            if found.is_empty() {
                return Ok(());
            }
            for pid in found {
                if may_change(pid) {
                    self.cgroups.add(pid)?;
                } else if let Some(Stat { name, .. }) = Stat::of(pid) {
                    self.notes.push(Note::gap(format!(
                        "process {pid} ({name:?}) belongs to another user and is not affected"
                    )));
                }
            }
        }
        self.notes
            .push(Note::gap(format!("process {pid} keeps forking, so some of its descendants may not be affected")));
        Ok(())
    }

    pub(super) fn tag_sockets(&mut self) -> Result<()> {
        for pid in self.cgroups.processes()?.into_iter().filter(|pid| may_change(*pid)) {
            let explain = |error| {
                Missing::new(format!("cannot access the sockets of process {pid} (needs CAP_SYS_PTRACE): {error}"))
            };
            let Tagged { tags, udp_ports, skipped } = socket_tags::add(pid).map_err(explain)?;
            if skipped > 0 {
                self.notes.push(Note::gap(format!(
                    "process {pid} has sockets that belong to another user or have a priority above 15; of those, only \
                     open TCP connections are affected"
                )));
            }
            self.tags.extend(tags);
            self.udp_ports.extend(udp_ports);
        }
        Ok(())
    }

    /// Its processes right now.
    pub(in crate::inject) fn processes(&self) -> Result<Vec<ProcessId>> {
        self.cgroups.processes()
    }

    /// Its processes, including those that only [`prepare`](Self::prepare) would add.
    pub(in crate::inject) fn planned_processes(&self) -> Result<Vec<ProcessId>> {
        let mut pids = self.processes()?;
        if let ProgramScope::Pid(pid) = self.scope.program {
            pids.extend(with_descendants(&[pid]));
        }
        Ok(pids)
    }

    /// The sockets that it has right now.
    pub(in crate::inject) fn socket_inodes(&self) -> Result<HashSet<Inode>> {
        Ok(self.processes()?.into_iter().flat_map(process::sockets).collect())
    }

    pub(in crate::inject) fn sockets_in_rules(&self) -> ProgramSockets {
        ProgramSockets {
            cgroups: self.cgroups.in_rules(),
            tags: self.tags.iter().copied().collect(),
            udp_ports: self.udp_ports.iter().copied().collect(),
        }
    }

    /// Rules see only the sockets of their own namespace. Returns a note if the program is elsewhere but could enter it.
    pub(in crate::inject) fn check_namespace(&self, target: &NetnsTarget) -> Result<Option<Note>> {
        // A command has not been started yet.
        if matches!(self.scope.program, ProgramScope::Command(_)) {
            return Ok(None);
        }
        let namespace_of = |pid| NetNs::id_at(&NetNs::path_of_pid(pid)).ok();
        let namespaces: Vec<_> = self.planned_processes()?.into_iter().filter_map(namespace_of).collect();
        if namespaces.is_empty() || namespaces.contains(&target.ns.id()?) {
            return Ok(None);
        }
        let problem = format!("{} does not run {}", self.scope.program.subject(), in_place(&target.label));
        if target.origin.is_container() {
            bail!(Usage(format!("{problem}; a scoped fault must be injected in the program's own network namespace")));
        }
        Ok(Some(Note::gap(format!(
            "{problem}, so the fault affects only the sockets that it opens in that network namespace"
        ))))
    }
}

/// A cgroup beneath one with processes cannot have controllers, and so has no files that show the limits.
fn limits_note(pid: ProcessId) -> Option<Note> {
    let current = Cgroup::root()?.descendant(&cgroup::path_of(pid)?)?;
    let is_set = |file| fs::read_to_string(current.directory().join(file)).is_ok_and(|limit| !limit.starts_with("max"));
    let has_limits = ["memory.max", "cpu.max"].into_iter().any(is_set);
    if !has_limits {
        return None;
    }
    Some(Note::advice(HIDDEN_LIMITS))
}
