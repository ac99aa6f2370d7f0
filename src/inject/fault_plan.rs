//! A planned fault together with what its commit needs: the open namespace, companions and running helpers.

use std::collections::HashSet;
use std::sync::Arc;

use anyhow::{Context, Result};
use jiff::{SignedDuration, Timestamp};

use super::netns::target::NetnsTarget;
use super::plan::Draft;
use super::scope::{MovedServers, Program, preload_open_sockets};
use super::slow::RunningLine;
use crate::fault::{Fault, Kind, Name, NetnsFacts, Note, ResolvedPeer, in_place};
use crate::id::{Inode, ProcessId};
use crate::linux::netlink::nft::Nft;
use crate::nft::{Ruleset, compile};

/// The ruleset for one namespace, and what it was compiled from.
pub(crate) struct FaultPlan {
    pub(crate) place: NetnsTarget,
    pub(crate) fault: Fault,
    pub(crate) facts: NetnsFacts,
    pub(crate) rules: Ruleset,
    /// The peers' local processes.
    pub(super) peer_pids: Vec<ProcessId>,
    /// Their sockets.
    pub(super) peer_sockets: HashSet<Inode>,
    /// The failed servers' other addresses, which the rules do not match.
    pub(super) missed: Vec<ResolvedPeer>,
    /// The addresses that each host name among the peers had.
    pub(super) host_names: Vec<Vec<ResolvedPeer>>,
    /// Whether the target is playdead's own namespace, and its routable addresses carry the traffic with a peer.
    pub(super) needs_addresses: bool,
    pub(crate) notes: Vec<Note>,
    /// The same fault in the namespaces that NAT this one's traffic.
    pub(super) companions: FaultPlans,
    /// The program of a scoped fault. The plans for all targets share it.
    pub(super) program: Option<Arc<Program>>,
    /// Keeps the peers' processes in the cgroups that the rules match.
    pub(super) moved_servers: Option<Arc<MovedServers>>,
    /// The queue of a slow fault. `None` in a dry run.
    pub(super) line: Option<RunningLine>,
    /// See [`FaultRequest::replace_by_name`](crate::fault::FaultRequest::replace_by_name).
    pub(super) replace_by_name: bool,
    pub(super) naming: Naming,
    /// See [`FaultRequest::separate`](crate::fault::FaultRequest::separate).
    pub(super) separate: bool,
}

impl FaultPlan {
    /// A plan without companions or helpers.
    pub(super) fn new(place: NetnsTarget, Draft { fault, facts, rules, processes, missed, notes }: Draft) -> Self {
        Self {
            place,
            fault,
            facts,
            rules,
            peer_pids: processes.pids,
            peer_sockets: processes.sockets,
            missed,
            host_names: Vec::new(),
            needs_addresses: false,
            notes,
            companions: Vec::new(),
            program: None,
            moved_servers: None,
            line: None,
            replace_by_name: false,
            naming: Naming::Fixed,
            separate: false,
        }
    }

    /// False for an empty share of a partition.
    pub(crate) fn has_rules(&self) -> bool {
        !self.rules.tables.is_empty()
    }

    /// This plan and its companions.
    pub(super) fn with_companions(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.companions.iter().map(|(plan, _)| plan))
    }

    /// The scope's program and the moved servers.
    pub(super) fn programs(&self) -> impl Iterator<Item = &Program> {
        let servers = self.moved_servers.iter().flat_map(|moved| &moved.programs);
        servers.chain(self.program.as_deref())
    }

    /// Starts the delay line of a slow fault, and compiles the rules again for its device.
    pub(super) fn start_line(&mut self) -> Result<()> {
        let Kind::Slow(shape) = self.fault.kind else { return Ok(()) };
        let line = RunningLine::start(&self.place.ns, &mut self.facts.delay_line, shape);
        self.line = Some(line.with_context(|| format!("cannot use slow {}", in_place(&self.place.label)))?);
        self.recompile();
        Ok(())
    }

    /// Gives the rules of a scoped fault the cgroups and tags of its program.
    pub(super) fn limit_to(&mut self, program: &Arc<Program>) {
        self.facts.program = program.sockets_in_rules();
        self.notes.splice(0..0, program.notes.iter().cloned());
        self.program = Some(Arc::clone(program));
        self.recompile();
    }

    /// Call this after a change of the fault or the facts.
    pub(super) fn recompile(&mut self) {
        if self.has_rules() {
            self.rules = compile(&self.fault, &self.facts);
        }
    }

    /// See [`preload_open_sockets`]. Does nothing without a scope.
    pub(super) fn preload_open_sockets(&mut self) -> Result<()> {
        let Some(program) = &self.program else { return Ok(()) };
        preload_open_sockets(&self.place.ns, program, &self.fault, &mut self.rules)
            .with_context(|| in_place(&self.place.label))
    }

    pub(super) fn rename(&mut self, name: Name) {
        for table in &mut self.rules.tables {
            table.name = name.table();
        }
        self.fault.name = name;
    }
}

/// Each plan with the socket that commits it. Only the socket that created a held fault can replace it.
pub(crate) type FaultPlans = Vec<(FaultPlan, Arc<Nft>)>;

/// Who chooses the name of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Naming {
    /// The user has named the fault, or wants to replace the fault that has its name.
    Fixed,
    /// The commit may add a suffix.
    Derived,
    /// The same, but only until the name is reported to a controller.
    DerivedUntilReady,
    /// A controller knows the derived name, and starts again if it is taken.
    Agreed,
}

impl Naming {
    pub(super) fn of(name: Option<&Name>, replaces: bool) -> Self {
        if name.is_some() || replaces { Self::Fixed } else { Self::Derived }
    }
}

pub(crate) fn now() -> String {
    stamp(Timestamp::now())
}

/// A timestamp with random sub-millisecond digits, which identifies one injection.
pub(super) fn stamp(at: Timestamp) -> String {
    let chance = SignedDuration::from_nanos(fastrand::i64(0..1_000_000));
    let whole = Timestamp::from_millisecond(at.as_millisecond()).unwrap_or(at);
    format!("{:.9}", whole.checked_add(chance).unwrap_or(at))
}
