//! Finds what waits for the peer: operations, connections and the client's output. Other threads of the client may
//! succeed meanwhile.

use std::time::Duration;

use super::activity::{Connection, Span, TimedExchange, Wait};
use super::{Assume, Evidence};
use crate::inject::Flow;

#[derive(Clone, Copy)]
pub(crate) enum Stalled<'a> {
    /// A request, or a run of a command.
    Operation,
    /// A long-running client that sends requests, but reports neither a success nor an error.
    Output,
    Connection(&'a Connection),
    /// Whatever a pause may have hidden.
    Unobserved,
}

/// A time without progress.
#[derive(Clone, Copy)]
pub(crate) struct Stall<'a> {
    pub(crate) subject: Stalled<'a>,
    pub(crate) from: Duration,
    pub(crate) until: Duration,
    /// Whether it has not ended yet.
    pub(crate) is_open: bool,
}

impl<'a> Stall<'a> {
    pub(crate) fn connection(&self) -> Option<&'a Connection> {
        if let Stalled::Connection(connection) = self.subject { Some(connection) } else { None }
    }

    pub(crate) fn length(&self) -> Duration {
        self.until.saturating_sub(self.from)
    }
}

impl<'a> Evidence<'a> {
    /// The stalls under the fault, of operations, the output and the connections from before it. A connection that the
    /// client writes to again is not stalled, because each request on a multiplexed one may have its own timeout.
    pub(crate) fn stalls_during_fault(&self) -> Vec<Stall<'a>> {
        let of_wait = |connection, wait: &Wait| {
            let until = if self.expects_reply(connection, wait) { wait.until } else { wait.unacknowledged?.until };
            Some(Span { from: wait.from, until })
        };
        let end = self.fault.ended();
        let stalls = self.connection_stalls(self.old_connection_cutoff(), of_wait).chain(self.operation_stalls(end));
        self.measure(stalls.chain(self.output_stalls()), self.injection(), end)
    }

    /// The silences of a long-running client that sends requests, once it has shown a reaction to the fault. The time
    /// until its first error is measured separately. A stream has nothing to report while its server is down.
    fn output_stalls(&self) -> Vec<Stall<'a>> {
        if !self.trace.operations().is_empty() || !self.sends_requests() {
            return Vec::new();
        }
        let start = match self.trace.first_error(self.fault.requested) {
            _ if self.closed_during_fault().is_some() => self.fault.injected,
            Some((first_error, _)) => first_error,
            None => return Vec::new(),
        };

        let mut stalls = Vec::new();
        let mut from = start;
        for event in self.trace.since(start) {
            stalls.push(Stall { subject: Stalled::Output, from, until: event.at, is_open: false });
            from = event.at;
        }
        stalls.push(Stall { subject: Stalled::Output, from, until: self.fault.end, is_open: true });
        stalls
    }

    /// The stalls that the fault has left behind, from the heal on. For a fault that is never healed, they count from
    /// the injection.
    pub(crate) fn stalls_after_fault(&self) -> Vec<Stall<'a>> {
        let fault = self.fault;
        let start = fault.recovery_start();
        let of_wait = |connection, wait: &Wait| self.stall_left_behind(connection, wait);
        // Some operations may hang while the others show a recovery.
        let settled = self.recovery_streak().map_or(Duration::ZERO, |streak| {
            streak.first + self.pace.settle + self.trace.pauses.paused(streak.first, streak.last)
        });
        let operations = self.operation_stalls(fault.healed.unwrap_or(fault.planned_end).max(settled));
        let stalls = self.connection_stalls(start.max(self.old_connection_cutoff()), of_wait).chain(operations);
        self.measure(stalls, fault.healed.unwrap_or(self.injection()), fault.end)
    }

    fn stall_left_behind(&self, connection: &Connection, wait: &Wait) -> Option<Span> {
        let fault = self.fault;
        let has_received_since_fault = connection.receipts.last().is_some_and(|at| *at > fault.earliest_recovery());
        if has_received_since_fault || !fault.kind.loses_connections() {
            // The peer knows this connection, so any reply will follow once the request has arrived.
            return wait.unacknowledged.filter(|span| span.from <= fault.recovery_start());
        }
        let unanswered = self.expects_reply(connection, wait).then_some(Span { from: wait.from, until: wait.until });
        wait.unacknowledged.filter(|span| span.until == wait.until).or(unanswered)
    }

    /// Whether the peer has lost a connection that has nothing to retransmit, so that no heal can help it.
    pub(super) fn is_beyond_healing(&self, stall: &Stall) -> bool {
        self.fault.kind.loses_connections()
            && stall.is_open
            && stall.connection().is_some_and(|connection| !connection.last.tcp.is_unacknowledged())
    }

    /// The parts of the stalls between `start` and `end`, as short or as long as drill's pauses allow.
    fn measure(&self, stalls: impl Iterator<Item = Stall<'a>>, start: Duration, end: Duration) -> Vec<Stall<'a>> {
        if self.assume == Assume::Best {
            return clip(stalls, start, end).into_iter().map(|stall| self.shortest(stall)).collect();
        }

        // The timestamps of an operation enclose it, but a pause can hide either end of another stall.
        let mut longest = Vec::new();
        for stall in stalls {
            longest.push(if matches!(stall.subject, Stalled::Operation) { stall } else { self.longest(stall) });
        }
        // It can also hide all of it.
        for &Span { from, until } in &self.trace.pauses.spans {
            longest.push(self.longest(Stall { subject: Stalled::Unobserved, from, until, is_open: false }));
        }
        clip(longest.into_iter(), start, end)
    }

    fn shortest(&self, stall: Stall<'a>) -> Stall<'a> {
        let length = if matches!(stall.subject, Stalled::Operation) || self.fault.healed == Some(stall.from) {
            self.trace.pauses.least_since_action(stall.from, stall.until)
        } else {
            self.trace.pauses.least_since_event(stall.from, stall.until)
        };
        Stall { until: stall.from + length, ..stall }
    }

    fn longest(&self, stall: Stall<'a>) -> Stall<'a> {
        let from = stall.from.saturating_sub(self.trace.pauses.just_before(stall.from));
        let until = stall.until + self.trace.pauses.just_after(stall.until);
        Stall { from, until, ..stall }
    }

    /// A reply is expected only if the peer has ever sent data, and the write came after the warm-up.
    fn expects_reply(&self, connection: &Connection, wait: &Wait) -> bool {
        let tcp = &connection.last.tcp;
        let is_from_peer = |timed: &TimedExchange| timed.exchange.contact.endpoint == tcp.remote;
        wait.from > self.fault.working_since
            && (tcp.received > 0 || self.sockets.exchanges(Flow::Received).any(is_from_peer))
    }

    fn connection_stalls(
        &self,
        opened_by: Duration,
        span_of: impl Fn(&'a Connection, &Wait) -> Option<Span> + Copy,
    ) -> impl Iterator<Item = Stall<'a>> {
        let last_sample = self.sockets.last_sample();
        let old = self.sockets.connections.iter().filter(move |one| one.first_seen <= opened_by);
        old.flat_map(move |connection| {
            let spans = connection.waits.iter().filter_map(move |wait| span_of(connection, wait));
            spans.chain(self.stream_silence(connection)).map(move |Span { from, until }| Stall {
                subject: Stalled::Connection(connection),
                from,
                until,
                is_open: until == last_sample,
            })
        })
    }

    fn operation_stalls(&self, started_by: Duration) -> impl Iterator<Item = Stall<'a>> {
        self.trace.operations().iter().filter(move |operation| operation.start <= started_by).map(move |operation| {
            Stall {
                subject: Stalled::Operation,
                from: operation.start,
                until: operation.end.unwrap_or(self.fault.end),
                is_open: operation.end.is_none(),
            }
        })
    }
}

/// Keeps what lies between `start` and `end`.
fn clip<'a>(stalls: impl Iterator<Item = Stall<'a>>, start: Duration, end: Duration) -> Vec<Stall<'a>> {
    let clip = |stall: Stall<'a>| Stall {
        from: stall.from.max(start),
        until: stall.until.min(end),
        is_open: stall.is_open || stall.until >= end,
        ..stall
    };
    stalls.map(clip).filter(|stall| stall.from <= stall.until).collect()
}
