//! The TCP sockets that can be seen around a fault at one time. An end on another machine has none.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crate::fault::{Connections, Fault, Proto};
use crate::id::Inode;
use crate::linux::netlink::sockets::{Ends, Socket, TcpState};

/// Linux delays an ACK by 40 ms on a fast link, plus a tick of its clock.
pub(super) const ACK_DELAY: Duration = Duration::from_millis(50);

/// One direction of a connection. For a protocol without ports, the ports are meaningless.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Flow {
    pub(crate) source: SocketAddr,
    pub(crate) destination: SocketAddr,
}

impl Flow {
    /// A packet does not have the zone of a link-local address.
    pub(super) fn sent_by(socket: &Socket) -> Self {
        let without_zone = |end: SocketAddr| SocketAddr::new(end.ip(), end.port());
        Self { source: without_zone(socket.local), destination: without_zone(socket.remote) }
    }

    pub(super) fn reversed(self) -> Self {
        Self { source: self.destination, destination: self.source }
    }
}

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

/// By the flow that each socket sends.
#[derive(Debug, Default)]
pub(crate) struct SocketTable(HashMap<Flow, Socket>);

impl SocketTable {
    /// The sockets of the target.
    pub(crate) fn of(sockets: &[Socket]) -> Self {
        Self(sockets.iter().map(|socket| (Flow::sent_by(socket), *socket)).collect())
    }

    /// Adds the sockets of another namespace, which has its own loopback addresses.
    pub(crate) fn add_linked<'a>(&mut self, sockets: impl IntoIterator<Item = &'a Socket>) {
        for socket in sockets {
            if !socket.local.ip().is_loopback() {
                self.0.entry(Flow::sent_by(socket)).or_insert(*socket);
            }
        }
    }

    /// Like [`add_linked`](Self::add_linked), but only for the connections that the table already has.
    pub(crate) fn add_other_ends(&mut self, sockets: &[Socket]) {
        let is_other_end = |socket: &&Socket| self.0.contains_key(&Flow::sent_by(socket).reversed());
        let other_ends: Vec<_> = sockets.iter().filter(is_other_end).collect();
        self.add_linked(other_ends);
    }

    /// The socket that sends the flow.
    pub(super) fn get(&self, flow: Flow) -> Option<&Socket> {
        self.0.get(&flow)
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

    /// The unseen ends of the connections that the peers' sockets have, by their hosts.
    pub(crate) fn missing_clients(&self, fault: &Fault) -> BTreeMap<IpAddr, Vec<Ends>> {
        let mut missing = BTreeMap::<_, Vec<_>>::new();
        for (flow, socket) in &self.0 {
            let Flow { source: peer, destination: client } = *flow;
            let is_in_use = Phase::of(socket) != Phase::Closed && !fault.is_health_check(client);
            if is_in_use && fault.is_between(peer, client) && self.get(flow.reversed()).is_none() {
                missing.entry(client.ip()).or_default().push((client, peer));
            }
        }
        missing
    }

    /// The open connections of programs to the peers that the fault affects.
    pub(crate) fn clients(&self, fault: &Fault) -> BTreeMap<Flow, Inode> {
        if fault.proto == Proto::Udp || fault.connections == Connections::New {
            return BTreeMap::new();
        }
        let mut clients = BTreeMap::new();
        for (flow, socket) in self.open_and_held() {
            if fault.is_between(flow.destination, flow.source) && !fault.is_health_check(flow.source) {
                clients.insert(*flow, socket.inode);
            }
        }
        clients
    }

    /// The flows of the open sockets that have nothing to repeat.
    pub(crate) fn live_senders(&self) -> HashSet<Flow> {
        self.open_and_held().filter(|(_, socket)| !socket.is_retransmitting).map(|(flow, _)| *flow).collect()
    }

    /// The number of written bytes of each socket that waits for an ACK.
    pub(crate) fn unacknowledged(&self) -> HashMap<Flow, u64> {
        self.0.iter().filter(|(_, socket)| socket.unsent > 0).map(|(flow, socket)| (*flow, socket.written)).collect()
    }

    fn open_and_held(&self) -> impl Iterator<Item = (&Flow, &Socket)> {
        self.0.iter().filter(|(_, socket)| Phase::of(socket) == Phase::Open && socket.is_held())
    }

    /// The hosts whose kernels may send on an old connection by themselves, for all that is known.
    pub(super) fn restless_hosts(&self) -> HashSet<IpAddr> {
        let mut hosts = HashSet::new();
        for (flow, socket) in &self.0 {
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
        let mut longest = Duration::ZERO;
        for &flow in self.0.keys() {
            let is_own = fault.is_health_check(flow.source) || fault.is_health_check(flow.destination);
            if is_own || !fault.is_about(flow.source, flow.destination) {
                continue;
            }
            if self.in_use(flow).is_some_and(|sender| sender.unsent > 0) {
                return ACK_DELAY;
            }
            // The sender's socket would show exactly whether an ACK is missing.
            if self.get(flow.reversed()).is_none() {
                longest = longest.max(self.time_until_ack_from(flow));
            }
        }
        longest
    }

    /// How much longer the socket that sends the flow may delay an ACK.
    pub(super) fn time_until_ack_from(&self, flow: Flow) -> Duration {
        match self.writable(flow) {
            Some(socket) if socket.received > 0 => {
                ACK_DELAY.saturating_sub(Duration::from_millis(socket.ms_since_received.into()))
            }
            _ => Duration::ZERO,
        }
    }
}
