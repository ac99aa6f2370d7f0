//! What the client's sockets have done in one round. All times count from the start of the round.
//!
//! drill samples the client's TCP connections about every 40 ms, also in up to four other network namespaces that the
//! client enters. It counts short connections and UDP through a child cgroup, so it sees only the lasting TCP
//! connections of a process that moves to another cgroup, as a snap does. Name lookups do not count.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::fault::Contact;
use crate::id::{Inode, ProcessId};
use crate::inject::{Exchange, Flow, PeerConnection, Sample};
use crate::linux::netlink::sockets::{Socket, TcpState, TcpTimer};

/// The longest time for which Linux delays an ACK.
const MAX_ACK_DELAY: Duration = Duration::from_millis(200);
/// Two samples of one timer can disagree by this much about when it expires.
const TIMER_JITTER: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Activity {
    exchanges: Vec<TimedExchange>,
    /// Every connection with the peer that a sample has shown as connecting or established.
    pub(crate) connections: Vec<Connection>,
    /// The positions in `connections` of those that the client has not closed, by inode.
    open: HashMap<Inode, usize>,
    sample_times: Vec<Duration>,
    /// The samples without [`Sample::has_skipped_search`]. Only the warm-up needs these.
    #[serde(skip)]
    complete_sample_times: Vec<Duration>,
    /// The [`Sample::other_servers`], each with the last sample that had it.
    pub(crate) other_servers: BTreeMap<SocketAddr, Duration>,
    /// See [`Sample::blind_spot`].
    pub(super) blind_spot: Option<String>,
    /// The first [`Sample::outside_scope`].
    pub(super) outside_scope: Option<String>,
    /// The latest [`Sample::listening_port`].
    pub(crate) listening_port: Option<u16>,
    /// See [`Sample::has_whole_namespace`].
    pub(super) has_whole_namespace: bool,
    /// The [`Sample::bystanders`], each with the last sample that had it.
    #[serde(skip)]
    pub(super) bystanders: BTreeMap<(ProcessId, String), Duration>,
    /// The other programs that count as part of the client.
    pub(crate) followed: Vec<String>,
}

/// An exchange that happened between the samples at `after` and `before`.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct TimedExchange {
    pub(crate) after: Duration,
    pub(crate) before: Duration,
    pub(crate) exchange: Exchange,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Connection {
    /// Its state in the last sample that had it.
    pub(crate) last: PeerConnection,
    pub(crate) first_seen: Duration,
    pub(crate) last_seen: Duration,
    /// The last sample in which neither end had closed or reset it.
    pub(crate) last_established: Duration,
    /// The first sample after the client closed it.
    pub(crate) closed: Option<Duration>,
    /// The samples that showed new data from the peer.
    pub(crate) receipts: Vec<Duration>,
    transfers: Vec<Transfer>,
    pub(crate) waits: Vec<Wait>,
    /// The samples in which its timer changed.
    timers: Vec<TimerChange>,
}

/// The new data that one sample has shown on a connection.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Transfer {
    pub(super) at: Duration,
    pub(crate) bytes_written: u64,
    pub(super) segments_sent: u64,
    /// A message that fills several segments counts once.
    pub(super) messages_received: u64,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct TimerChange {
    at: Duration,
    timer: Option<TcpTimer>,
    expiry: Duration,
}

/// The samples in which the client's last write had no reply. The next write begins a new wait.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Wait {
    pub(crate) from: Duration,
    pub(crate) until: Duration,
    /// The period in which written data stayed unacknowledged. It can start before `from`.
    pub(super) unacknowledged: Option<Span>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Span {
    pub(super) from: Duration,
    pub(super) until: Duration,
}

impl Activity {
    /// Times must increase.
    pub(crate) fn add(&mut self, at: Duration, sample: Sample) {
        let after = self.last_sample();
        self.sample_times.push(at);
        if !sample.has_skipped_search {
            self.complete_sample_times.push(at);
        }
        self.exchanges.extend(sample.exchanges.into_iter().map(|exchange| TimedExchange {
            after,
            before: at,
            exchange,
        }));
        self.other_servers.extend(sample.other_servers.into_iter().map(|server| (server, at)));
        self.blind_spot = sample.blind_spot;
        self.outside_scope = self.outside_scope.take().or(sample.outside_scope);
        self.listening_port = sample.listening_port.or(self.listening_port);
        self.has_whole_namespace = sample.has_whole_namespace;
        self.bystanders.extend(sample.bystanders.into_iter().map(|program| (program, at)));

        let mut previous = std::mem::take(&mut self.open);
        for seen in sample.connections {
            let inode = seen.tcp.inode;
            let position = match previous.remove(&inode) {
                Some(position) => position,
                None if matches!(seen.tcp.state, TcpState::SynSent | TcpState::Established) => {
                    self.connections.push(Connection::new(at, &seen));
                    self.connections.len() - 1
                }
                None => continue,
            };
            self.connections[position].update(at, seen);
            self.open.insert(inode, position);
        }
        for position in previous.into_values() {
            self.connections[position].closed = Some(at);
        }
    }

    /// The traffic with the peers only, of which those at `failing` remain peers.
    pub(crate) fn focused_on(&self, failing: &BTreeSet<SocketAddr>) -> Self {
        let mut focused = self.clone();
        focused.exchanges.retain(|timed| timed.exchange.is_peer);
        for TimedExchange { exchange, .. } in &mut focused.exchanges {
            exchange.is_peer = failing.contains(&exchange.contact.endpoint);
        }

        focused.connections.retain(|connection| failing.contains(&connection.last.tcp.remote));
        let open = focused.connections.iter().enumerate().filter(|(_, connection)| connection.closed.is_none());
        focused.open = open.map(|(position, connection)| (connection.last.tcp.inode, position)).collect();
        focused
    }

    pub(crate) fn last_sample(&self) -> Duration {
        self.sample_times.last().copied().unwrap_or_default()
    }

    pub(crate) fn samples_since(&self, time: Duration) -> &[Duration] {
        &self.sample_times[self.sample_times.partition_point(|at| *at < time)..]
    }

    /// The first sample that was read after `time`, and has all processes that the client had by then.
    pub(crate) fn first_complete_sample_after(&self, time: Duration) -> Option<Duration> {
        // Skip the first sample, which may have been read long before its timestamp.
        let first = self.samples_since(time).first()?;
        self.complete_sample_times.iter().copied().find(|at| at > first)
    }

    pub(crate) fn exchanges(&self, flow: Flow) -> impl DoubleEndedIterator<Item = &TimedExchange> {
        self.exchanges.iter().filter(move |timed| timed.exchange.flow == flow)
    }

    /// The peers with which the client has exchanged anything after `since`.
    pub(crate) fn peer_contacts(&self, since: Duration) -> BTreeSet<Contact> {
        self.contacts(true, since)
    }

    /// The same for all other endpoints.
    pub(crate) fn other_contacts(&self, since: Duration) -> BTreeSet<Contact> {
        self.contacts(false, since)
    }

    fn contacts(&self, of_peers: bool, since: Duration) -> BTreeSet<Contact> {
        let recent = &self.exchanges[self.exchanges.partition_point(|timed| timed.after < since)..];
        recent.iter().filter(|timed| timed.exchange.is_peer == of_peers).map(|timed| timed.exchange.contact).collect()
    }

    /// Whether the client is known to have contacted the peer at all.
    pub(crate) fn has_contacted_peer(&self) -> bool {
        self.exchanges.iter().any(|timed| timed.exchange.is_peer)
    }

    /// Whether a server at `endpoint` has accepted a connection or data.
    pub(crate) fn has_accepted(&self, endpoint: SocketAddr) -> bool {
        self.exchanges(Flow::Delivered).any(|timed| timed.exchange.contact.endpoint == endpoint)
    }

    pub(crate) fn has_peer_answered(&self) -> bool {
        self.exchanges(Flow::Received).any(|timed| timed.exchange.is_peer)
            || self.connections.iter().any(|connection| connection.last.tcp.is_established())
    }

    /// The open connections that the client has written to or read from after `since`.
    pub(super) fn connections_used_since(&self, since: Duration) -> impl Iterator<Item = &Connection> {
        self.open_connections().filter(move |connection| {
            connection.current_wait().is_some_and(|wait| wait.from > since) || connection.receipts.last() > Some(&since)
        })
    }

    pub(crate) fn open_connections(&self) -> impl Iterator<Item = &Connection> {
        self.open.values().map(|position| &self.connections[*position])
    }

    /// For how long the oldest connection with the peer has been open.
    pub(crate) fn oldest_connection_age(&self) -> Duration {
        self.open_connections().map(Connection::lifetime).max().unwrap_or_default()
    }

    /// The longest life of a connection with the peer that the client has closed.
    pub(crate) fn longest_closed_lifetime(&self) -> Duration {
        let closed = self.connections.iter().filter(|connection| connection.closed.is_some());
        closed.map(Connection::lifetime).max().unwrap_or_default()
    }

    /// The longest time for which a connection has waited for a reply that then came.
    pub(crate) fn slowest_reply(&self) -> Duration {
        let of = |connection: &Connection| {
            let answered = connection.waits.iter().filter(|wait| connection.receipts.last() > Some(&wait.until));
            answered.map(|wait| wait.until.saturating_sub(wait.from)).max()
        };
        self.connections.iter().filter_map(of).max().unwrap_or_default()
    }

    /// Whether a write that a sample had shown by `time` still has no reply.
    pub(crate) fn has_unanswered_write_by(&self, time: Duration) -> bool {
        self.open_connections().filter_map(Connection::current_wait).any(|wait| wait.from <= time)
    }

    /// Whether there is a connection that the client has written to or read from after `since`, and each of those waits
    /// for the reply to a request that the peer has acknowledged.
    pub(crate) fn are_requests_acknowledged(&self, since: Duration) -> bool {
        let is_acknowledged = |connection: &Connection| {
            connection.current_wait().is_some_and(|wait| wait.from > since) && !connection.last.tcp.is_unacknowledged()
        };
        let mut used = self.connections_used_since(since).peekable();
        used.peek().is_some() && used.all(is_acknowledged)
    }
}

impl Connection {
    fn new(at: Duration, seen: &PeerConnection) -> Self {
        let tcp = Socket {
            written: 0,
            acknowledged: 0,
            received: 0,
            bare_acks: 0,
            segments_sent: 0,
            segments_received: 0,
            ..seen.tcp
        };
        Self {
            last: PeerConnection { tcp, ..seen.clone() },
            first_seen: at,
            last_seen: at,
            last_established: at,
            closed: None,
            receipts: Vec::new(),
            transfers: Vec::new(),
            waits: Vec::new(),
            timers: Vec::new(),
        }
    }

    /// What the samples later than `after` and up to `until` have shown.
    pub(crate) fn transfers(&self, after: Duration, until: Duration) -> &[Transfer] {
        let later = &self.transfers[self.transfers.partition_point(|transfer| transfer.at <= after)..];
        &later[..later.partition_point(|transfer| transfer.at <= until)]
    }

    /// The longest time for which its keepalive timer was seen to be set, if that timer is pending now.
    pub(super) fn keepalive_time(&self) -> Option<Duration> {
        let is_keepalive = |change: &&TimerChange| change.timer == Some(TcpTimer::Keepalive);
        self.timers.last().filter(is_keepalive)?;
        self.timers.iter().filter(is_keepalive).map(|change| change.expiry.saturating_sub(change.at)).max()
    }

    /// The timer that was pending at this time, and how long it still had to run.
    pub(crate) fn timer_at(&self, at: Duration) -> Option<(TcpTimer, Duration)> {
        let change = self.timers.iter().rfind(|change| change.at <= at)?;
        Some((change.timer?, change.expiry.saturating_sub(at)))
    }

    pub(super) fn lifetime(&self) -> Duration {
        self.last_seen.saturating_sub(self.first_seen)
    }

    pub(super) fn current_wait(&self) -> Option<Wait> {
        self.waits.last().copied().filter(|wait| wait.until == self.last_seen && self.closed.is_none())
    }

    fn update(&mut self, at: Duration, seen: PeerConnection) {
        let before = self.last.tcp;
        let now = seen.tcp;
        let earlier_wait = self.current_wait();
        let has_written = now.written > before.written;
        let has_received = now.received > before.received;
        let is_waiting =
            now.is_established() && (is_unanswered(&before, &now, earlier_wait) || now.is_unacknowledged());
        let continued = earlier_wait.filter(|_| is_waiting && !has_written && !has_received);
        // A busy connection has a new wait in each sample. Dropping those bounds the list.
        if continued.is_some() || earlier_wait.is_some_and(|wait| wait.from == wait.until) {
            self.waits.pop();
        }
        if is_waiting {
            let earlier = earlier_wait.and_then(|wait| wait.unacknowledged);
            let unacknowledged = if now.is_unacknowledged() {
                let is_same_data = before.is_unacknowledged() && now.acknowledged == before.acknowledged;
                Some(Span { from: earlier.filter(|_| is_same_data).map_or(at, |span| span.from), until: at })
            } else {
                continued.and(earlier)
            };
            let from = continued.map_or(self.time_of_write(at, &now), |wait| wait.from);
            self.waits.push(Wait { from, until: at, unacknowledged });
        }
        if has_received {
            self.receipts.push(at);
        }
        if has_written || has_received {
            self.transfers.push(Transfer::between(at, &before, &now));
        }
        self.update_timer(at, &now);
        if now.is_established() {
            self.last_established = at;
        }
        self.last = seen;
        self.last_seen = at;
    }

    /// drill finds a process late if it has moved to another cgroup, so the first sample can show an old write.
    fn time_of_write(&self, at: Duration, now: &Socket) -> Duration {
        match now.ms_since_sent {
            Some(ms) if at == self.first_seen => at.saturating_sub(Duration::from_millis(ms.into())),
            _ => at,
        }
    }

    fn update_timer(&mut self, at: Duration, now: &Socket) {
        let (timer, left) = now.timer.unzip();
        let expiry = left.map_or_default(|left| at + left);
        let is_same = |last: &TimerChange| last.timer == timer && last.expiry.abs_diff(expiry) <= TIMER_JITTER;
        if !self.timers.last().is_some_and(is_same) {
            self.timers.push(TimerChange { at, timer, expiry });
        }
    }
}

impl Transfer {
    fn between(at: Duration, before: &Socket, now: &Socket) -> Self {
        let bytes_received = now.received.saturating_sub(before.received);
        let segments_received = u64::from(now.segments_received.wrapping_sub(before.segments_received));
        let full_segments = bytes_received / u64::from(now.segment_size.max(1));
        Self {
            at,
            bytes_written: now.written.saturating_sub(before.written),
            segments_sent: now.segments_sent.wrapping_sub(before.segments_sent).into(),
            messages_received: segments_received.saturating_sub(full_segments).max(bytes_received.min(1)),
        }
    }
}

/// Whether the client has written after the last data that it received.
fn is_unanswered(before: &Socket, now: &Socket, earlier_wait: Option<Wait>) -> bool {
    let has_written = now.written > before.written;
    let has_received = now.received > before.received;
    // If a write and a receipt fall into one tick, the ACK shows their order. A write after the receipt carries that
    // ACK. Otherwise it is sent alone, possibly after a delay. Only the first reply always gets its own ACK.
    let is_first_reply = has_received && before.received == 0 && earlier_wait.is_some();
    let has_bare_ack = now.bare_acks.wrapping_sub(before.bare_acks) > u32::from(is_first_reply);
    let has_received_last = now.has_sent_last.map_or(has_bare_ack, |has_sent_last| !has_sent_last);
    match (has_written, has_received) {
        (true, true) => !has_received_last,
        (true, false) => true,
        (false, true) => false,
        (false, false) => earlier_wait.is_some_and(|wait| !has_received_last || wait.until > wait.from + MAX_ACK_DELAY),
    }
}
