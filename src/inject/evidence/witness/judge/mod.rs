//! Decides which recorded flows show a program at work. Without evidence, a flow has no witness.
//!
//! This is a function of plain values. Every condition has a named row in `tests`.

mod closes;
mod finished;
mod input;
mod listeners;
mod process;
mod sockets;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::net::IpAddr;

pub(super) use self::closes::{EndedClient, has_read_eof};
pub(super) use self::finished::BeforeHeal;
pub(in crate::inject) use self::input::{Activity, Recording};
pub(super) use self::input::{AtEnd, AtStart};
pub(super) use self::listeners::Listeners;
use self::listeners::ServerState;
pub(super) use self::process::{SocketProcess, SocketProcesses};
use self::sockets::Phase;
pub(super) use self::sockets::{Flow, SocketTable};
use super::name::Witness;
use crate::fault::{Connections, Fault, HitCheck, Kind, Ports};
use crate::id::Inode;

/// All that is known about a fault's traffic in one namespace.
pub(super) struct Observations<'a> {
    pub(super) fault: &'a Fault,
    pub(super) start: &'a AtStart,
    pub(super) recording: &'a Recording,
    pub(super) end: &'a AtEnd,
}

pub(super) struct Judgement {
    pub(super) witnesses: BTreeSet<Witness>,
    /// The programs that are witnesses only if they have noticed the end of a connection.
    pub(super) ended_clients: Vec<EndedClient>,
}

impl Observations<'_> {
    /// The sockets whose processes matter.
    pub(super) fn relevant_inodes(&self) -> HashSet<Inode> {
        let mut inodes = HashSet::new();
        for flow in self.recording.flows().chain(self.ended_clients()) {
            if !self.was_closed_before(flow) {
                inodes.extend(self.inode(flow));
                inodes.extend(self.inode(flow.reversed()));
            }
        }
        if !self.recording.is_empty() {
            inodes.extend(self.start.listeners.inodes());
        }
        inodes
    }

    pub(super) fn judge(&self) -> Judgement {
        let mut witnesses = BTreeSet::new();
        for flow in self.active_flows().filter(|flow| self.can_be_hit(*flow)) {
            witnesses.insert(self.witness(self.towards_peer(flow)));
        }
        witnesses.extend(self.first_contacts().into_iter().map(|host| self.unnamed(host)));

        let mut ended_clients = BTreeMap::new();
        for flow in self.ended_clients().into_iter().filter(|flow| self.can_be_hit(*flow)) {
            if let Some((process, socket)) = self.process(flow).zip(self.start.sockets.get(flow)) {
                let new_client = || EndedClient { process: process.clone(), connections: BTreeMap::new() };
                ended_clients.entry(process.pid).or_insert_with(new_client).connections.insert(socket.inode, *socket);
            } else if self.end.sockets.get(flow).is_some_and(|socket| !socket.has_unread_fin) {
                witnesses.insert(self.witness(flow));
            }
        }
        Judgement { witnesses, ended_clients: ended_clients.into_values().collect() }
    }

    /// The flows on which a program has connected, sent, been sent data or closed.
    fn active_flows(&self) -> impl Iterator<Item = Flow> {
        let recording = self.recording;
        let new_flows = recording.new_flows.iter().filter(|flow| self.is_relevant_new_flow(**flow));
        let data = recording.data.iter().filter(|flow| self.is_new_data(**flow));
        let closes = recording.closes.iter().filter(|flow| self.is_relevant_close(**flow));
        let bare_acks = recording.bare_acks.iter().filter(|flow| self.has_carried_data(**flow));
        new_flows.chain(data).chain(closes).chain(bare_acks).copied()
    }

    /// The clients' connections that have stopped being open during the fault. `hush` ends none.
    fn ended_clients(&self) -> Vec<Flow> {
        if self.fault.kind == Kind::Hush {
            return Vec::new();
        }
        self.start.clients.keys().copied().filter(|flow| self.end.sockets.phase(*flow) != Some(Phase::Open)).collect()
    }

    fn can_be_hit(&self, flow: Flow) -> bool {
        !self.was_closed_before(flow) && !self.is_server_to_itself(flow)
    }

    /// Whether either end had closed the connection. A half-closed one, whose program can still read, counts as open.
    fn was_closed_before(&self, flow: Flow) -> bool {
        let phases = [flow, flow.reversed()].map(|end| self.start.sockets.phase(end));
        let is_half_closed = phases.contains(&Some(Phase::SentFin));
        phases.contains(&Some(Phase::Closed)) || (phases.contains(&Some(Phase::ReceivedFin)) && !is_half_closed)
    }

    /// Whether the server holds both ends. A test or a scope's program that runs its own server is a client too.
    fn is_server_to_itself(&self, flow: Flow) -> bool {
        if self.fault.scope.is_some() {
            return false;
        }
        let Some((one, other)) = self.inode(flow).zip(self.inode(flow.reversed())) else { return false };
        let server = &self.start.server_sockets;
        if server.contains(&one) && server.contains(&other) {
            return true;
        }
        self.process(flow).is_some_and(|process| !process.is_caller && self.process(flow.reversed()) == Some(process))
    }

    /// The inode of the socket that sends the flow.
    fn inode(&self, flow: Flow) -> Option<Inode> {
        let socket = self.start.sockets.in_use(flow).or_else(|| self.end.sockets.in_use(flow))?;
        Some(socket.inode)
    }

    fn process(&self, flow: Flow) -> Option<&SocketProcess> {
        let inode = self.inode(flow)?;
        self.end.processes.get(&inode).or_else(|| self.start.processes.get(&inode))
    }

    /// The program that sends the flow.
    fn witness(&self, flow: Flow) -> Witness {
        match self.process(flow) {
            Some(process) => process.witness(),
            None => self.unnamed(flow.source.ip()),
        }
    }

    fn unnamed(&self, host: IpAddr) -> Witness {
        if self.start.is_local(host) { Witness::default() } else { Witness::at(host) }
    }

    /// The direction of the flow's connection that leads to the peer.
    fn towards_peer(&self, flow: Flow) -> Flow {
        // A multicast has no single receiver.
        if self.is_from_peer(flow) && !flow.destination.ip().is_multicast() { flow.reversed() } else { flow }
    }

    fn is_from_peer(&self, flow: Flow) -> bool {
        let Flow { source, destination } = flow;
        if !self.fault.is_between(destination, source) {
            return self.fault.peers.iter().any(|peer| peer.net.contains(&source.ip()));
        }
        // If both ends are peers, as on a dead host's loopback, the client is the one with the ephemeral port.
        self.fault.is_between(source, destination) && !Ports::EPHEMERAL.contains(source.port())
    }

    /// Under `hush`, the new flows are refusals and resets. They count unless the server is known to be running.
    fn is_relevant_new_flow(&self, flow: Flow) -> bool {
        if self.fault.kind == Kind::Hush && self.state_of_sender(flow) == ServerState::Running {
            return false;
        }
        !self.is_unwanted_multicast(flow) && !self.was_half_open(flow)
    }

    fn is_unwanted_multicast(&self, flow: Flow) -> bool {
        let group = flow.destination.ip();
        group.is_multicast()
            && !self.start.is_local(flow.source.ip())
            && !self.is_from_peer(flow)
            && !self.end.groups.contains(&group)
    }

    /// A server repeats its SYN-ACK long after the client has given up.
    fn was_half_open(&self, flow: Flow) -> bool {
        self.start.sockets.get(flow).is_some_and(|sender| !sender.is_held())
    }

    fn is_new_data(&self, flow: Flow) -> bool {
        let was_reset_at_once = self.start.live_senders.contains(&flow) && self.start.sockets.get(flow).is_none();
        if was_reset_at_once {
            return true;
        }
        !self.had_no_socket(flow) && (!self.may_repeat_old_data(flow) || self.has_written(flow))
    }

    /// A server closes idle connections by itself. That matters only if the client reads the close.
    fn is_relevant_close(&self, flow: Flow) -> bool {
        if self.fault.kind == Kind::Hush {
            return self.is_from_stopped_server(flow);
        }
        !self.is_from_peer(flow) && !self.had_no_socket(flow)
    }

    /// A live server also closes connections, and `hush` is not about those.
    fn is_from_stopped_server(&self, flow: Flow) -> bool {
        match self.state_of_sender(flow) {
            ServerState::Running => false,
            ServerState::Stopped => !self.recording.before_heal.is_finished(flow),
            // The only evidence is a client that is left waiting.
            ServerState::Unseen => self.end.sockets.phase(flow.reversed()) == Some(Phase::Open),
        }
    }

    fn state_of_sender(&self, flow: Flow) -> ServerState {
        self.start.listeners.state_at(flow.source, self.fault, &self.end.processes)
    }

    /// Whether an end that playdead could see was gone before the fault. The other end may not have learned of that.
    fn had_no_socket(&self, flow: Flow) -> bool {
        let is_visible = |host: IpAddr| self.start.is_local(host) || self.start.linked_addresses.contains(&host);
        let is_missing = |end: Flow| is_visible(end.source.ip()) && self.start.sockets.get(end).is_none();
        self.records_connects() && (is_missing(flow) || is_missing(flow.reversed()))
    }

    /// Whether every new connection leaves a trace of its SYN, with the addresses that its socket has.
    fn records_connects(&self) -> bool {
        let Fault { kind, direction, connections, .. } = self.fault;
        let is_blocking = matches!(kind, Kind::DeadHost | Kind::DeadProcess(_) | Kind::Unreachable(_));
        let blocks_connects = is_blocking && direction.to() && *connections != Connections::Open;
        blocks_connects && self.start.activity == Activity::Steady && !self.start.is_behind_nat
    }

    /// A sender repeats data until it receives the ACK, which the fault may have dropped.
    fn may_repeat_old_data(&self, flow: Flow) -> bool {
        let sender = self.start.sockets.get(flow);
        if sender.is_some_and(|sender| sender.is_retransmitting) {
            return true;
        }
        let passes_acks = matches!(self.fault.kind, Kind::HungProcess(_));
        if self.fault.hit_check != HitCheck::Reported || passes_acks {
            return false;
        }
        match sender {
            Some(sender) => sender.unsent > 0,
            None => !self.start.sockets.time_until_ack_from(flow.reversed()).is_zero(),
        }
    }

    fn has_written(&self, flow: Flow) -> bool {
        let before = self.start.sockets.writable(flow).map_or(0, |socket| socket.written);
        self.end.sockets.writable(flow).is_some_and(|socket| socket.written > before)
    }

    /// Whether the flow's ACKs are for data that was sent during the fault.
    fn has_carried_data(&self, flow: Flow) -> bool {
        let before = self.start.sockets.writable(flow).map_or(0, |socket| socket.received);
        let has_received = self.end.sockets.writable(flow).is_some_and(|socket| socket.received > before);
        has_received || self.has_written(flow.reversed())
    }

    /// The hosts that got no further than asking for a peer's MAC address. A kernel also asks on behalf of
    /// traffic that is no hit, so a host that may have such traffic does not count.
    fn first_contacts(&self) -> Vec<IpAddr> {
        let mut known = self.start.sockets.restless_hosts();
        known.extend(self.recording.flows().map(|flow| flow.source.ip()));
        known.extend(&self.recording.health_checks);
        let is_first = |host: &IpAddr| !host.is_unspecified() && !known.contains(host);
        self.recording.neighbour_requests.iter().copied().filter(is_first).collect()
    }
}

/// The witnesses that need no socket as evidence.
pub(super) fn without_sockets(recording: &Recording) -> BTreeSet<Witness> {
    recording.new_flows.iter().map(|flow| Witness::at(flow.source.ip())).collect()
}
