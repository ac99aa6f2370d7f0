//! Compares stalls with their limits, and describes those that exceed them.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::time::Duration;

use super::{Evidence, MARGIN, Stall, Stalled};
use crate::fault::time::ms;
use crate::linux::netlink::sockets::TcpTimer;
use crate::record::StuckConnection;

#[derive(Clone, Copy)]
pub(crate) struct StallLimits {
    connections: Duration,
    others: Duration,
}

impl StallLimits {
    pub(super) fn of(self, stall: &Stall) -> Duration {
        match stall.subject {
            Stalled::Connection(_) => self.connections,
            Stalled::Operation | Stalled::Output => self.others,
            Stalled::Unobserved => self.connections.min(self.others),
        }
    }

    fn is_exceeded_by(self, stall: &Stall) -> bool {
        stall.length() > self.of(stall)
    }

    pub(super) fn reduced_by(self, time: Duration) -> Self {
        Self { connections: self.connections.saturating_sub(time), others: self.others.saturating_sub(time) }
    }

    /// Empty unless a stall exceeds its limit. Then it also includes the open stalls of connections that nearly do, so
    /// that the report can name them. Those come last. Of the others, connections come first, longest first.
    pub(crate) fn overdue<'a>(self, stalls: &[Stall<'a>]) -> Vec<Stall<'a>> {
        let mut overdue: Vec<_> = stalls.iter().copied().filter(|stall| self.is_exceeded_by(stall)).collect();
        overdue.sort_by_key(|stall| (stall.connection().is_none(), Reverse(stall.length())));
        if overdue.is_empty() {
            return overdue;
        }

        // Sampling makes the stall of a connection shorter at both ends than that of the operation which waits on it.
        let nearly = self.reduced_by(MARGIN * 2);
        for stall in stalls.iter().filter(|stall| stall.is_open && stall.connection().is_some()) {
            if nearly.is_exceeded_by(stall) && !self.is_exceeded_by(stall) {
                overdue.push(*stall);
            }
        }
        overdue
    }
}

impl Evidence<'_> {
    pub(crate) fn limits_during_fault(&self) -> StallLimits {
        StallLimits { connections: self.limits.stuck.unwrap_or(self.limits.notice), others: self.limits.notice }
    }

    pub(crate) fn limits_after_fault(&self) -> StallLimits {
        let recovery = self.limits.for_recovery();
        StallLimits { connections: self.limits.stuck.unwrap_or(recovery), others: recovery }
    }
}

/// Describes the first of the [overdue](StallLimits::overdue) stalls, and counts the other connections.
pub(crate) fn describe(stalls: &[Stall]) -> Option<String> {
    let first = stalls.first()?;
    let time = format!("{}{:.2} s", if first.is_open { "at least " } else { "" }, first.length().as_secs_f64());
    let what = match first.subject {
        Stalled::Output => format!("reported nothing for {time}"),
        _ => format!("an operation hung for {time}"),
    };

    let connections = stuck_connections(stalls);
    let Some((named, others)) = connections.split_first() else { return Some(what) };
    let timer = named.describe_timer();
    let more = if others.is_empty() { String::new() } else { format!(", as did {} more", others.len()) };
    Some(match first.subject {
        Stalled::Connection(_) => format!("{named} stayed stuck for {time} with {timer}{more}"),
        _ => format!("{what}, and {named} stayed stuck with {timer}{more}"),
    })
}

/// Keeps the first stall of each connection.
pub(crate) fn stuck_connections(stalls: &[Stall]) -> Vec<StuckConnection> {
    let mut seen = HashSet::new();
    stalls.iter().filter_map(stuck_connection).filter(|stuck| seen.insert((stuck.local, stuck.remote))).collect()
}

fn stuck_connection(stall: &Stall) -> Option<StuckConnection> {
    let connection = stall.connection()?;
    let (pid, process) = connection.last.process.clone().unzip();
    let (timer, left) = connection.timer_at(stall.until).unzip();
    Some(StuckConnection {
        local: connection.last.tcp.local,
        remote: connection.last.tcp.remote,
        pid,
        process,
        waited_ms: ms(stall.length()),
        timer: timer.map(timer_name),
        timer_ms: left.map(ms),
    })
}

fn timer_name(timer: TcpTimer) -> &'static str {
    match timer {
        TcpTimer::Retransmission => "retransmission",
        TcpTimer::Keepalive => "keepalive",
        TcpTimer::WindowProbe => "window-probe",
    }
}
