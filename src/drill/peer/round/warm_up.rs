//! Waits until the client works, and until its work depends on the peer.
//! A client that has chosen another server is restarted.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;

use super::Attempt;
use crate::drill::evidence::Pace;
use crate::drill::options::Judge;
use crate::drill::stage::MAX_STARTS;
use crate::linux::thread::lock;

impl Attempt<'_> {
    /// Returns the time since which the client has worked, or `None` if it does not work. A client that still does not
    /// use the peer gets the fault anyway, and the verdict tells whether that tested anything.
    pub(super) fn warm_up(&mut self, pace: Pace) -> Result<Option<Duration>> {
        let mut since = self.execution.wait_for_peer_traffic(pace, Duration::ZERO)?;
        // A scoped fault does not affect other programs.
        if self.round.options.request.scope.is_none() {
            since = self.execution.follow_to_peer(pace, since)?;
        }
        self.wait_for_slow_traffic(pace, since)?;
        if !self.log().sockets.has_contacted_peer() {
            self.execution.client.unfollow()?;
        }
        let are_restarts_futile = lock(&self.shared.unused_peers).contains(&self.round.options.peers());
        if self.round.options.command.is_some() && !are_restarts_futile {
            since = self.restart_until_peer_is_used(pace, since)?;
        }
        let Some(since) = since else { return Ok(None) };
        self.wait_for_repeated_traffic(pace, since)?;
        // A write that is still unanswered after this wait needs no reply, like the end of a TLS handshake.
        let timeout = pace.slowest_reply * 3 / 2;
        self.execution.wait(|log, now| {
            log.trace.pauses.unpaused(since, now) >= timeout || !log.sockets.has_unanswered_write_by(since)
        })?;
        Ok(Some(since))
    }

    /// Only repeated traffic shows whether a connection carries requests or a stream. A stream can be much slower than
    /// the client's output, but the round without a fault has seen each of them repeat within `--down`.
    fn wait_for_repeated_traffic(&mut self, pace: Pace, since: Duration) -> Result<()> {
        let judge = self.log().judge;
        if judge == Some(Judge::ExitCode) {
            return Ok(());
        }
        let least = if judge == Some(Judge::Lines) { pace.period * 5 / 2 } else { Duration::ZERO };
        let most = least.max(self.round.options.down * 2);
        self.execution.wait(|log, now| {
            let waited = log.trace.pauses.unpaused(since, now);
            waited >= most || (waited >= least && log.sockets.count_streams(since) >= pace.streams)
        })
    }

    /// Waits for the next reply of the peer to a service that uses it much less often than it gets requests.
    fn wait_for_slow_traffic(&mut self, pace: Pace, since: Option<Duration>) -> Result<()> {
        let Some(since) = since else { return Ok(()) };
        if pace.slow_traffic.is_none() {
            return Ok(());
        }
        self.execution.phase("waiting for the service to use the peer");
        self.execution.wait(|log, now| {
            log.sockets.has_received_from_peer(since) || log.trace.pauses.unpaused(since, now) > pace.traffic_stall()
        })
    }

    fn restart_until_peer_is_used(&mut self, pace: Pace, mut since: Option<Duration>) -> Result<Option<Duration>> {
        for start in 2..=MAX_STARTS {
            let Some(other) = since.and_then(|since| self.only_other_contact(since)) else { return Ok(since) };
            self.execution
                .phase(&format!("the client uses {other} instead of the peer; attempt {start} of {MAX_STARTS}"));
            self.execution.client.end()?;
            since = self.execution.wait_for_peer_traffic(pace, self.execution.client.now())?;
            self.wait_for_slow_traffic(pace, since)?;
        }
        if since.is_some_and(|since| self.only_other_contact(since).is_some()) {
            lock(&self.shared.unused_peers).insert(self.round.options.peers());
        }
        Ok(since)
    }

    /// An endpoint that the client has contacted since then, if it has not contacted the peer.
    fn only_other_contact(&self, since: Duration) -> Option<SocketAddr> {
        let sockets = &self.log().sockets;
        let other = sockets.other_contacts(since).pop_first()?;
        sockets.peer_contacts(since).is_empty().then_some(other.endpoint)
    }
}
