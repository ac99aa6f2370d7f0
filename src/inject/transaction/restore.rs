//! Rebuilds a replaced fault from what the kernel knew about it.

use anyhow::Result;

use crate::fault::{Fault, NetnsFacts, SocketOwner};
use crate::inject::netns::processes;
use crate::inject::plan::facts_of_listed;
use crate::inject::read::active::ActiveFault;
use crate::inject::scope::{MovedServers, Program, record_open_sockets};
use crate::linux::netlink::nft::Nft;
use crate::linux::netns::NetNs;
use crate::linux::snapshot::Snapshot;
use crate::nft::{Ruleset, compile};

/// A replaced fault that a rollback commits again.
pub(in crate::inject) struct Restored {
    fault: Fault,
    pub(in crate::inject) rules: Ruleset,
    program: Option<Program>,
    /// Locks their cgroups until the rules are committed.
    _moved_servers: Option<MovedServers>,
}

impl Restored {
    /// Call this after committing the rules.
    pub(super) fn record_open_sockets(&self, ns: &NetNs, nft: &Nft) -> Result<()> {
        self.program.as_ref().map_or(Ok(()), |program| record_open_sockets(ns, nft, program, &self.fault, &self.rules))
    }
}

/// Compiles a replaced fault again for a rollback. `facts` may be those of any fault in the namespace. Returns `None`
/// if the fault was not active, if its scope's program has ended, or if it is a slow fault, whose delay line cannot be
/// restored.
pub(in crate::inject) fn restored(ns: &NetNs, old: &ActiveFault, facts: &NetnsFacts) -> Result<Option<Restored>> {
    let Some(fault) = old.fault().filter(|fault| old.is_active() && !fault.kind.needs_holder()) else {
        return Ok(None);
    };
    let program = fault.scope.as_ref().and_then(|scope| Program::prepare(&scope.program).ok());
    if program.as_ref().map(|program| &program.scope) != fault.scope.as_ref() {
        return Ok(None);
    }

    let snapshot = Snapshot::of(ns);
    let mut facts = facts_of_listed(&snapshot, &fault, facts)?;
    facts.processes = None;
    let mut moved_servers = None;
    if old.is_about_processes() && !old.is_share() {
        let processes = processes::find(&snapshot, &fault.peers, &facts.here)?;
        if old.moved.is_some() {
            moved_servers = MovedServers::move_to_own_cgroups(&processes.pids, false).ok();
            if let Some(servers) = &mut moved_servers {
                servers.tag_sockets();
            }
        }
        facts.processes = match &moved_servers {
            Some(moved) => Some(SocketOwner::Moved {
                program: moved.sockets_in_rules(),
                connects_out: !old.cgroups.0.is_empty(),
                wildcards: processes.wildcards,
            }),
            None => processes::restored_owner(processes, &old.endpoints),
        };
    }
    facts.has_companion = old.has_companion;
    facts.program = program.as_ref().map_or_default(Program::sockets_in_rules);
    Ok(Some(Restored { rules: compile(&fault, &facts), fault, program, _moved_servers: moved_servers }))
}
