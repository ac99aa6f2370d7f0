//! Advice for the user on a round. drill cannot know the client's settings, so each hint starts from what it has seen.

use std::time::Duration;

use crate::drill::evidence::{Connection, Evidence, MARGIN, Measured, Stall, Stalled};
use crate::drill::options::DrillKind;
use crate::inject::Flow;

const BLOCKING_RECONNECT: &str =
    "a new connection got no reply in time; check that the connect timeout covers the handshake";

/// Whether the client's work waited, and not only one of its connections.
fn is_of_client(stall: &Stall) -> bool {
    stall.connection().is_none()
}

/// When a connection got its first data, or else until when it waited for that.
fn first_data(connection: &Connection) -> Duration {
    connection.receipts.first().copied().unwrap_or(connection.last_seen)
}

impl Evidence<'_> {
    /// Explains a limit that has failed. `during` and `after` are the overdue stalls under the fault and after it.
    pub(super) fn failed_hint(&self, measured: &Measured, during: &[Stall], after: &[Stall]) -> &'static str {
        if self.fault.kind == DrillKind::StartAlone {
            return "the client must also start without its server; retry the first connection, and whatever it sets up once";
        }
        let is_late = self.late_notice(measured, None).is_some();
        let has_excessive_gap = self.excessive_gap().is_some();
        let is_recovery_judged = self.is_recovery_judged(after);
        let recovers_late = is_recovery_judged && self.late_recovery(measured, None).is_some();
        let after = if is_recovery_judged { after } else { &[] };
        let stall = during.first().or(after.first());

        let is_usual_pace = measured.works_without_error() && self.pace.period + MARGIN >= measured.silence;
        if is_usual_pace && (is_late || has_excessive_gap) {
            return "the client's operations are too far apart for this limit";
        }
        if is_late && measured.hangs() {
            return self.hang_hint(stall);
        }

        // Otherwise a slow reconnect is in the background, and harms nothing.
        let is_blocked_during = during.first().is_some_and(is_of_client) && self.has_stuck_reconnect();
        let is_blocked_after =
            (recovers_late || after.first().is_some_and(is_of_client)) && self.has_reconnect_beyond_recovery_limit();
        if is_blocked_during || is_blocked_after {
            return BLOCKING_RECONNECT;
        }

        if recovers_late {
            self.recovery_hint()
        } else if is_late {
            "the client reacted, but too late; shorten its timeouts, or retry less"
        } else if let Some(stall) = stall {
            self.stall_hint(stall)
        } else if has_excessive_gap {
            self.gap_hint(measured)
        } else if self.returning_errors().is_some() {
            "the client keeps sending some requests to the failed peer; retry them on another server"
        } else {
            "the client exited instead of reconnecting; check that it handles connection errors"
        }
    }

    /// Points out what the round may not have tested.
    pub(super) fn passed_hint(&self) -> Option<&'static str> {
        if matches!(self.fault.kind, DrillKind::HungProcess | DrillKind::DeadHost) && self.has_tested_only_connecting()
        {
            return Some(
                "the fault interrupted no open connection, so a connect timeout may be enough to pass; use a slower \
                 operation, such as a query that sleeps",
            );
        }
        if self.has_stuck_reconnect() {
            return Some("a new connection got no reply in time; drill assumes that no operation waited for it");
        }
        None
    }

    /// For a client that showed no reaction under the fault.
    fn hang_hint(&self, stall: Option<&Stall>) -> &'static str {
        let waits_on_stream = stall.and_then(Stall::connection).is_some_and(|connection| self.is_stream(connection));
        if self.has_retried() {
            "the client kept retrying without reporting an error; limit the number or total time of its retries"
        } else if self.fault.kind.is_dead_process() {
            "the client reported no error and did not reconnect; it may be ignoring the closed connection"
        } else if waits_on_stream {
            "the client waited on a silent stream; check its pings or heartbeats, since request timeouts do not apply"
        } else if self.fault.kind == DrillKind::HungProcess {
            "nothing ended the wait for a reply; check the client's request timeout, since server-side timeouts and \
             TCP settings cannot detect a hung process"
        } else {
            "nothing ended the wait for the peer; check the client's request timeout, or its TCP_USER_TIMEOUT, \
             keepalive and connect timeout"
        }
    }

    /// Whether the client itself gave up a connection under the fault, or connected to the peer again and was refused.
    fn has_retried(&self) -> bool {
        let during = self.fault.active + MARGIN..self.fault.ended();
        if self.fault.kind.is_dead_process() {
            return self
                .sockets
                .exchanges(Flow::Sent)
                .any(|timed| timed.exchange.is_peer && during.contains(&timed.after));
        }
        self.sockets.connections.iter().any(|connection| connection.closed.is_some_and(|at| during.contains(&at)))
    }

    /// Whether the client opened a connection under the fault, and then waited too long for any data on it.
    fn has_stuck_reconnect(&self) -> bool {
        self.stuck_reconnects().next().is_some()
    }

    /// The same for a wait that also used up the time for the recovery.
    fn has_reconnect_beyond_recovery_limit(&self) -> bool {
        let deadline = self.fault.recovery_start() + self.limits.for_recovery();
        self.stuck_reconnects().any(|connection| first_data(connection) + MARGIN > deadline)
    }

    fn stuck_reconnects(&self) -> impl Iterator<Item = &Connection> {
        let limit = self.limits.notice;
        self.sockets.connections.iter().filter(move |connection| {
            connection.first_seen > self.fault.injected && first_data(connection) > connection.first_seen + limit
        })
    }

    /// Whether the client reported errors after the recovery limit, although the peer had answered it before that.
    fn fails_despite_replies(&self) -> bool {
        let since = self.fault.earliest_recovery();
        let deadline = (self.fault.recovery_start() + self.limits.for_recovery()).saturating_sub(self.pace.stall());
        let mut received = self.sockets.exchanges(Flow::Received);
        self.trace.first_error(deadline).is_some()
            && received.any(|timed| timed.exchange.is_peer && (since..deadline).contains(&timed.after))
    }

    fn recovery_hint(&self) -> &'static str {
        let stalls = self.stalls_after_fault();
        let is_old = |connection: &Connection| connection.first_seen <= self.fault.injected;
        let holds_dead_connection = stalls.iter().any(|stall| stall.is_open && stall.connection().is_some_and(is_old));
        let since = self.fault.earliest_recovery() + MARGIN;
        if holds_dead_connection {
            "the client kept a dead connection; close it after a timeout instead of reusing it, or check its HTTP/2 \
             or gRPC pings"
        } else if self.fails_despite_replies() {
            "the peer answered again, but the client kept reporting errors; check for state that outlives a failure, \
             such as a broken connection in a pool"
        } else if self.sockets.peer_contacts(since).is_empty() {
            "the client stopped contacting the peer; check that it reconnects after an error, and how long it backs off"
        } else {
            "the client was slow to use the peer again; check its timeouts and its backoff between attempts"
        }
    }

    /// For a client that has met the limits for noticing and recovering, apart from this stall.
    fn stall_hint(&self, stall: &Stall) -> &'static str {
        match stall.subject {
            Stalled::Output => {
                "the client noticed the fault, but its next call blocked or retried silently; check that each call's \
                 deadline includes reconnecting"
            }
            Stalled::Connection(connection) if connection.closed.is_some() && !stall.is_open => {
                "the client gave up this connection, but too late; shorten its timeout, or allow it with --stuck-within"
            }
            Stalled::Connection(connection) if self.is_stream(connection) => {
                "the client kept a silent stream open; check its pings or heartbeats, or allow slow ones with \
                 --stuck-within"
            }
            Stalled::Connection(_) => {
                "this connection kept waiting; check the timeouts of pooled and background operations, or allow a \
                 monitor more time with --stuck-within"
            }
            Stalled::Operation | Stalled::Unobserved => {
                "some operations hung; check the timeouts for connecting, for the pool and for retries"
            }
        }
    }

    fn gap_hint(&self, measured: &Measured) -> &'static str {
        let during = self.fault.active..self.fault.ended();
        let mut sent = self.sockets.exchanges(Flow::Sent).filter(|timed| during.contains(&timed.after));
        let is_pinned = self.is_down_throughout() && !sent.any(|timed| self.is_with_other_server(timed.exchange));
        if is_pinned && measured.hangs() {
            "the client waited for the peer and tried no other server; check that it has all endpoints, and a timeout \
             below --max-gap"
        } else if is_pinned {
            "the client tried no other server; check that it has all endpoints and switches after an error"
        } else {
            "the client was slow to work without the peer; check its timeouts and its backoff between attempts"
        }
    }
}
