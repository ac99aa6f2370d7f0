//! Which members of a cluster the client uses. Here, every member counts as a peer.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;
use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use super::usage::{has_unrequested_messages, is_stream};
use super::{Activity, Connection, TimedExchange};
use crate::id::ProcessId;
use crate::inject::Flow;
use crate::linux::netlink::sockets::{Ends, TcpState};

/// A gRPC client connects to every member, and exchanges settings with each within this time.
const HANDSHAKE: Duration = Duration::from_millis(500);

/// A shorter connection is that of one request, whose handshake can look like events.
const LASTING: Duration = Duration::from_secs(1);

/// The few renewals of a slow lease can look like a stream by chance, so only frequent events show a watch.
const MAX_EVENT_INTERVAL: Duration = Duration::from_millis(1500);

/// The process that has contacted a member since the start of the service. The best evidence comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ContactedBy {
    Service,
    /// A process that may be the service, or a helper in its start script.
    Unknown,
    HelperOrNone,
}

impl Connection {
    fn pid(&self) -> Option<ProcessId> {
        self.last.process.as_ref().map(|(pid, _)| *pid)
    }

    fn program(&self) -> Option<&str> {
        self.last.process.as_ref().map(|(_, name)| name.as_str())
    }

    /// Whether messages that the client had not asked for arrived throughout this time.
    pub(crate) fn has_frequent_events(&self, since: Duration, until: Duration) -> bool {
        let mut times = vec![since];
        times.extend(self.receipts.iter().filter(|at| (since..until).contains(*at)));
        times.push(until);
        let is_frequent = times.windows(2).all(|pair| pair[1].saturating_sub(pair[0]) <= MAX_EVENT_INTERVAL);
        is_frequent && has_unrequested_messages(self.transfers(since, until))
    }
}

impl Activity {
    /// When each endpoint last sent data, apart from the handshake of a connection that has stayed open.
    pub(crate) fn last_uses(&self) -> BTreeMap<SocketAddr, Duration> {
        let received = self.exchanges(Flow::Received).filter(|timed| timed.exchange.is_peer);
        let uses = received.filter(|timed| !self.is_handshake(timed));
        uses.map(|timed| (timed.exchange.contact.endpoint, timed.before)).collect()
    }

    fn is_handshake(&self, timed: &TimedExchange) -> bool {
        // The connections of the first sample are older than this round.
        let first_sample = self.samples_since(Duration::ZERO).first().copied();
        self.open_connections().any(|connection| {
            let opened = connection.first_seen;
            connection.last.tcp.remote == timed.exchange.contact.endpoint
                && Some(opened) != first_sample
                && (opened..opened + HANDSHAKE).contains(&timed.before)
        })
    }

    /// The number of samples that have shown data from these endpoints.
    pub(crate) fn count_receipts(&self, endpoints: &BTreeSet<SocketAddr>) -> usize {
        self.exchanges(Flow::Received).filter(|timed| endpoints.contains(&timed.exchange.contact.endpoint)).count()
    }

    /// The first sample that has shown a packet to one of these endpoints.
    pub(crate) fn first_contact(&self, endpoints: &BTreeSet<SocketAddr>) -> Option<Duration> {
        let first = self.exchanges(Flow::Sent).find(|timed| endpoints.contains(&timed.exchange.contact.endpoint))?;
        Some(first.before)
    }

    /// Tells the service from a helper in its start script, which is a process that has no connection once the service
    /// works. Both may be the same program, such as etcdctl.
    pub(crate) fn contacted_by(&self, endpoints: &BTreeSet<SocketAddr>, working_since: Duration) -> ContactedBy {
        let mut contacts =
            self.exchanges(Flow::Sent).filter(|timed| endpoints.contains(&timed.exchange.contact.endpoint));
        let Some(last_contact) = contacts.next_back() else { return ContactedBy::HelperOrNone };

        let current: Vec<_> = self.connections.iter().filter(|one| one.last_seen >= working_since).collect();
        let attempts: Vec<_> = self.connections.iter().filter(|one| endpoints.contains(&one.last.tcp.remote)).collect();
        let has_same_owner = |attempt: &&Connection| current.iter().any(|one| one.pid() == attempt.pid());
        let mut candidates = attempts.iter().filter(|attempt| has_same_owner(attempt));
        if last_contact.after >= working_since || candidates.clone().any(|attempt| attempt.pid().is_some()) {
            return ContactedBy::Service;
        }

        // A script may run the service's program for one member after another, until one of them answers.
        let is_by_earlier_run = |attempt: &&Connection| {
            current.iter().any(|one| one.program() == attempt.program()) && !self.has_connected(attempt.pid())
        };
        // The samples can miss every connection of a service that only polls, or the owners on both sides.
        if current.is_empty() || candidates.next().is_some() || attempts.iter().any(is_by_earlier_run) {
            return ContactedBy::Unknown;
        }
        ContactedBy::HelperOrNone
    }

    fn has_connected(&self, pid: Option<ProcessId>) -> bool {
        self.connections.iter().any(|one| one.pid() == pid && one.last.tcp.state != TcpState::SynSent)
    }

    pub(crate) fn connected_peers(&self) -> BTreeSet<SocketAddr> {
        let established = self.open_connections().filter(|connection| connection.last.tcp.is_established());
        established.map(|connection| connection.last.tcp.remote).collect()
    }

    /// The connections that the client has closed or lost, each with the peer's address first.
    pub(crate) fn ended_connections(&self) -> Vec<Ends> {
        let ended = self
            .connections
            .iter()
            .filter(|one| one.closed.is_some() || matches!(one.last.tcp.state, TcpState::Closed | TcpState::CloseWait));
        ended.filter(|one| one.last.tcp.written > 0).map(|one| (one.last.tcp.remote, one.last.tcp.local)).collect()
    }

    /// The endpoints whose open connections have carried a stream of frequent events after `since`.
    pub(crate) fn stream_sources(&self, since: Duration) -> BTreeSet<SocketAddr> {
        let now = self.last_sample();
        let streams = self
            .open_connections()
            .filter(|one| is_stream(one.transfers(since, now)) && one.has_frequent_events(since, now));
        streams.map(|connection| connection.last.tcp.remote).collect()
    }

    /// Whether an endpoint other than the `excluded` has sent messages in this time that the client had not asked for.
    /// A watch that has moved may share its new connection with requests, and then is not a stream.
    pub(crate) fn has_events(&self, during: &Range<Duration>, excluded: &BTreeSet<SocketAddr>) -> bool {
        let mut others = self.connections.iter().filter(|connection| !excluded.contains(&connection.last.tcp.remote));
        others.any(|connection| {
            // Later requests must not outweigh the events.
            let mut ends = successors(Some(connection.first_seen + LASTING), |end| Some(*end + LASTING))
                .take_while(|end| *end <= connection.last_seen);
            ends.any(|end| has_unrequested_messages(connection.transfers(during.start, end.min(during.end))))
        })
    }

    /// A process that received data on a lasting connection with a `failing` endpoint `before` the failure, and `during`
    /// it from none but the `excluded`. The traffic of a helper in the service's start script must not stand in for it.
    pub(crate) fn process_left_behind(
        &self,
        failing: &BTreeSet<SocketAddr>,
        before: &Range<Duration>,
        excluded: &BTreeSet<SocketAddr>,
        during: &Range<Duration>,
    ) -> Option<String> {
        let mut served = BTreeSet::new();
        let mut affected = BTreeSet::new();
        for connection in &self.connections {
            let Some(process) = &connection.last.process else { continue };
            let remote = connection.last.tcp.remote;
            if !excluded.contains(&remote) && connection.receipts.iter().any(|at| during.contains(at)) {
                served.insert(process);
            }
            let is_lasting = connection.first_seen + LASTING <= before.end && connection.last_seen >= before.end;
            if failing.contains(&remote) && is_lasting && connection.receipts.iter().any(|at| before.contains(at)) {
                affected.insert(process);
            }
        }
        affected.difference(&served).next().map(|(pid, name)| format!("{name} (pid {pid})"))
    }

    /// The endpoints other than the peers that have had a connection or sent data after `since`. A
    /// watch without events has only the connection.
    pub(crate) fn other_servers_since(&self, since: Duration) -> BTreeSet<SocketAddr> {
        let received = self.exchanges(Flow::Received).filter(|timed| timed.after >= since && !timed.exchange.is_peer);
        let senders = received.map(|timed| timed.exchange.contact.endpoint);
        let connected = self.other_servers.iter().filter(|(_, at)| **at >= since).map(|(server, _)| *server);
        senders.chain(connected).collect()
    }

    /// Whether the client stays connected to these endpoints, as it must for a watch. A v2 client reconnects after each
    /// event, so a series of connections counts too if it covers a third of the time.
    pub(crate) fn stays_connected(&self, endpoints: &BTreeSet<SocketAddr>, since: Duration) -> bool {
        let mut total = Duration::ZERO;
        for connection in self.connections.iter().filter(|one| endpoints.contains(&one.last.tcp.remote)) {
            if connection.closed.is_none() && connection.lifetime() > HANDSHAKE {
                return true;
            }
            total += connection.last_seen.saturating_sub(connection.first_seen.max(since));
        }
        total * 3 >= self.last_sample().saturating_sub(since)
    }
}
