//! What must be known about the start of a fault to recognize leftovers from before it.

use std::collections::HashSet;
use std::net::IpAddr;

use anyhow::Result;

use super::listeners::Listeners;
use super::processes::{SocketProcesses, find_processes};
use super::recording::Flow;
use super::sockets::{Phase, SocketTable};
use crate::fault::{Connections, Fault, HitCheck, Kind, Proto};
use crate::inject::evidence::surroundings::Surroundings;
use crate::inject::fault_plan::FaultPlan;

/// Whether a fault is active for the whole time.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::inject) enum Activity {
    Steady,
    Flapping,
}

#[derive(Debug, Default)]
pub(super) struct Start {
    pub(super) sockets: SocketTable,
    /// The open connections of programs to the peers, from the program's end.
    pub(super) clients: Vec<Flow>,
    /// The flows whose sockets were live before the commit, and are already gone.
    pub(super) reset_at_once: HashSet<Flow>,
    /// The target's addresses.
    pub(super) addresses: HashSet<IpAddr>,
    /// The addresses of the linked peers.
    pub(super) linked_addresses: HashSet<IpAddr>,
    /// Whether every new connection leaves a trace of its SYN, with the addresses that its socket has.
    pub(super) records_connects: bool,
    /// The inodes of the sockets of the peers' local processes, unless one of them has started playdead.
    pub(super) server_sockets: HashSet<u32>,
    /// Only for `hush`.
    pub(super) listeners: Listeners,
    /// The processes of the listeners, and of the clients if hits are required. Only for these does it mean anything
    /// that a socket can no longer be found.
    pub(super) processes: SocketProcesses,
}

impl Start {
    pub(super) fn read(plan: &FaultPlan, surroundings: &Surroundings, activity: Activity) -> Result<Self> {
        let fault = &plan.fault;
        let target = &surroundings.target;
        let sockets = SocketTable::read_with_clients(fault, surroundings)?;
        let live_senders = plan.live_senders.iter().map(|ends| Flow::of_socket(*ends));

        let mut start = Self {
            clients: clients(plan, &sockets),
            reset_at_once: live_senders.filter(|flow| sockets.get(*flow).is_none()).collect(),
            addresses: target.ips()?.into_iter().collect(),
            records_connects: activity == Activity::Steady && blocks_connects(fault) && !plan.facts.translates,
            sockets,
            ..Self::default()
        };
        for peer in surroundings.linked_peers()? {
            // The peer's namespace may be disappearing.
            start.linked_addresses.extend(peer.ips().unwrap_or_default());
        }

        let callers = if plan.peer_pids.is_empty() { &[] } else { target.processes().own_ancestors() };
        if !plan.peer_pids.iter().any(|pid| callers.contains(pid)) {
            start.server_sockets.clone_from(&plan.peer_sockets);
        }
        if fault.kind == Kind::Hush {
            start.listeners = Listeners::read(fault, target, &start.clients)?;
        }

        let mut inodes: HashSet<_> = start.listeners.inodes().into_iter().collect();
        if fault.hit_check == HitCheck::Required {
            inodes.extend(start.clients.iter().filter_map(|flow| start.sockets.get(*flow)).map(|socket| socket.inode));
        }
        start.processes = find_processes(target.processes(), inodes, &plan.peer_pids);
        start.listeners.keep_visible(&start.processes);
        Ok(start)
    }
}

fn blocks_connects(fault: &Fault) -> bool {
    let is_blocking = matches!(fault.kind, Kind::DeadHost | Kind::DeadProcess(_) | Kind::Unreachable(_));
    is_blocking && fault.direction.to() && fault.connections != Connections::Open
}

fn clients(plan: &FaultPlan, table: &SocketTable) -> Vec<Flow> {
    let fault = &plan.fault;
    let mut clients = Vec::new();
    if fault.proto == Proto::Udp || fault.connections == Connections::New {
        return clients;
    }
    for (flow, socket) in &table.sockets {
        let is_held = socket.phase == Phase::Open && socket.inode != 0;
        if is_held && fault.is_between(flow.destination, flow.source) && !fault.is_health_check(flow.source) {
            clients.push(*flow);
        }
    }

    if !clients.is_empty()
        && let Some(program) = &plan.program
    {
        let inodes = program.socket_inodes();
        clients.retain(|flow| table.get(*flow).is_some_and(|socket| inodes.contains(&socket.inode)));
    }
    clients
}
