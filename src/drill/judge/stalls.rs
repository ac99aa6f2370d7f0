//! Finds the operations and connections that wait for the peer. Other threads of the client may succeed meanwhile.

use std::collections::HashSet;
use std::time::Duration;

use super::activity::{Connection, Span, TimedExchange, Wait};
use super::{Assume, Evidence, FaultHistory, MARGIN, ms};
use crate::inject::Flow;
use crate::record::StuckConnection;

/// A time in which a request, a run of a command or a connection made no progress.
#[derive(Clone, Copy)]
pub(super) struct Stall<'a> {
    /// `None` for a request, a run, or whatever a pause may have hidden.
    pub(super) connection: Option<&'a Connection>,
    pub(super) from: Duration,
    until: Duration,
    /// Whether it has not ended yet.
    pub(super) is_open: bool,
}

impl Stall<'_> {
    pub(super) fn is_of_connection_opened_after(&self, time: Duration) -> bool {
        self.connection.is_some_and(|connection| connection.first_seen > time)
    }

    pub(super) fn length(&self) -> Duration {
        self.until.saturating_sub(self.from)
    }

    fn report(&self) -> Option<StuckConnection> {
        let last = &self.connection?.last;
        let (pid, process) = last.process.clone().unzip();
        Some(StuckConnection {
            local: last.tcp.local,
            remote: last.tcp.remote,
            pid,
            process,
            waited_ms: ms(self.length()),
        })
    }
}

/// Describes the first of the stalls that [`longer_than`] has returned, and counts the other connections.
pub(super) fn describe(stalls: &[Stall]) -> Option<String> {
    let (first, connections) = (stalls.first()?, stuck_connections(stalls));
    let time = format!("{}{:.2} s", if first.is_open { "at least " } else { "" }, first.length().as_secs_f64());
    let Some((named, others)) = connections.split_first() else { return Some(format!("an operation hung for {time}")) };
    let more = if others.is_empty() { String::new() } else { format!(", as did {} more", others.len()) };
    Some(match first.connection {
        Some(_) => format!("{named} stayed stuck for {time}{more}"),
        None => format!("an operation hung for {time}, and {named} stayed stuck{more}"),
    })
}

/// Keeps the first stall of each connection.
pub(super) fn stuck_connections(stalls: &[Stall]) -> Vec<StuckConnection> {
    let mut seen = HashSet::new();
    stalls.iter().filter_map(Stall::report).filter(|stuck| seen.insert((stuck.local, stuck.remote))).collect()
}

impl<'a> Evidence<'a> {
    /// The stalls under the fault, of operations, reconnects and the connections from before it. A client that writes
    /// again is not stalled, because each request on a multiplexed connection may have its own timeout.
    pub(super) fn stalls_during_fault(&self) -> Vec<Stall<'a>> {
        let of_wait = |connection, wait: &Wait| {
            let until = if self.expects_reply(connection, wait) { wait.until } else { wait.unacknowledged?.until };
            Some(Span { from: wait.from, until })
        };
        let end = self.fault.ended();
        let stalls = self.connection_stalls(self.old_connection_cutoff(), of_wait).chain(self.operation_stalls(end));
        self.measure(stalls.chain(self.reconnect_stalls()), self.injection(), end)
    }

    /// The connections opened under the fault, for as long as a client that has reported an error has been silent. If
    /// it keeps reporting, or has never reported an error, the connection may not block any operation.
    fn reconnect_stalls(&self) -> impl Iterator<Item = Stall<'a>> {
        let (injected, end, last_sample) = (self.fault.injected, self.fault.ended(), self.sockets.last_sample());
        let (events, has_error) = (self.trace.since(injected), self.trace.first_error(injected).is_some());
        let new = self.sockets.connections.iter().filter(move |one| has_error && one.first_seen > injected);
        new.filter_map(move |connection| {
            let until = connection.last_without_data?;
            let last_event = events.iter().rfind(|event| event.at < until.min(end))?;
            let from = connection.first_seen.max(last_event.at);
            Some(Stall { connection: Some(connection), from, until, is_open: until == last_sample })
        })
    }

    /// The stalls that the fault has left behind, from the heal on. For a fault that is never healed, they count from
    /// the injection.
    pub(super) fn stalls_after_fault(&self) -> Vec<Stall<'a>> {
        let (fault, start) = (self.fault, self.fault.recovery_start());
        let of_wait = |connection, wait: &Wait| {
            if !fault.kind.loses_connections() {
                // The reply will follow once the request has arrived.
                return wait.unacknowledged.filter(|span| span.from <= start);
            }
            let unanswered =
                self.expects_reply(connection, wait).then_some(Span { from: wait.from, until: wait.until });
            wait.unacknowledged.filter(|span| span.until == wait.until).or(unanswered)
        };
        // Some operations may hang while the others show a recovery.
        let settled = self.recovery_streak().map_or(Duration::ZERO, |streak| {
            streak.first + self.pace.settle + self.trace.pauses.paused(streak.first, streak.last)
        });
        let operations = self.operation_stalls(fault.healed.unwrap_or(fault.planned_end).max(settled));
        let stalls = self.connection_stalls(start.max(self.old_connection_cutoff()), of_wait).chain(operations);
        self.measure(stalls, fault.healed.unwrap_or(self.injection()), fault.end)
    }

    /// Whether the peer has lost a connection that has nothing to retransmit, so that no heal can help it.
    pub(super) fn is_beyond_healing(&self, stall: &Stall) -> bool {
        self.fault.kind.loses_connections()
            && stall.is_open
            && stall.connection.is_some_and(|connection| !connection.last.tcp.is_unacknowledged())
    }

    /// The parts of the stalls between `start` and `end`, as short or as long as drill's pauses allow.
    fn measure(&self, stalls: impl Iterator<Item = Stall<'a>>, start: Duration, end: Duration) -> Vec<Stall<'a>> {
        if self.assume == Assume::Best {
            return clip(stalls, start, end).into_iter().map(|stall| self.shortest(stall)).collect();
        }

        // The timestamps of an operation enclose it, but the samples of a connection can miss either end of a stall.
        let mut longest = Vec::new();
        for stall in stalls {
            longest.push(if stall.connection.is_some() { self.longest(stall) } else { stall });
        }
        // They can also miss all of it.
        for &Span { from, until } in &self.trace.pauses.spans {
            longest.push(self.longest(Stall { connection: None, from, until, is_open: false }));
        }
        clip(longest.into_iter(), start, end)
    }

    fn shortest(&self, stall: Stall<'a>) -> Stall<'a> {
        let length = if stall.connection.is_none() || self.fault.healed == Some(stall.from) {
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

    /// The silence that the fault causes on a stream, such as a watch, from which the client only reads.
    pub(super) fn stream_silence(&self, connection: &Connection) -> Option<Span> {
        let FaultHistory { working_since, active, .. } = *self.fault;
        let is_before_fault = |at: &&Duration| working_since < **at && **at <= active;
        let receipts: Vec<_> = connection.receipts.iter().filter(is_before_fault).collect();
        let [_, .., last] = receipts[..] else { return None };
        let until = connection.receipts.iter().copied().find(|at| *at > active).unwrap_or(connection.last_established);
        connection.writes.iter().find(is_before_fault).is_none().then_some(Span { from: *last, until })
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
        let old = self.sockets.connections.iter().filter(move |connection| connection.first_seen <= opened_by);
        old.flat_map(move |connection| {
            let spans = connection.waits.iter().filter_map(move |wait| span_of(connection, wait));
            spans.chain(self.stream_silence(connection)).map(move |Span { from, until }| Stall {
                connection: Some(connection),
                from,
                until,
                is_open: until == last_sample,
            })
        })
    }

    fn operation_stalls(&self, started_by: Duration) -> impl Iterator<Item = Stall<'a>> {
        let end = self.fault.end;
        self.trace.operations().iter().filter(move |operation| operation.start <= started_by).map(move |operation| {
            Stall {
                connection: None,
                from: operation.start,
                until: operation.end.unwrap_or(end),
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

/// Empty unless a stall exceeds `limit`. Then it also includes the open stalls of connections that nearly do, so that
/// the report can name them. Those come last. Of the others, connections come first, longest first.
pub(super) fn longer_than<'a>(stalls: &[Stall<'a>], limit: Option<Duration>) -> Vec<Stall<'a>> {
    let Some(limit) = limit.filter(|limit| stalls.iter().any(|stall| stall.length() > *limit)) else {
        return Vec::new();
    };
    // Sampling makes the stall of a connection shorter at both ends than that of the operation which waits on it.
    let margin = |stall: &Stall| if stall.connection.is_some() && stall.is_open { MARGIN * 2 } else { Duration::ZERO };
    let mut longer: Vec<_> = stalls.iter().copied().filter(|stall| stall.length() + margin(stall) > limit).collect();
    longer
        .sort_by_key(|stall| (stall.length() <= limit, stall.connection.is_none(), std::cmp::Reverse(stall.length())));
    longer
}
