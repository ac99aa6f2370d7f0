//! Advice for the user on a round. drill cannot know the client's settings, so each hint starts from what it has seen.

use super::activity::Connection;
use super::measured::Measured;
use super::stalls::{Stall, Stalled};
use super::{Doubt, Evidence, MARGIN};
use crate::drill::spec::DrillKind;
use crate::inject::Flow;

impl Evidence<'_> {
    /// `stall` is the first one that has lasted too long.
    pub(super) fn hint(&self, measured: &Measured, stall: Option<&Stall>) -> Option<&'static str> {
        let is_late = self.late_notice(measured, None).is_some();
        let has_excessive_gap = self.excessive_gap().is_some();
        let recovers_late = self.late_recovery(measured, None).is_some();

        let is_usual_pace = measured.works_without_error() && self.pace.period + MARGIN >= measured.silence;
        if is_usual_pace && (is_late || has_excessive_gap) {
            return Some("the client's operations are too far apart for this limit");
        }
        if measured.hangs() {
            return Some(self.hang_hint(stall));
        }
        // Otherwise a slow reconnect is in the background, and harms nothing.
        let is_blocked = recovers_late || stall.is_some_and(|stall| stall.connection().is_none());
        if is_blocked && self.has_stuck_reconnect() {
            return Some("a new connection got no reply in time; check that the connect timeout covers the handshake");
        }
        if recovers_late {
            return Some(self.recovery_hint());
        }
        if is_late {
            return Some("the client reacted, but too late; shorten its timeouts, or retry less");
        }
        if let Some(stall) = stall {
            return Some(self.stall_hint(stall));
        }
        if has_excessive_gap {
            return Some(self.gap_hint());
        }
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
        } else if self.fault.kind == DrillKind::DeadProcess {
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
        if self.fault.kind == DrillKind::DeadProcess {
            return self
                .sockets
                .exchanges(Flow::Sent)
                .any(|timed| timed.exchange.is_peer && during.contains(&timed.after));
        }
        self.sockets.connections.iter().any(|connection| connection.closed.is_some_and(|at| during.contains(&at)))
    }

    /// Whether the client opened a connection under the fault, and then waited too long for any data on it.
    fn has_stuck_reconnect(&self) -> bool {
        let limit = self.limits.notice.unwrap_or(self.fault.down / 2);
        self.sockets.connections.iter().any(|connection| {
            let first_data = connection.receipts.first().copied().unwrap_or(connection.last_seen);
            connection.first_seen > self.fault.injected && first_data > connection.first_seen + limit
        })
    }

    fn recovery_hint(&self) -> &'static str {
        let stalls = self.stalls_after_fault();
        let is_old = |connection: &Connection| connection.first_seen <= self.fault.injected;
        let holds_dead_connection = stalls.iter().any(|stall| stall.is_open && stall.connection().is_some_and(is_old));
        let since = self.fault.earliest_recovery() + MARGIN;
        if holds_dead_connection {
            "the client kept a dead connection; close it after a timeout instead of reusing it, or check its HTTP/2 \
             or gRPC pings"
        } else if self.sockets.peer_contacts(since).is_empty() {
            "the client stopped contacting the peer; check that it reconnects after an error, and how long it backs off"
        } else {
            "the client was slow to use the peer again; check its timeouts and its backoff between attempts"
        }
    }

    /// For a client that noticed the fault and recovered in time, apart from this stall.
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

    fn gap_hint(&self) -> &'static str {
        let during = self.fault.active..self.fault.ended();
        let mut sent = self.sockets.exchanges(Flow::Sent).filter(|timed| during.contains(&timed.after));
        if self.is_down_throughout() && !sent.any(|timed| self.is_with_other_server(timed.exchange)) {
            "the client tried no other server; check that it has all endpoints and switches after an error"
        } else {
            "the client was slow to work without the peer; check its timeouts and its backoff between attempts"
        }
    }

    pub(super) fn untested_hint(&self, doubt: Option<Doubt>) -> Option<&'static str> {
        let fault = self.fault;
        fault.evidence.early_ends.is_empty().then_some(match (doubt, fault.kind) {
            _ if self.sockets.outside_scope.is_some() => "run the drill without --jobs and --scope",
            _ if self.server_instead_of_peer().is_some() => {
                "make the client use the peer first, or name its server; increase --settle if it uses the peer rarely"
            }
            _ if fault.missed_error.is_some() => "match errors with --error, or this line with --ok if it is a success",
            (Some(Doubt::NoSource), _) if !self.trace.operations().is_empty() => {
                "if a successful reply or run can contain an error, match it with --error"
            }
            (Some(Doubt::NoSource), _) => "if the client prints errors or its status on stdout, use --ok and --error",
            (Some(Doubt::NoEvidence), _) => {
                "the client must stay in drill's cgroup; `playdead doctor` checks that this host can create one"
            }
            (Some(Doubt::PeerUnused), _) => {
                "name the server that the client uses, or increase --settle if it uses this one rarely"
            }
            (_, DrillKind::Forgotten) => "if the client connects for each operation, leave forgotten out of --kinds",
            _ if fault.evidence.contacted.is_some() => "check the peer's address and port",
            _ => "check the peer's address and port, and that the client's traffic passes the target (see --inside)",
        })
    }
}
