//! How the client uses the peer: for requests, for a stream such as a watch, or only to send.
//!
//! Only its normal work before the fault shows this, because a failure changes what it sends.

use std::collections::BTreeSet;

use super::activity::{Connection, Span, Transfer};
use super::{Evidence, FaultHistory};
use crate::inject::Flow;

/// The most that the reader of a stream writes for each message. An HTTP/2 client answers data with a window update and a
/// ping, which take 30 bytes, or up to 59 with TLS.
const MAX_CONTROL_BYTES: u64 = 64;
/// A single message, write or receipt may be an exception, such as a heartbeat or the end of a long reply.
const REPEATED: usize = 2;

impl Evidence<'_> {
    fn normal_transfers<'c>(&self, connection: &'c Connection) -> impl Iterator<Item = &'c Transfer> + use<'c> {
        let FaultHistory { working_since, requested, .. } = *self.fault;
        connection.transfers.iter().filter(move |transfer| working_since < transfer.at && transfer.at <= requested)
    }

    /// Whether the peer keeps sending messages that the client has not asked for.
    pub(super) fn is_stream(&self, connection: &Connection) -> bool {
        let mut receipts = 0;
        let mut messages = 0;
        let mut segments_sent = 0;
        let mut bytes_written = 0;
        for transfer in self.normal_transfers(connection) {
            receipts += usize::from(transfer.messages_received > 0);
            messages += transfer.messages_received;
            segments_sent += transfer.segments_sent;
            bytes_written += transfer.bytes_written;
        }

        // Each segment of the client, such as a request or a ping, explains one message.
        let unrequested = messages.saturating_sub(segments_sent);
        receipts >= REPEATED && unrequested >= REPEATED as u64 && bytes_written <= unrequested * MAX_CONTROL_BYTES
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
            writes.extend(self.normal_transfers(connection).filter(|one| one.bytes_written > 0).map(|one| one.at));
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
    pub(in crate::drill) fn relies_on_tcp_to_notice(&self) -> bool {
        let limit = self.limits.notice.unwrap_or(self.fault.down);
        let mut used = self.sockets.connections_used_since(self.fault.working_since).peekable();
        self.only_sends()
            || (used.peek().is_some()
                && used.all(|connection| connection.keepalive_time().is_some_and(|time| time < limit)))
    }
}
