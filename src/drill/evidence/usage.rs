//! How the client uses the peer: for requests, for a stream such as a watch, or only to send.
//!
//! Only its normal work before the fault shows this, because a failure changes what it sends.
//!
//! A connection is a stream if at least two messages arrived that the client had not asked for, and the client wrote at
//! most 64 bytes for each. So a stream with fewer than two messages within `--down` looks idle, a consumer that
//! acknowledges every message counts as sending requests, and very short requests whose replies come in several writes
//! can look like a stream. A connection with both a watch and requests counts as one or the other.

use std::collections::BTreeSet;
use std::time::Duration;

use super::activity::{Activity, Connection, Span, Transfer};
use super::{Evidence, Pace, Trace};
use crate::inject::Flow;

/// The most that the reader of a stream writes for each message. An HTTP/2 client answers data with a window update and a
/// ping, which take 30 bytes, or up to 59 with TLS.
const MAX_CONTROL_BYTES: u64 = 64;
/// A single message, write or receipt may be an exception, such as a heartbeat or the end of a long reply.
const REPEATED: usize = 2;

/// Whether the peer keeps sending messages that the client has not asked for, and the client sends little else.
pub(super) fn is_stream(transfers: &[Transfer]) -> bool {
    let bytes_written: u64 = transfers.iter().map(|transfer| transfer.bytes_written).sum();
    has_unrequested_messages(transfers) && bytes_written <= count_unrequested(transfers) * MAX_CONTROL_BYTES
}

pub(super) fn has_unrequested_messages(transfers: &[Transfer]) -> bool {
    let receipts = transfers.iter().filter(|transfer| transfer.messages_received > 0).count();
    receipts >= REPEATED && count_unrequested(transfers) >= REPEATED as u64
}

/// Each segment of the client, such as a request or a ping, explains one message.
fn count_unrequested(transfers: &[Transfer]) -> u64 {
    let messages: u64 = transfers.iter().map(|transfer| transfer.messages_received).sum();
    let segments_sent: u64 = transfers.iter().map(|transfer| transfer.segments_sent).sum();
    messages.saturating_sub(segments_sent)
}

fn longest_interval(times: &[Duration], trace: &Trace) -> Duration {
    times.windows(2).map(|pair| trace.pauses.unpaused(pair[0], pair[1])).max().unwrap_or_default()
}

impl Activity {
    /// The open connections whose traffic after `since` shows a stream.
    pub(crate) fn count_streams(&self, since: Duration) -> usize {
        let now = self.last_sample();
        self.connections_used_since(since).filter(|connection| is_stream(connection.transfers(since, now))).count()
    }

    /// The samples after `since` that show data from the peer, or from a server on one of `server_ports`.
    pub(crate) fn server_receipts(&self, server_ports: &BTreeSet<u16>, since: Duration) -> Vec<Duration> {
        let mut receipts = Vec::new();
        for timed in self.exchanges(Flow::Received) {
            let is_server = timed.exchange.is_peer || server_ports.contains(&timed.exchange.contact.endpoint.port());
            if is_server && timed.after >= since {
                receipts.push(timed.before);
            }
        }
        receipts
    }

    /// Whether a service kept succeeding after `since` without any of these `receipts` from its servers. An example is
    /// a database whose supervisor renews a lease.
    pub(crate) fn has_sparse_traffic(&self, receipts: &[Duration], since: Duration, trace: &Trace, pace: Pace) -> bool {
        let times = [&[since], receipts, &[self.last_sample()]].concat();
        longest_interval(&times, trace) > pace.stall()
    }

    /// The longest interval of such traffic, if it has repeated. In a whole namespace, traffic that is unrelated to the
    /// requests may be that of any program, so it has no period.
    pub(crate) fn slow_traffic_period(&self, receipts: &[Duration], trace: &Trace, pace: Pace) -> Option<Duration> {
        let longest = longest_interval(receipts, trace);
        (longest > pace.stall() && !self.has_whole_namespace).then_some(longest)
    }

    pub(crate) fn has_received_from_peer(&self, since: Duration) -> bool {
        self.exchanges(Flow::Received).any(|timed| timed.exchange.is_peer && timed.after >= since)
    }
}

impl Evidence<'_> {
    fn normal_transfers<'c>(&self, connection: &'c Connection) -> &'c [Transfer] {
        connection.transfers(self.fault.working_since, self.fault.requested)
    }

    pub(crate) fn is_stream(&self, connection: &Connection) -> bool {
        is_stream(self.normal_transfers(connection))
    }

    /// The silence that the fault causes on a stream.
    pub(super) fn stream_silence(&self, connection: &Connection) -> Option<Span> {
        if !self.is_stream(connection) {
            return None;
        }
        let (before, after) =
            connection.receipts.split_at(connection.receipts.partition_point(|at| *at <= self.fault.active));
        Some(Span { from: *before.last()?, until: after.first().copied().unwrap_or(connection.last_established) })
    }

    /// Whether the client's work includes writes to the peer, other than the control traffic of a stream.
    pub(super) fn sends_requests(&self) -> bool {
        let mut stream_writes = BTreeSet::new();
        let mut other_writes = BTreeSet::new();
        let mut has_stream = false;
        for connection in &self.sockets.connections {
            let is_stream = self.is_stream(connection);
            let writes = if is_stream { &mut stream_writes } else { &mut other_writes };
            writes
                .extend(self.normal_transfers(connection).iter().filter(|one| one.bytes_written > 0).map(|one| one.at));
            has_stream |= is_stream;
        }
        if !has_stream {
            return self.has_peer_traffic_before_fault(Flow::Sent);
        }

        // Short connections and UDP appear only as exchanges, which a stream's own writes also cause.
        let sent = self.before_fault(Flow::Sent).filter(|timed| timed.exchange.is_peer).map(|timed| timed.before);
        other_writes.extend(sent.filter(|at| !stream_writes.contains(at)));
        other_writes.len() >= REPEATED
    }

    /// Whether the client gets no replies, like a log shipper.
    pub(super) fn only_sends(&self) -> bool {
        self.has_peer_traffic_before_fault(Flow::Sent) && !self.has_peer_traffic_before_fault(Flow::Received)
    }

    /// Whether the client is set up to learn of a dead host from TCP, which reports nothing while a process only hangs.
    pub(crate) fn relies_on_tcp_to_notice(&self) -> bool {
        let limit = self.limits.notice;
        let mut used = self.sockets.connections_used_since(self.fault.working_since).peekable();
        self.only_sends()
            || (used.peek().is_some()
                && used.all(|connection| connection.keepalive_time().is_some_and(|time| time < limit)))
    }
}
