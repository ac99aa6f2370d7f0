//! Decides which recorded flows show a program at work. Without evidence, a flow has no witness.
//!
//! This is a function of plain values. Every condition has a named row in `tests`.
//!
//! A hit is a program that waited for the peer, or got an error from it:
//!
//! - It tried to connect or to send data, or the peer tried to send it data. The ARP request of a first connect counts.
//! - It shut down its sending side and waited for the answer, until the heal or for about half a second.
//! - Its connection timed out because its keepalives got no answer.
//! - It noticed that the fault had ended its connection (see `closes`).
//! - Its transfer did not continue after the receiver had caught up (see `transfers`).
//! - It listens where the failed process tried to connect, in the target or in playdead's own namespace.
//!
//! These are not hits:
//!
//! - either end's own close, and retransmissions on a connection that was closed or stuck before the fault
//! - delayed ACKs, other keepalives, ARP, NDP, IGMP, MLD, ICMP errors and unrelated broadcasts
//! - playdead's health checks and verifying probes, which are recognized by their source ports or ping sequence number
//! - under `hush`, the packets of a running server (see `listeners`) and the FIN of a completed request (see
//!   `finished`)
//!
//! The judge sees only this machine's sockets, so it misses a client on another machine that merely reads a close,
//! half-closes or has a keepalive timeout. It also misses what the rules do not record: flows beyond 1,024 in one set,
//! and those on a bridge that was added later to a namespace that forwarded nothing. Any case that wrongly counts as a
//! hit belongs under "False hits" in `docs/verdicts.md`.

mod closes;
mod finished;
mod flow;
mod input;
mod listeners;
mod nat;
mod process;
mod sockets;
#[cfg(test)]
mod tests;
mod transfers;
mod without_history;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

pub(super) use self::closes::{EndedClient, has_read_eof};
use self::closes::{has_noticed_before_close, has_reacted_to_reset};
pub(super) use self::finished::BeforeHeal;
pub(super) use self::flow::Flow;
pub(in crate::inject) use self::input::{Activity, Recording};
pub(super) use self::input::{AtEnd, AtStart, Receivers, Sampled};
use self::listeners::ServerState;
pub(super) use self::listeners::{ListenerHistory, Listeners};
pub(super) use self::process::{SocketProcess, SocketProcesses};
use self::sockets::Phase;
pub(super) use self::sockets::SocketTable;
pub(super) use self::transfers::has_run_dry;
use super::name::Witness;
use crate::fault::{Connections, Fault, HitCheck, Kind, Ports};
use crate::id::Inode;
use crate::linux::netlink::sockets::Socket;

/// All that is known about a fault's traffic in one namespace.
pub(super) struct Observations<'a> {
    pub(super) fault: &'a Fault,
    pub(super) start: &'a AtStart,
    pub(super) recording: &'a Recording,
    pub(super) end: &'a AtEnd,
}

pub(super) struct Judgement {
    pub(super) witnesses: BTreeSet<Witness>,
    /// Whether `hush` has witnesses only because it has dropped the closes of their connections.
    pub(super) only_dropped_close: bool,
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
        for flow in self.stopped_transfers() {
            inodes.extend(self.inode(flow));
            inodes.extend(self.inode(flow.reversed()));
        }
        inodes.extend(self.recording.outgoing.iter().filter_map(|flow| self.receiver(*flow)));
        inodes
    }

    /// The cookies of the clients' sockets that no longer seem to exist. The kernel may not have reported their last
    /// states yet.
    pub(super) fn vanished_cookies(&self) -> Vec<u64> {
        let unlisted = self.ended_clients().into_iter().filter(|flow| self.end.sockets.get(*flow).is_none());
        let sockets = unlisted.filter_map(|flow| self.start.sockets.get(flow));
        sockets.filter(|socket| !self.end.processes.contains_key(&socket.inode)).map(|socket| socket.cookie).collect()
    }

    pub(super) fn judge(&self) -> Judgement {
        let mut witnesses = BTreeSet::new();
        for flow in self.active_flows().into_iter().filter(|flow| self.can_be_hit(*flow)) {
            witnesses.insert(self.witness(self.towards_peer(flow)));
        }
        // A sender may close its socket long before its data is delivered.
        for flow in self.stopped_transfers().into_iter().filter(|flow| !self.is_server_to_itself(*flow)) {
            witnesses.insert(self.witness(self.towards_peer(flow)));
        }
        for flow in &self.recording.outgoing {
            if let Some(inode) = self.receiver(*flow) {
                let process = self.end.processes.get(&inode);
                witnesses.insert(process.map_or_else(|| self.unnamed(flow.destination.ip()), SocketProcess::witness));
            }
        }
        witnesses.extend(self.first_contacts().into_iter().map(|host| self.unnamed(host)));

        let mut ended_clients = BTreeMap::new();
        for flow in self.ended_clients().into_iter().filter(|flow| self.can_be_hit(*flow)) {
            let Some(socket) = self.start.sockets.get(flow) else { continue };
            if self.end.sampled.read_error.contains(&flow) {
                witnesses.insert(self.witness(flow));
            } else if let Some(last) = self.after_close(socket) {
                let has_reacted = self.time_to_reset(flow).is_some_and(|time| has_reacted_to_reset(socket, last, time));
                if has_reacted || has_noticed_before_close(self.fault, socket, last) {
                    witnesses.insert(self.witness(flow));
                }
            } else if let Some(process) = self.end.processes.get(&socket.inode) {
                let new_client = || EndedClient { process: process.clone(), connections: BTreeMap::new() };
                ended_clients.entry(process.pid).or_insert_with(new_client).connections.insert(socket.inode, *socket);
            } else if self.end.sockets.get(flow).is_some_and(has_read_eof) {
                witnesses.insert(self.witness(flow));
            }
        }

        let has_new_flow = self.relevant_new_flows().any(|flow| self.can_be_hit(flow));
        let only_dropped_close = self.fault.kind == Kind::Hush && !witnesses.is_empty() && !has_new_flow;
        Judgement { witnesses, only_dropped_close, ended_clients: ended_clients.into_values().collect() }
    }

    /// The flows on which a program has connected, sent, been sent data or waited for a close.
    fn active_flows(&self) -> Vec<Flow> {
        let recording = self.recording;
        let mut flows: Vec<_> = self.relevant_new_flows().collect();
        flows.extend(recording.data.keys().filter(|flow| self.is_new_data(**flow)));
        flows.extend(recording.bare_acks.iter().filter(|flow| self.has_carried_data(**flow)));
        for (flow, time) in &recording.closes {
            if self.is_awaited_close(*flow, *time) {
                flows.push(*flow);
            }
        }
        flows
    }

    fn relevant_new_flows(&self) -> impl Iterator<Item = Flow> {
        let relevant = self.recording.new_flows.iter().filter(|(flow, time)| self.is_relevant_new_flow(**flow, **time));
        relevant.map(|(flow, _)| *flow)
    }

    /// The clients' connections that have ended during the fault. `hush` ends none.
    fn ended_clients(&self) -> Vec<Flow> {
        if self.fault.kind == Kind::Hush {
            return Vec::new();
        }
        let mut ended = Vec::new();
        for &flow in self.start.clients.keys() {
            let can_read = matches!(self.end.sockets.phase(flow), Some(Phase::Open | Phase::SentFin));
            let ended_by_itself = self.start.ended_before_listing.contains(&flow) && self.time_to_reset(flow).is_none();
            if !can_read && !ended_by_itself {
                ended.push(flow);
            }
        }
        ended
    }

    /// From the start of the fault until its rules answered a client's data with a reset, if they have.
    fn time_to_reset(&self, client: Flow) -> Option<Duration> {
        if !matches!(self.fault.kind, Kind::DeadProcess(_) | Kind::Rebooted) || !self.fault.direction.to() {
            return None;
        }
        let (_, time) = self.recording.data.iter().find(|(flow, _)| self.at_sender(**flow) == client)?;
        Some(time.saturating_duration_since(self.start.commit_began?))
    }

    /// The flows of the receivers that have waited in vain for the rest of a transfer. `hush` stops none.
    fn stopped_transfers(&self) -> Vec<Flow> {
        if self.fault.kind == Kind::Hush {
            return Vec::new();
        }
        let mut stopped: Vec<_> = self.end.sampled.run_dry.iter().copied().collect();
        for receiver in self.start.unfinished_receivers() {
            if self.after_close(&receiver).is_some_and(|last| has_run_dry(&receiver, last)) {
                stopped.push(Flow::sent_by(&receiver));
            }
        }
        stopped
    }

    /// The last known state of a client's socket. `None` unless its program has closed it.
    fn after_close(&self, at_start: &Socket) -> Option<&Socket> {
        let orphan = self.end.sockets.get(Flow::sent_by(at_start)).filter(|socket| !socket.is_held());
        self.end.destroyed.get(&at_start.cookie).or(orphan)
    }

    /// The socket of another program that would have received a flow of the failed process. A peer is not its own witness.
    fn receiver(&self, flow: Flow) -> Option<Inode> {
        let inode =
            self.end.receivers.get(&flow.destination).or_else(|| self.start.receivers.get(&flow.destination))?;
        if self.start.server_sockets.contains(inode) { None } else { Some(*inode) }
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
        if self.is_sent_by_server(flow) && self.is_sent_by_server(flow.reversed()) {
            return true;
        }
        self.process(flow).is_some_and(|process| !process.is_caller && self.process(flow.reversed()) == Some(process))
    }

    fn at_sender(&self, flow: Flow) -> Flow {
        self.start.sockets.nated.at_sender(flow)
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
        match (self.fault.is_between(source, destination), self.fault.is_between(destination, source)) {
            (true, false) => true,
            (false, true) => false,
            // As on a dead host's loopback. The client has the ephemeral port.
            (true, true) => !Ports::EPHEMERAL.contains(source.port()),
            (false, false) => self.is_from_peer_at_other_address(flow),
        }
    }

    /// For the outgoing connections of a process, the traffic of a host's devices, and the backend of a published port.
    fn is_from_peer_at_other_address(&self, flow: Flow) -> bool {
        if self.is_sent_by_server(flow) || self.is_sent_by_server(flow.reversed()) {
            return self.is_sent_by_server(flow);
        }
        let is_from_client = Ports::EPHEMERAL.contains(flow.source.port());
        let is_to_client = Ports::EPHEMERAL.contains(flow.destination.port());
        if self.start.is_behind_nat && is_from_client != is_to_client {
            return is_to_client;
        }
        self.fault.peers.iter().any(|peer| peer.net.contains(&flow.source.ip()))
    }

    fn is_sent_by_server(&self, flow: Flow) -> bool {
        self.inode(flow).is_some_and(|inode| self.start.server_sockets.contains(&inode))
    }

    /// Under `hush`, the new flows are refusals and resets. They count unless the server is known to have been running.
    fn is_relevant_new_flow(&self, flow: Flow, time: Instant) -> bool {
        if self.fault.kind == Kind::Hush {
            let state = self.recording.listeners.state_at(flow.source, time, self.fault);
            if matches!(state, ServerState::Running | ServerState::StoppedLater) {
                return false;
            }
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
        if self.was_reset_at_once(flow) {
            return true;
        }
        if self.had_no_socket(flow) {
            return false;
        }
        if self.has_written(flow) {
            return true;
        }
        // With data both ways, a request or its reply was lost, even if the other one is a repetition.
        let is_exchange = self.recording.data.contains_key(&flow.reversed()) && !self.was_stuck(flow.reversed());
        !self.was_stuck(flow) && (is_exchange || !self.may_have_lost_ack(flow))
    }

    /// Whether the fault has ended a working sender before the first listing. It may be younger than the previous listing.
    fn was_reset_at_once(&self, flow: Flow) -> bool {
        let Some(stale_senders) = &self.start.stale_senders else { return false };
        let sent = self.at_sender(flow);
        self.was_missing(sent) && !stale_senders.contains(&sent)
    }

    /// Whether the start had no socket that sends the flow, although playdead could have seen one.
    fn was_missing(&self, flow: Flow) -> bool {
        let host = flow.source.ip();
        let is_visible = self.start.is_local(host) || self.start.linked_addresses.contains(&host);
        is_visible && self.start.sockets.get(flow).is_none()
    }

    /// Either end may close an idle connection, with or without the fault. That matters only if the client has shut down its
    /// sending side and keeps the socket to await the answer.
    fn is_awaited_close(&self, flow: Flow, time: Instant) -> bool {
        if self.fault.kind == Kind::Hush {
            return self.is_from_stopped_server(flow, time);
        }
        let is_repeated = self.start.sockets.phase(flow) == Some(Phase::SentFin);
        let client = self.towards_peer(flow);
        !is_repeated
            && (self.end.sampled.half_closed.contains(&self.at_sender(client))
                || self.end.sockets.phase(client) == Some(Phase::SentFin))
    }

    /// A live server also closes connections, and `hush` is not about those.
    fn is_from_stopped_server(&self, flow: Flow, time: Instant) -> bool {
        let has_waited = self.recording.before_heal.has_client_waited(flow);
        let is_waiting = self.end.sockets.phase(flow.reversed()) == Some(Phase::Open);
        match self.recording.listeners.state_at(flow.source, time, self.fault) {
            ServerState::Running => false,
            ServerState::StoppedLater => has_waited.unwrap_or(is_waiting),
            ServerState::Stopped => has_waited.unwrap_or(true),
            ServerState::Unseen => is_waiting,
        }
    }

    /// Whether an end that playdead could see was gone before the fault. The other end may not have learned of that.
    fn had_no_socket(&self, flow: Flow) -> bool {
        if !self.records_connects() {
            return false;
        }
        self.was_missing(self.at_sender(flow)) || self.was_missing(self.at_sender(flow.reversed()))
    }

    /// Whether every new connection leaves a trace of its SYN or SYN-ACK.
    fn records_connects(&self) -> bool {
        let is_blocking = matches!(self.fault.kind, Kind::DeadHost | Kind::DeadProcess(_) | Kind::Unreachable(_));
        is_blocking && self.fault.connections != Connections::Open && self.start.activity == Activity::Steady
    }

    /// Whether an ACK for the flow was already overdue at the commit.
    fn was_stuck(&self, flow: Flow) -> bool {
        let written_before = self.start.written_before_wait.get(&self.at_sender(flow)).copied().unwrap_or(0);
        self.start
            .sockets
            .get(flow)
            .is_some_and(|sender| sender.is_retransmitting || sender.acknowledged < written_before)
    }

    /// A sender repeats old data until it receives the ACK, which the fault may have dropped.
    fn may_have_lost_ack(&self, flow: Flow) -> bool {
        let passes_acks = matches!(self.fault.kind, Kind::HungProcess(_));
        if self.fault.hit_check != HitCheck::Reported || passes_acks {
            return false;
        }
        match self.start.sockets.get(flow) {
            Some(sender) => sender.unsent > 0,
            None => !self.start.sockets.time_until_ack_from(flow.reversed(), self.start.listing_delay).is_zero(),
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
        known.extend(&self.recording.check_senders);
        let is_first = |host: &IpAddr| !host.is_unspecified() && !known.contains(host);
        self.recording.neighbour_requests.iter().copied().filter(is_first).collect()
    }
}

/// The witnesses that need no socket as evidence.
pub(super) fn without_sockets(recording: &Recording) -> BTreeSet<Witness> {
    recording.new_flows.keys().map(|flow| Witness::at(flow.source.ip())).collect()
}
