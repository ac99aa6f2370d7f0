//! Waits until the client works, and until its work depends on the peer.
//!
//! If the client has no traffic with the peer, the local processes that it reaches over TCP, such as `pgbouncer`, count
//! as the client. Unix sockets are not followed, and `--scope` and `--jobs` disable this. A client that has chosen
//! another server is restarted.

use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::Result;

use super::Execution;
use crate::drill::judge::Pace;
use crate::drill::spec::Judge;
use crate::linux::thread::lock;

/// Maximum number of client starts per round. With three servers, all of them miss the peer in 0.03% of the rounds.
pub(super) const MAX_STARTS: usize = 20;
/// Limits a chain of local programs, such as a reverse proxy, an application and a connection pooler.
const MAX_HOPS: usize = 4;
/// A client may still be connecting to its other servers for this long after its first success.
const STARTUP_MARGIN: Duration = Duration::from_millis(100);
/// Number of samples of the client's normal work that precede a fault, even on a busy machine.
const MIN_SAMPLES: usize = 4;

impl Execution<'_> {
    /// Returns the time since which the client has worked, or `None` if it does not work. A client that still does not
    /// use the peer gets the fault anyway, and the verdict tells whether that tested anything.
    pub(super) fn warm_up(&mut self, pace: Pace) -> Result<Option<Duration>> {
        let mut since = self.wait_for_peer_traffic(pace, Duration::ZERO)?;
        // A scoped fault does not affect other programs.
        if self.drill.request.scope.is_none() {
            since = self.follow_to_peer(pace, since)?;
        }
        self.wait_for_slow_traffic(pace, since)?;
        if !self.client.log().sockets.has_contacted_peer() {
            self.client.unfollow()?;
        }
        let are_restarts_futile = lock(&self.shared.unused_peers).contains(&self.drill.peers());
        if self.drill.command.is_some() && !are_restarts_futile {
            since = self.restart_until_peer_is_used(pace, since)?;
        }
        let Some(since) = since else { return Ok(None) };
        self.wait_for_repeated_traffic(pace, since)?;
        // A write that is still unanswered after this wait needs no reply, like the end of a TLS handshake.
        let timeout = pace.slowest_reply * 3 / 2;
        self.wait(|log, now| {
            log.trace.pauses.unpaused(since, now) >= timeout || !log.sockets.has_unanswered_write_by(since)
        })?;
        Ok(Some(since))
    }

    /// Only repeated traffic shows whether a connection carries requests or a stream. A stream can be much slower than
    /// the client's output, but the round without a fault has seen each of them repeat within `--down`.
    fn wait_for_repeated_traffic(&mut self, pace: Pace, since: Duration) -> Result<()> {
        let judge = self.client.log().judge;
        if judge == Some(Judge::ExitCode) {
            return Ok(());
        }
        let least = if judge == Some(Judge::Lines) { pace.period * 5 / 2 } else { Duration::ZERO };
        let most = least.max(self.drill.down * 2);
        self.wait(|log, now| {
            let waited = log.trace.pauses.unpaused(since, now);
            waited >= most || (waited >= least && log.sockets.count_streams(since) >= pace.streams)
        })
    }

    /// Extends the client by local programs until one of them contacts the peer.
    pub(super) fn follow_to_peer(&mut self, pace: Pace, mut since: Option<Duration>) -> Result<Option<Duration>> {
        for _ in 0..MAX_HOPS {
            if since.is_none() || self.client.log().sockets.has_contacted_peer() {
                break;
            }
            let names = self.client.follow()?;
            if names.is_empty() {
                break;
            }
            self.shared.has_followed.store(true, Ordering::Relaxed);
            self.phase(&format!("looking for the peer's traffic in {}", names.join(", ")));
            since = self.wait_for_peer_traffic(pace, self.client.now())?;
        }
        Ok(since)
    }

    /// Waits for the next reply of the peer to a service that uses it much less often than it gets requests.
    fn wait_for_slow_traffic(&mut self, pace: Pace, since: Option<Duration>) -> Result<()> {
        let Some(since) = since else { return Ok(()) };
        if pace.slow_traffic.is_none() {
            return Ok(());
        }
        self.phase("waiting for the service to use the peer");
        self.wait(|log, now| {
            log.sockets.has_received_from_peer(since) || log.trace.pauses.unpaused(since, now) > pace.traffic_stall()
        })
    }

    fn restart_until_peer_is_used(&mut self, pace: Pace, mut since: Option<Duration>) -> Result<Option<Duration>> {
        for start in 2..=MAX_STARTS {
            let Some(other) = since.and_then(|since| self.only_other_contact(since)) else { return Ok(since) };
            self.phase(&format!("the client uses {other} instead of the peer; attempt {start} of {MAX_STARTS}"));
            self.client.end()?;
            since = self.wait_for_peer_traffic(pace, self.client.now())?;
            self.wait_for_slow_traffic(pace, since)?;
        }
        if since.is_some_and(|since| self.only_other_contact(since).is_some()) {
            lock(&self.shared.unused_peers).insert(self.drill.peers());
        }
        Ok(since)
    }

    /// An endpoint that the client has contacted since then, if it has not contacted the peer.
    fn only_other_contact(&self, since: Duration) -> Option<SocketAddr> {
        let sockets = &self.client.log().sockets;
        let other = sockets.other_contacts(since).pop_first()?;
        sockets.peer_contacts(since).is_empty().then_some(other.endpoint)
    }

    /// Waits until the client works, and then for one operation if it has not used the peer yet.
    fn wait_for_peer_traffic(&mut self, pace: Pace, start: Duration) -> Result<Option<Duration>> {
        let Some(streak) = self.wait_until_working(pace, start, self.drill.limits.timeout, |_| false)? else {
            return Ok(None);
        };
        // A late sample can show traffic from the start, so the normal work begins at a sample. The first one may
        // have been read long before its timestamp.
        let started = streak.first + STARTUP_MARGIN;
        self.wait(|log, _| log.sockets.samples_since(started).len() > 1 + MIN_SAMPLES)?;
        let since = self.client.log().sockets.samples_since(started)[1];
        self.wait(|log, now| {
            !log.sockets.peer_contacts(since).is_empty() || log.trace.pauses.unpaused(since, now) > pace.stall()
        })?;
        Ok(Some(since))
    }
}
