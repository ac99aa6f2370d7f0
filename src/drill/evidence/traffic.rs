//! What the client's traffic proves about the successes that it reports.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use super::{Assume, Connection, Evidence, MARGIN, TimedExchange};
use crate::fault::Contact;
use crate::inject::{Exchange, Flow};

impl Evidence<'_> {
    /// Why the client's traffic with the peer is unknown, so that only its output can be judged.
    pub(super) fn missing_evidence(&self) -> Option<String> {
        match &self.sockets.blind_spot {
            Some(reason) if self.connections_in_use().next().is_none() => {
                Some(format!("drill cannot see the client's short connections ({reason})"))
            }
            _ if self.sockets.has_contacted_peer() => None,
            _ => Some("drill saw no traffic between the client's processes and the peer".into()),
        }
    }

    pub(super) fn before_fault(&self, flow: Flow) -> impl Iterator<Item = &TimedExchange> {
        let fault = self.fault;
        self.sockets
            .exchanges(flow)
            .filter(move |timed| timed.after >= fault.working_since && timed.before <= fault.requested)
    }

    pub(super) fn has_peer_traffic_before_fault(&self, flow: Flow) -> bool {
        self.before_fault(flow).any(|timed| timed.exchange.is_peer)
    }

    /// Whether the client's successes before the fault involved the peer.
    pub(crate) fn has_used_peer(&self) -> bool {
        self.has_peer_traffic_before_fault(Flow::Sent) || self.has_peer_traffic_before_fault(Flow::Received)
    }

    /// Whether the exchange is with a server that could take the peer's place.
    pub(crate) fn is_with_other_server(&self, exchange: Exchange) -> bool {
        !exchange.is_peer && self.fault.server_ports.contains(&exchange.contact.endpoint.port())
    }

    /// The server that provided the client's successes before the fault, if the peer had no part in them.
    pub(super) fn server_instead_of_peer(&self) -> Option<SocketAddr> {
        if self.has_used_peer() {
            return None;
        }
        let timed = self.before_fault(Flow::Received).find(|timed| self.is_with_other_server(timed.exchange))?;
        Some(timed.exchange.contact.endpoint)
    }

    pub(crate) fn has_sent_to_peer_during_fault(&self) -> bool {
        let fault = self.fault;
        let end = self.fault.ended();
        let is_during = |timed: &TimedExchange| timed.before > fault.injected && timed.after < end;
        self.sockets.exchanges(Flow::Sent).any(|timed| timed.exchange.is_peer && is_during(timed))
    }

    /// The traffic that a real success causes. A client that only sends, such as a log shipper, receives nothing.
    fn progress(&self) -> impl DoubleEndedIterator<Item = &TimedExchange> {
        self.sockets.exchanges(if self.only_sends() { Flow::Delivered } else { Flow::Received })
    }

    /// The same without the endpoints that may serve another purpose, such as a metrics server: those that the client
    /// already used before the fault, on another port than the peer's. They count once it has returned to the peer,
    /// because they may also be replicas.
    fn relevant_progress(&self) -> impl DoubleEndedIterator<Item = &TimedExchange> {
        let earlier = self.progress().filter(|timed| timed.before <= self.fault.injected).map(|timed| timed.exchange);
        let ports: Vec<_> = self.sockets.peer_contacts(Duration::ZERO).iter().map(|one| one.endpoint.port()).collect();
        let has_returned =
            self.progress().any(|timed| timed.exchange.is_peer && timed.after >= self.fault.earliest_recovery());
        let is_background = |one: &Exchange| !one.is_peer && !ports.contains(&one.contact.endpoint.port());
        let background: BTreeSet<_> = earlier.filter(is_background).map(|one| one.contact).collect();
        self.progress().filter(move |timed| has_returned || !background.contains(&timed.exchange.contact))
    }

    /// Whether a return to the peer would turn the client's other traffic into a failover.
    pub(crate) fn has_unconfirmed_source(&self) -> bool {
        self.progress().count() > self.relevant_progress().count()
    }

    /// The servers that can have replaced the peer of a client with [slow traffic](super::Pace::slow_traffic). The
    /// timing of such traffic does not tie it to a success, so only a move to an unused server like the peer counts.
    fn new_servers(&self) -> BTreeSet<Contact> {
        let mut servers = BTreeSet::new();
        for timed in self.sockets.exchanges(Flow::Received) {
            if timed.before > self.fault.active && self.is_with_other_server(timed.exchange) {
                servers.insert(timed.exchange.contact);
            }
        }
        &servers - &self.used_anyway()
    }

    /// The other endpoints from which a service with [sparse traffic](super::Pace::has_sparse_traffic) read before the
    /// fault. Its requests never needed the peer, so these cannot have replaced it.
    fn used_anyway(&self) -> BTreeSet<Contact> {
        if !self.pace.has_sparse_traffic || !self.sockets.has_contacted_peer() {
            return BTreeSet::new();
        }
        let others = self.before_fault(Flow::Received).filter(|timed| !timed.exchange.is_peer);
        others.map(|timed| timed.exchange.contact).collect()
    }

    /// The traffic under the fault that can have provided a success.
    pub(super) fn progress_during_fault(&self) -> impl DoubleEndedIterator<Item = &TimedExchange> {
        let fault = self.fault;
        let only_servers = self.pace.slow_traffic.map(|_| self.new_servers());
        let used_anyway = self.used_anyway();
        self.relevant_progress().filter(move |timed| {
            let can_serve = if timed.exchange.is_peer {
                fault.kind.leaves_peer_usable()
            } else if let Some(servers) = &only_servers {
                servers.contains(&timed.exchange.contact)
            } else {
                !used_anyway.contains(&timed.exchange.contact)
            };
            can_serve && timed.before > fault.active && timed.after < fault.ended()
        })
    }

    /// The exchange that provided the client's last success under the fault.
    pub(crate) fn source_during_fault(&self) -> Option<Exchange> {
        let last_success = self.trace.successes().rfind(|at| *at < self.fault.ended())?;
        let since = last_success.saturating_sub(self.pace.traffic_stall() + MARGIN);
        let latest = self.progress_during_fault().next_back()?;
        (latest.before > since).then_some(latest.exchange)
    }

    /// When the client's traffic resumed after `start`, at the earliest. Traffic that an error follows proves nothing,
    /// because that error may have made the client give up the server.
    pub(super) fn resumed_after(&self, start: Duration) -> Option<Duration> {
        let first = self.first_progress(start)?;
        let Some((error, _)) = self.trace.last_error().filter(|(error, _)| *error > first) else { return Some(first) };
        // Operations that began before the error may end just after it.
        let settled = error + MARGIN;
        let sampled = self.skip_late_samples(error, settled)?;
        let confirmed = self.first_progress(sampled)?;
        let since = if self.assume == Assume::Best { sampled } else { settled };
        let gap = self.trace.elapsed(since, confirmed, self.assume);
        Some(if gap <= self.pace.stall() { first } else { confirmed })
    }

    /// Moves `start` past the samples that, because of a pause, may show traffic from before `error`. These are two,
    /// because a pause can also fall between the reading of a sample and its timestamp.
    fn skip_late_samples(&self, error: Duration, start: Duration) -> Option<Duration> {
        let second = self.sockets.samples_since(start).get(1).copied();
        let pauses = &self.trace.pauses;
        let unobserved = pauses.just_before(error) + pauses.paused(error, second.unwrap_or(self.fault.end));
        if unobserved.is_zero() { Some(start) } else { second }
    }

    /// Other servers than the peer count only if they keep serving the client.
    fn first_progress(&self, start: Duration) -> Option<Duration> {
        let since = self.fault.end.saturating_sub(self.pace.settle + self.pace.stall() * 2).max(start);
        let mut recent = self.relevant_progress().map(|timed| timed.before).filter(|at| *at > since);
        let is_lasting = recent.next().zip(recent.next_back()).is_some_and(|(a, b)| b >= a + self.pace.settle / 2);
        let is_lasting = is_lasting || self.has_slow_traffic_with_new_server(start);
        let first =
            self.relevant_progress().find(|timed| timed.before > start && (timed.exchange.is_peer || is_lasting))?;
        let earliest = first.after.max(start);
        Some(match self.assume {
            Assume::Best => earliest,
            Assume::Worst => earliest + self.trace.pauses.paused(earliest, first.before),
        })
    }

    /// Whether a client with slow traffic has used a new server after `start`, and as recently as its pace allows.
    fn has_slow_traffic_with_new_server(&self, start: Duration) -> bool {
        if self.pace.slow_traffic.is_none() {
            return false;
        }
        let since = self.fault.end.saturating_sub(self.pace.traffic_stall()).max(start);
        let servers = self.new_servers();
        self.progress().any(|timed| timed.before > since && servers.contains(&timed.exchange.contact))
    }

    /// Whether the client connects for each operation, and had no connection when the fault began.
    pub(crate) fn has_tested_only_connecting(&self) -> bool {
        let was_open = |one: &Connection| one.first_seen <= self.fault.injected && one.last_seen >= self.fault.active;
        !self.trace.operations().is_empty()
            && self.sockets.has_contacted_peer()
            && !self.sockets.connections.iter().any(was_open)
    }

    /// Whether the last sample before the fault had a connection to the peer.
    pub(super) fn had_open_connection(&self) -> bool {
        let requested = self.fault.requested;
        self.sockets.connections.iter().any(|one| (one.first_seen..=one.last_established).contains(&requested))
    }

    /// The lasting connections from which the client read just before the fault.
    fn connections_in_use(&self) -> impl Iterator<Item = &Connection> {
        let from = self.fault.working_since;
        let to = self.fault.injected;
        self.sockets.connections.iter().filter(move |connection| {
            let is_lasting = connection.first_seen <= from && connection.closed.is_none_or(|closed| closed > to);
            is_lasting && connection.receipts.iter().any(|at| *at > from && *at <= to)
        })
    }

    /// When a long-running client had closed all connections in use, if that happened under the fault. A request or a
    /// run must end instead, and a proxy that closes a connection has not told its client.
    pub(super) fn closed_during_fault(&self) -> Option<Duration> {
        let is_direct = self.trace.operations().is_empty() && self.sockets.followed.is_empty();
        let closed: Option<Vec<_>> = self.connections_in_use().map(|connection| connection.closed).collect();
        closed?.into_iter().max().filter(|at| is_direct && *at <= self.fault.ended())
    }

    /// The connections that the peer has lost, and that the client still holds without using them.
    pub(super) fn idle_lost_connections(&self) -> usize {
        let is_idle = |connection: &&Connection| {
            let is_used = connection.current_wait().is_some_and(|wait| wait.from > self.fault.working_since);
            connection.first_seen <= self.fault.injected
                && self.stream_silence(connection).is_none()
                && connection.closed.is_none()
                && connection.last.tcp.is_established()
                && !is_used
        };
        if self.fault.kind.loses_connections() { self.sockets.connections.iter().filter(is_idle).count() } else { 0 }
    }
}
