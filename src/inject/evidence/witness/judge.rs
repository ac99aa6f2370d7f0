//! Decides which recorded flows show a program at work. Pure.

use std::collections::{BTreeSet, HashSet};
use std::net::IpAddr;

use super::holders::{Holder, Holders};
use super::pending_acks::may_owe_ack;
use super::recording::{Flow, Recording};
use super::sockets::{Phase, SocketTable};
use super::start::Start;
use crate::fault::{Fault, Kind};
use crate::inject::evidence::verdict::Witness;

/// All that is known about a fault's traffic in one namespace.
pub(super) struct Case<'a> {
    pub(super) fault: &'a Fault,
    pub(super) start: &'a Start,
    pub(super) end: &'a SocketTable,
    pub(super) recording: &'a Recording,
    /// The holders of the [`inodes`](Self::inodes) at the end.
    pub(super) holders: Holders,
}

impl Case<'_> {
    /// The sockets whose holders matter.
    pub(super) fn inodes(&self) -> HashSet<u32> {
        let mut inodes = HashSet::new();
        for flow in self.recording.flows().chain(self.ended_clients()) {
            if !self.was_closed_before(flow) {
                inodes.extend(self.inode(flow));
                inodes.extend(self.inode(flow.reversed()));
            }
        }
        if !self.recording.continued.is_empty() {
            inodes.extend(&self.start.listeners);
        }
        inodes
    }

    /// The programs that have connected, sent, been sent data or closed.
    pub(super) fn witnesses(&self) -> BTreeSet<Witness> {
        let recording = self.recording;
        let continued = recording.continued.iter().filter(|flow| self.is_new_activity(**flow));
        let acknowledged = recording.acknowledged.iter().filter(|flow| self.has_carried_data(**flow));

        let mut witnesses = BTreeSet::new();
        for &flow in recording.opened.iter().chain(continued).chain(acknowledged) {
            if !self.was_closed_before(flow) && !self.is_to_itself(flow) {
                witnesses.insert(self.witness(self.from_client(flow)));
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

    /// Whether one program holds both ends. A test that runs its server in its own process is a client too.
    pub(super) fn is_to_itself(&self, flow: Flow) -> bool {
        let Some((one, other)) = self.inode(flow).zip(self.inode(flow.reversed())) else { return false };
        if self.fault.scope.is_some() {
            return false;
        }
        let server = &self.start.server_sockets;
        let is_one_process = self.holders.get(&one).is_some_and(|holder| !holder.is_caller)
            && self.holders.get(&one) == self.holders.get(&other);
        is_one_process || (server.contains(&one) && server.contains(&other))
    }

    /// The inode of the socket that sends the flow.
    pub(super) fn inode(&self, flow: Flow) -> Option<u32> {
        let sockets = [self.start.sockets.get(flow), self.end.get(flow)];
        sockets.into_iter().flatten().map(|socket| socket.inode).find(|inode| *inode != 0)
    }

    pub(super) fn holder(&self, flow: Flow) -> Option<&Holder> {
        self.holders.get(&self.inode(flow)?)
    }

    /// The program that sends the flow.
    pub(super) fn witness(&self, flow: Flow) -> Witness {
        match self.holder(flow) {
            Some(holder) => Witness::process(holder.pid, &holder.name),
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
    fn from_client(&self, flow: Flow) -> Flow {
        let is_peer = |host: IpAddr| self.fault.peers.iter().any(|peer| peer.net.contains(&host));
        let is_to_peer = self.fault.is_between(flow.destination, flow.source);
        let is_from_peer = is_peer(flow.source.ip()) && !is_to_peer;
        // A multicast has no single receiver.
        if is_from_peer && !flow.destination.ip().is_multicast() { flow.reversed() } else { flow }
    }

    /// Whether either end had closed the connection. One that has only stopped sending still waits for a reply.
    pub(super) fn was_closed_before(&self, flow: Flow) -> bool {
        let phases = [flow, flow.reversed()].map(|end| self.start.sockets.get(end).map(|socket| socket.phase));
        let is_half_closed = phases.contains(&Some(Phase::SentFin));
        phases.contains(&Some(Phase::Closed)) || (phases.contains(&Some(Phase::ReceivedFin)) && !is_half_closed)
    }

    /// Whether the data, FIN or RST on the flow is not left over from before the fault.
    fn is_new_activity(&self, flow: Flow) -> bool {
        if self.fault.kind == Kind::Hush {
            return self.is_from_stopped_server(flow);
        }
        if self.had_no_socket(flow) {
            return false;
        }
        !self.may_repeat_old_data(flow) || self.has_written(flow)
    }

    /// A live server also closes connections, and `hush` is not about those.
    fn is_from_stopped_server(&self, flow: Flow) -> bool {
        let listeners = &self.start.listeners;
        if listeners.is_empty() {
            // Without a view of the server, the only evidence is a client that is left waiting.
            return self.end.get(flow.reversed()).is_some_and(|client| client.phase == Phase::Open);
        }
        listeners.iter().any(|listener| !self.holders.contains_key(listener))
    }

    /// Whether the flow's local end was gone before the fault. The other end may not have learned of that.
    fn had_no_socket(&self, flow: Flow) -> bool {
        let is_missing = |end: Flow| self.is_local(end.source.ip()) && self.start.sockets.get(end).is_none();
        self.start.records_connects && (is_missing(flow) || is_missing(flow.reversed()))
    }

    /// A sender repeats data until it receives the ACK, which the fault may have dropped.
    fn may_repeat_old_data(&self, flow: Flow) -> bool {
        let start = self.start;
        match start.sockets.get(flow) {
            Some(sender) => sender.is_retransmitting || (sender.is_unacknowledged && !start.is_settled),
            None => !start.is_settled && start.sockets.get(flow.reversed()).is_some_and(may_owe_ack),
        }
    }

    fn has_written(&self, flow: Flow) -> bool {
        let before = self.start.sockets.get(flow).and_then(|socket| socket.progress).unwrap_or_default();
        self.end.get(flow).and_then(|socket| socket.progress).is_some_and(|after| after.written > before.written)
    }

    /// Whether the flow's ACKs are for data that was sent during the fault.
    fn has_carried_data(&self, flow: Flow) -> bool {
        let before = self.start.sockets.get(flow).and_then(|socket| socket.progress).unwrap_or_default();
        let after = self.end.get(flow).and_then(|socket| socket.progress);
        after.is_some_and(|after| after.received > before.received) || self.has_written(flow.reversed())
    }

    /// The hosts that got no further than asking for a peer's MAC address. A host with any other trace knew the address,
    /// and its kernel asks again on behalf of that traffic.
    fn first_contacts(&self) -> Vec<IpAddr> {
        if self.recording.lookups.is_empty() {
            return Vec::new();
        }
        let mut known = self.start.sockets.hosts();
        known.extend(self.recording.flows().map(|flow| flow.source.ip()));
        known.extend(&self.recording.checks);
        let is_first = |host: &IpAddr| !host.is_unspecified() && !known.contains(host);
        self.recording.lookups.iter().copied().filter(is_first).collect()
    }
}

/// The witnesses that need no socket as evidence.
pub(super) fn without_sockets(recording: &Recording) -> BTreeSet<Witness> {
    recording.opened.iter().map(|flow| Witness::at(flow.source.ip())).collect()
}
