//! Decides which recorded flows show a program at work. Pure.

use std::collections::{BTreeSet, HashSet};
use std::net::IpAddr;

use super::listeners::ServerState;
use super::name::Witness;
use super::pending_acks::may_owe_ack;
use super::processes::{SocketProcess, SocketProcesses};
use super::recording::{Flow, Recording};
use super::sockets::{Phase, SocketTable};
use super::start::Start;
use crate::fault::{Fault, HitCheck, Kind, Ports};

/// All that is known about a fault's traffic in one namespace.
pub(super) struct Traffic<'a> {
    pub(super) fault: &'a Fault,
    pub(super) start: &'a Start,
    pub(super) end: &'a SocketTable,
    pub(super) recording: &'a Recording,
    /// The multicast groups that programs in the target have joined.
    pub(super) groups: BTreeSet<IpAddr>,
    /// The processes of the [`inodes`](Self::inodes) at the end.
    pub(super) processes: SocketProcesses,
}

impl Traffic<'_> {
    /// The sockets whose processes matter.
    pub(super) fn inodes(&self) -> HashSet<u32> {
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

    /// The programs that have connected, sent, been sent data or closed.
    pub(super) fn witnesses(&self) -> BTreeSet<Witness> {
        let recording = self.recording;
        let new_flows = recording.new_flows.iter().filter(|flow| self.is_relevant_new_flow(**flow));
        let data = recording.data.iter().filter(|flow| self.is_new_data(**flow));
        let closes = recording.closes.iter().filter(|flow| self.is_relevant_close(**flow));
        let bare_acks = recording.bare_acks.iter().filter(|flow| self.has_carried_data(**flow));

        let mut witnesses = BTreeSet::new();
        for &flow in new_flows.chain(data).chain(closes).chain(bare_acks) {
            if !self.was_closed_before(flow) && !self.is_server_to_itself(flow) {
                witnesses.insert(self.witness(self.towards_peer(flow)));
            }
        }
        witnesses.extend(self.first_contacts().into_iter().map(|host| self.unnamed(host)));
        witnesses
    }

    /// The clients' connections that have stopped being open during the fault. `hush` ends none.
    pub(super) fn ended_clients(&self) -> Vec<Flow> {
        if self.fault.kind == Kind::Hush {
            return Vec::new();
        }
        let has_ended = |flow: &Flow| self.end.get(*flow).is_none_or(|socket| socket.phase != Phase::Open);
        self.start.clients.iter().copied().filter(has_ended).collect()
    }

    /// Whether the server holds both ends. A test or a scope's program that runs its own server is a client too.
    pub(super) fn is_server_to_itself(&self, flow: Flow) -> bool {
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
    pub(super) fn inode(&self, flow: Flow) -> Option<u32> {
        let sockets = [self.start.sockets.get(flow), self.end.get(flow)];
        sockets.into_iter().flatten().map(|socket| socket.inode).find(|inode| *inode != 0)
    }

    pub(super) fn process(&self, flow: Flow) -> Option<&SocketProcess> {
        let inode = self.inode(flow)?;
        self.processes.get(&inode).or_else(|| self.start.processes.get(&inode))
    }

    /// The program that sends the flow.
    pub(super) fn witness(&self, flow: Flow) -> Witness {
        match self.process(flow) {
            Some(process) => Witness::process(process.pid, &process.name),
            None => self.unnamed(flow.source.ip()),
        }
    }

    fn unnamed(&self, host: IpAddr) -> Witness {
        if self.is_local(host) { Witness::default() } else { Witness::at(host) }
    }

    fn is_local(&self, host: IpAddr) -> bool {
        host.is_loopback() || self.start.addresses.contains(&host)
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

    /// Whether either end had closed the connection. A half-closed one, whose program can still read, counts as open.
    pub(super) fn was_closed_before(&self, flow: Flow) -> bool {
        let phases = [flow, flow.reversed()].map(|end| self.start.sockets.get(end).map(|socket| socket.phase));
        let is_half_closed = phases.contains(&Some(Phase::SentFin));
        phases.contains(&Some(Phase::Closed)) || (phases.contains(&Some(Phase::ReceivedFin)) && !is_half_closed)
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
            && !self.is_local(flow.source.ip())
            && !self.is_from_peer(flow)
            && !self.groups.contains(&group)
    }

    /// A server repeats its SYN-ACK long after the client has given up.
    fn was_half_open(&self, flow: Flow) -> bool {
        self.start.sockets.get(flow).is_some_and(|sender| sender.inode == 0)
    }

    fn is_new_data(&self, flow: Flow) -> bool {
        if self.start.reset_at_once.contains(&flow) {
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
        let client = self.end.get(flow.reversed()).map(|socket| socket.phase);
        match self.state_of_sender(flow) {
            ServerState::Running => false,
            ServerState::Stopped => !self.recording.finished.contains(&flow),
            // The only evidence is a client that is left waiting.
            ServerState::Unseen => client == Some(Phase::Open),
        }
    }

    fn state_of_sender(&self, flow: Flow) -> ServerState {
        self.start.listeners.state_at(flow.source, self.fault, &self.processes)
    }

    /// Whether an end that playdead could see was gone before the fault. The other end may not have learned of that.
    fn had_no_socket(&self, flow: Flow) -> bool {
        let is_visible = |host: IpAddr| self.is_local(host) || self.start.linked_addresses.contains(&host);
        let is_missing = |end: Flow| is_visible(end.source.ip()) && self.start.sockets.get(end).is_none();
        self.start.records_connects && (is_missing(flow) || is_missing(flow.reversed()))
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
            Some(sender) => sender.is_unacknowledged,
            None => self.start.sockets.get(flow.reversed()).is_some_and(may_owe_ack),
        }
    }

    fn has_written(&self, flow: Flow) -> bool {
        let before = self.start.sockets.progress(flow).unwrap_or_default();
        self.end.progress(flow).is_some_and(|after| after.written > before.written)
    }

    /// Whether the flow's ACKs are for data that was sent during the fault.
    fn has_carried_data(&self, flow: Flow) -> bool {
        let before = self.start.sockets.progress(flow).unwrap_or_default();
        let after = self.end.progress(flow);
        after.is_some_and(|after| after.received > before.received) || self.has_written(flow.reversed())
    }

    /// The hosts that got no further than asking for a peer's MAC address. A kernel also asks on behalf of
    /// traffic that is no hit, so a host that may have such traffic does not count.
    fn first_contacts(&self) -> Vec<IpAddr> {
        if self.recording.neighbour_requests.is_empty() {
            return Vec::new();
        }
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
