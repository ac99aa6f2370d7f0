//! The cgroups that together contain a scope's processes.

use std::collections::BTreeMap;
use std::sync::{OnceLock, Weak};

use anyhow::{Context, Result};

use super::identity::cgroup_name;
use super::sweep::sweep_with_socket;
use crate::error::Missing;
use crate::fault::{ControlGroup, ResolvedScope};
use crate::id::ProcessId;
use crate::linux::netlink::nft::Nft;
use crate::linux::process::Stat;
use crate::linux::process::caller::check_may_change;
use crate::linux::process::cgroup::scope::{LockedCgroup, is_container_parent};
use crate::linux::process::cgroup::{self, Cgroup};

/// Before Linux 6.11, a rule counts levels from the real root, which a cgroup namespace hides. Rules in a container
/// therefore also try this many deeper levels.
const MAX_HIDDEN_LEVELS: u32 = 7;

/// Dropping it puts the processes back, unless another fault still needs the cgroups.
pub(super) struct ScopeCgroups {
    root: Cgroup,
    /// The name that all of them have. `None` for a cgroup that playdead must not change.
    name: Option<String>,
    /// Each with its lock, once it has been created. The parent of a drill's containers has none.
    cgroups: BTreeMap<Cgroup, Option<LockedCgroup>>,
    /// The socket of the fault, for [`sweep_with_socket`]. Weak, because its tables exist until it closes.
    pub(super) socket: OnceLock<Weak<Nft>>,
}

impl ScopeCgroups {
    pub(super) fn existing(root: Cgroup, cgroup: Cgroup) -> Self {
        Self { root, name: None, cgroups: [(cgroup, None)].into(), socket: OnceLock::new() }
    }

    /// Plans a cgroup beneath that of the process.
    pub(super) fn beneath(root: Cgroup, pid: ProcessId, scope: &ResolvedScope) -> Result<Self> {
        let mut planned = Self { root, name: cgroup_name(scope), cgroups: BTreeMap::new(), socket: OnceLock::new() };
        planned.cgroups.insert(planned.cgroup_for(pid)?, None);
        Ok(planned)
    }

    /// Creates the planned cgroup, and shares those that other faults have created for the program.
    pub(super) fn create(&mut self) -> Result<()> {
        let mut wanted = self.root.descendants();
        let container_parent = wanted.iter().find(|cgroup| self.is_container_parent(cgroup)).cloned();
        wanted.retain(|cgroup| Some(cgroup.name()) == self.name.as_deref());
        wanted.extend(self.cgroups.keys().cloned());
        for cgroup in &wanted {
            self.lock(cgroup)?;
        }

        if let Some(parent) = container_parent {
            self.cgroups.insert(parent, None);
        }
        Ok(())
    }

    fn is_container_parent(&self, cgroup: &Cgroup) -> bool {
        self.name.as_ref().is_some_and(|name| is_container_parent(cgroup, name))
    }

    pub(super) fn has_container_parent(&self) -> bool {
        self.cgroups.keys().any(|cgroup| self.is_container_parent(cgroup))
    }

    /// Moves a process into one of the cgroups, unless it is in one or has exited.
    pub(super) fn add(&mut self, pid: ProcessId) -> Result<()> {
        let cgroup = check_may_change(pid).map_err(Into::into).and_then(|()| self.cgroup_for(pid));
        if Stat::of(pid).is_none() { Ok(()) } else { self.lock(&cgroup?)?.add(pid) }
    }

    /// The cgroup that contains the process, or else the one to create for it.
    fn cgroup_for(&self, pid: ProcessId) -> Result<Cgroup> {
        let name = self.name.as_deref().context("a unit's processes cannot be moved")?;
        let current = cgroup::path_of(pid).and_then(|path| self.root.descendant(&path));
        let current =
            current.ok_or_else(|| Missing::new(format!("the cgroup of process {pid} is not mounted here")))?;
        Ok(current.ancestors().find(|ancestor| ancestor.name() == name).unwrap_or_else(|| current.child(name)))
    }

    fn lock(&mut self, cgroup: &Cgroup) -> Result<&LockedCgroup> {
        let lock = self.cgroups.entry(cgroup.clone()).or_default();
        let locked = lock.take().map_or_else(|| LockedCgroup::create(cgroup), Ok)?;
        Ok(lock.insert(locked))
    }

    /// The visible processes right now.
    pub(super) fn processes(&self) -> Result<Vec<ProcessId>> {
        let mut processes = Vec::new();
        for cgroup in self.cgroups.keys() {
            processes.extend(cgroup.members()?);
        }
        processes.retain(|pid| *pid != ProcessId::NONE);
        Ok(processes)
    }

    /// In a dry run, a cgroup that does not exist has the ID 0.
    pub(super) fn in_rules(&self) -> Vec<ControlGroup> {
        let hidden_levels = if cgroup::is_namespaced() { MAX_HIDDEN_LEVELS } else { 0 };
        let at_each_level = |cgroup: &Cgroup| {
            let id = cgroup.id().unwrap_or_default();
            let level = cgroup.level();
            let path = cgroup.nft_path();
            (level..=level + hidden_levels).map(move |level| ControlGroup { id, level, path: path.clone() })
        };
        self.cgroups.keys().flat_map(at_each_level).collect()
    }
}

impl Drop for ScopeCgroups {
    fn drop(&mut self) {
        let had_locks = self.cgroups.values().any(Option::is_some);
        self.cgroups.clear();
        if had_locks {
            sweep_with_socket(self.socket.get().and_then(Weak::upgrade).as_deref());
        }
    }
}
