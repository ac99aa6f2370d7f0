//! The TCP sockets that can be seen around a fault at one time. An end on another machine has none.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::IpAddr;
use std::time::Duration;

use super::flow::Flow;
use super::nat::NatedFlows;
use crate::fault::{Connections, Fault, PeerIndex, Proto, ResolvedPeer};
use crate::id::Inode;
use crate::linux::netlink::conntrack::TrackedConnection;
use crate::linux::netlink::sockets::{Ends, MIN_ACK_DELAY, Socket, TcpState};

/// The timer of a delayed ACK fires up to two ticks late, and the age of data can be one tick too high. A tick of the
/// kernel's clock lasts up to 10 ms.
const ACK_MARGIN: Duration = Duration::from_millis(30);
/// The wait for an ACK on a fast link.
const MIN_ACK_WAIT: Duration = MIN_ACK_DELAY.saturating_add(ACK_MARGIN);
/// Less data is a single request or reply.
pub(super) const MIN_TRANSFER_BYTES: u64 = 32 << 10;

/// How far one end of a connection has closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// Connecting or established.
    Open,
    /// The other end has sent its FIN.
    ReceivedFin,
    /// The program has shut down its sending side, and can still read.
    SentFin,
    /// Only the kernel is left to finish the connection.
    Closed,
}

impl Phase {
    fn of(socket: &Socket) -> Self {
        match socket.state {
            TcpState::SynSent | TcpState::SynReceived | TcpState::Established => Self::Open,
            TcpState::CloseWait => Self::ReceivedFin,
            TcpState::FinWait1 | TcpState::FinWait2 if socket.is_held() => Self::SentFin,
            _ => Self::Closed,
        }
    }
}

/// Whether the socket sends data only if its program acts.
fn is_live(socket: &Socket) -> bool {
    Phase::of(socket) == Phase::Open && socket.is_held() && !socket.is_retransmitting
}

fn has_end_among(flow: Flow, hosts: &PeerIndex) -> bool {
    [flow.source, flow.destination].iter().any(|end| hosts.covers(&ResolvedPeer::of_net(end.ip().into())))
}

#[derive(Debug, Default)]
pub(crate) struct SocketTable {
    /// By the flow that each socket sends.
    by_flow: HashMap<Flow, Socket>,
    /// Lets any form of a NATed flow find its socket.
    pub(crate) nated: NatedFlows,
    /// The clients' flows that the target NATs to the peers. The target may have neither end's socket.
    nated_clients: HashSet<Flow>,
    /// The [`restless_hosts`](Self::restless_hosts) before any socket was forgotten.
    earlier_restless_hosts: HashSet<IpAddr>,
}

impl SocketTable {
    /// The sockets of the target.
    pub(crate) fn of(sockets: &[Socket]) -> Self {
        let by_flow = sockets.iter().map(|socket| (Flow::sent_by(socket), *socket)).collect();
        Self { by_flow, ..Self::default() }
    }

    /// Adds the sockets of another namespace, which has its own loopback addresses.
    pub(crate) fn add_linked<'a>(&mut self, sockets: impl IntoIterator<Item = &'a Socket>) {
        for socket in sockets {
            if !socket.local.ip().is_loopback() {
                self.by_flow.entry(Flow::sent_by(socket)).or_insert(*socket);
            }
        }
    }

    /// Like [`add_linked`](Self::add_linked), but only for the connections that the table already has.
    pub(crate) fn add_other_ends(&mut self, sockets: &[Socket]) {
        for socket in sockets {
            let flow = Flow::sent_by(socket);
            if self.get(flow.reversed()).is_some() || self.nated_clients.contains(&flow) {
                self.add_linked([socket]);
            }
        }
    }

    /// Adds the sockets of an earlier listing that this one lacks, and returns their flows.
    pub(crate) fn add_ended(&mut self, earlier: &[Socket]) -> HashSet<Flow> {
        let mut ended = HashSet::new();
        for socket in earlier {
            let flow = Flow::sent_by(socket);
            if self.get(flow).is_none() {
                self.by_flow.insert(flow, *socket);
                ended.insert(flow);
            }
        }
        ended
    }

    /// Forgets the connections that are idle at both ends, not NATed, and have no address of the fault.
    pub(crate) fn forget_idle_bystanders(&mut self, fault: &Fault) {
        if self.by_flow.is_empty() {
            return;
        }
        self.earlier_restless_hosts = self.restless_hosts();

        let hosts = PeerIndex::of_nets(fault.hosts());
        let mut kept: HashSet<_> = self.nated.flows().collect();
        for (flow, socket) in &self.by_flow {
            if !is_live(socket) || socket.unsent > 0 || has_end_among(*flow, &hosts) {
                kept.extend([*flow, flow.reversed()]);
            }
        }
        self.by_flow.retain(|flow, _| kept.contains(flow));
        self.by_flow.shrink_to_fit();
    }

    /// Whether any of the fault's connections is NATed.
    pub(crate) fn has_nated(&self, fault: &Fault) -> bool {
        let indexed = fault.indexed();
        self.nated.flows().any(|flow| indexed.is_about(flow.source, flow.destination))
    }

    /// Adds the clients among the target's `established` connections, so that their sockets are searched for.
    pub(crate) fn add_nated_clients(&mut self, fault: &Fault, established: &[TrackedConnection]) {
        let indexed = fault.indexed();
        for &TrackedConnection { from, to, server, client } in established {
            let is_nated = (from, to) != (client, server);
            let is_to_peer = indexed.is_between(to, from) || indexed.is_between(server, from);
            let may_be_server = from.ip() == server.ip();
            if is_nated && is_to_peer && !may_be_server && !fault.is_own_check(from) {
                self.nated_clients.insert(Flow { source: from, destination: to });
            }
        }
    }

    /// The socket that sends the flow.
    pub(super) fn get(&self, flow: Flow) -> Option<&Socket> {
        self.by_flow.get(&flow).or_else(|| self.by_flow.get(&self.nated.at_sender(flow)))
    }

    pub(super) fn phase(&self, flow: Flow) -> Option<Phase> {
        self.get(flow).map(Phase::of)
    }

    /// The socket that sends the flow, if a program can still use it.
    pub(super) fn in_use(&self, flow: Flow) -> Option<&Socket> {
        self.get(flow).filter(|socket| socket.is_held() && Phase::of(socket) != Phase::Closed)
    }

    /// The socket that sends the flow, if its counts of bytes show what a program has done.
    pub(super) fn writable(&self, flow: Flow) -> Option<&Socket> {
        self.get(flow).filter(|socket| socket.is_writable())
    }

    /// The unseen ends of the connections that the peers' sockets have, by their hosts. In a partition, either end may be
    /// the client.
    pub(crate) fn missing_clients(&self, fault: &Fault) -> BTreeMap<IpAddr, Vec<Ends>> {
        let indexed = fault.indexed();
        let mut missing = BTreeMap::<_, Vec<_>>::new();
        let mut closing = BTreeMap::<_, Vec<_>>::new();
        for (flow, socket) in &self.by_flow {
            let Flow { source: peer, destination: client } = *flow;
            let is_in_use = Phase::of(socket) != Phase::Closed && !fault.is_own_check(client);
            let is_affected =
                indexed.is_between(peer, client) || (fault.is_share() && indexed.is_between(client, peer));
            let is_nated = self.nated_clients.contains(&self.nated.at_sender(flow.reversed()));
            if is_in_use && is_affected && !is_nated && self.get(flow.reversed()).is_none() {
                let list = if Phase::of(socket) == Phase::ReceivedFin { &mut closing } else { &mut missing };
                list.entry(client.ip()).or_default().push((client, peer));
            }
        }
        for flow in self.nated_clients.iter().filter(|flow| self.get(**flow).is_none()) {
            missing.entry(flow.source.ip()).or_default().push((flow.source, flow.destination));
        }

        // A namespace must have most of its host's listed sockets, and one that has sent its FIN may be long gone.
        for (host, ends) in closing {
            missing.entry(host).or_insert(ends);
        }
        missing
    }

    /// The open connections of programs to the peers that the fault affects.
    pub(crate) fn clients(&self, fault: &Fault) -> BTreeMap<Flow, Inode> {
        if fault.proto == Proto::Udp || fault.connections == Connections::New {
            return BTreeMap::new();
        }
        let indexed = fault.indexed();
        let mut clients = BTreeMap::new();
        for (flow, socket) in self.open_and_held() {
            let backend = self.nated.at_receiver(*flow).destination;
            let is_to_peer =
                indexed.is_between(flow.destination, flow.source) || indexed.is_between(backend, flow.source);
            if is_to_peer && !fault.is_own_check(flow.source) {
                clients.insert(*flow, socket.inode);
            }
        }
        clients
    }

    /// The clients that wait for an ACK.
    pub(crate) fn unacknowledged_clients(&self, fault: &Fault) -> Vec<Socket> {
        let clients = self.clients(fault).into_keys().map(|flow| self.by_flow[&flow]);
        clients.filter(|socket| socket.unsent > 0).collect()
    }

    /// The flows of the sockets that may send without any action of a program.
    pub(crate) fn stale_senders(&self) -> HashSet<Flow> {
        self.by_flow.iter().filter(|(_, socket)| !is_live(socket)).map(|(flow, _)| *flow).collect()
    }

    /// The stale senders that have data left, in each NATed form. A client that still waits for the peer is not one.
    pub(crate) fn leftovers(&self, fault: &Fault) -> BTreeSet<Flow> {
        let clients = self.clients(fault);
        let mut senders = self.stale_senders();
        senders.retain(|flow| self.by_flow[flow].unsent > 0 && !clients.contains_key(flow));

        let nated = self.nated.flows().filter(|flow| senders.contains(&self.nated.at_sender(*flow)));
        nated.chain(senders.iter().copied()).collect()
    }

    /// The cookies of the sockets whose programs have yet to read what has arrived.
    pub(crate) fn with_unread_data(&self) -> HashSet<u64> {
        self.by_flow.values().filter(|socket| socket.unread > 0).map(|socket| socket.cookie).collect()
    }

    /// Whether a peer is in the middle of sending a transfer.
    pub(crate) fn has_bulk_sender(&self, fault: &Fault) -> bool {
        let indexed = fault.indexed();
        let mut senders = self.by_flow.values().filter(|socket| u64::from(socket.unsent) >= MIN_TRANSFER_BYTES);
        senders.any(|socket| indexed.is_between(socket.local, socket.remote))
    }

    /// The number of written bytes of each socket that waits for an ACK.
    pub(crate) fn unacknowledged(&self) -> HashMap<Flow, u64> {
        self.by_flow
            .iter()
            .filter(|(_, socket)| socket.unsent > 0)
            .map(|(flow, socket)| (*flow, socket.written))
            .collect()
    }

    /// The flows of the sockets whose programs have shut down their sending side, and can still read.
    pub(crate) fn half_closed(&self) -> impl Iterator<Item = Flow> {
        self.by_flow.iter().filter(|(_, socket)| Phase::of(socket) == Phase::SentFin).map(|(flow, _)| *flow)
    }

    fn open_and_held(&self) -> impl Iterator<Item = (&Flow, &Socket)> {
        self.by_flow.iter().filter(|(_, socket)| Phase::of(socket) == Phase::Open && socket.is_held())
    }

    /// The hosts whose kernels may send on an old connection by themselves, for all that is known.
    pub(super) fn restless_hosts(&self) -> HashSet<IpAddr> {
        let mut hosts = self.earlier_restless_hosts.clone();
        for (flow, socket) in &self.by_flow {
            // A program waits for the reply to a SYN.
            let has_own_timer = socket.timer.is_some() && socket.state != TcpState::SynSent;
            if has_own_timer || Phase::of(socket) == Phase::Closed {
                hosts.insert(flow.source.ip());
            }
            if self.get(flow.reversed()).is_none() {
                hosts.insert(flow.destination.ip());
            }
        }
        hosts
    }

    /// How long it may take until the data on the fault's connections is acknowledged. If the fault dropped a delayed
    /// ACK, the sender would repeat its old data, which looks like new data.
    pub(crate) fn time_until_acknowledged(&self, fault: &Fault) -> Duration {
        // The sockets of a NATed connection may not be visible.
        let mut longest = if self.has_nated(fault) { MIN_ACK_WAIT } else { Duration::ZERO };
        let indexed = fault.indexed();
        for &flow in self.by_flow.keys() {
            let is_own = fault.is_own_check(flow.source) || fault.is_own_check(flow.destination);
            if is_own || !indexed.is_about(flow.source, flow.destination) {
                continue;
            }
            if self.in_use(flow).is_some_and(|sender| sender.unsent > 0) {
                longest = longest.max(MIN_ACK_WAIT);
            }
            // The sender's socket would show exactly whether an ACK is missing.
            if self.get(flow.reversed()).is_none() {
                longest = longest.max(self.time_until_ack_from(flow, Duration::ZERO));
            }
        }
        longest
    }

    /// How much longer the socket that sends the flow could delay an ACK, counted from this long before the listing.
    pub(super) fn time_until_ack_from(&self, flow: Flow, before_listing: Duration) -> Duration {
        match self.writable(flow) {
            Some(socket) if socket.received > 0 => {
                let age = Duration::from_millis(socket.ms_since_received.into());
                (socket.ack_delay + ACK_MARGIN + before_listing).saturating_sub(age)
            }
            _ => Duration::ZERO,
        }
    }
}
