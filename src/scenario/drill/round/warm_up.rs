//! Waits until the client works, and until its work depends on the peer.

use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::Result;

use super::Execution;
use crate::scenario::drill::judge::Pace;

/// A client that picks one of three servers at random misses the peer this often in 0.03% of the rounds.
const MAX_STARTS: usize = 20;
/// Limits a chain of local programs, such as a reverse proxy, an application and a connection pooler.
const MAX_HOPS: usize = 4;
/// A client may still be connecting to its other servers for this long after its first success.
const STARTUP_MARGIN: Duration = Duration::from_millis(100);

impl Execution<'_> {
    /// Returns the time since which the client has worked, or `None` if it does not work. A client that still does not
    /// use the peer gets the fault anyway, and the verdict tells whether that tested anything.
    pub(super) fn warm_up(&mut self, pace: Pace) -> Result<Option<Duration>> {
        let Some(mut since) = self.wait_for_peer_traffic(pace, Duration::ZERO)? else { return Ok(None) };
        // A scoped fault does not affect other programs.
        for _ in (0..MAX_HOPS).filter(|_| self.drill.request.scope.is_none()) {
            if self.client.log().sockets.has_met_peer() {
                break;
            }
            let names = self.client.follow()?;
            if names.is_empty() {
                break;
            }
            self.phase(&format!("looking for the peer's traffic in {}", names.join(", ")));
            let Some(later) = self.wait_for_peer_traffic(pace, self.client.now())? else { return Ok(None) };
            since = later;
        }
        if !self.client.log().sockets.has_met_peer() {
            self.client.unfollow()?;
        }
        for start in 2.. {
            let [peers, others] = [true, false].map(|of_peers| self.client.log().sockets.contacts(of_peers, since));
            let Some(other) = others.first().filter(|_| peers.is_empty()) else { break };
            if self.shared.are_restarts_futile.fetch_or(start > MAX_STARTS, Ordering::Relaxed) || start > MAX_STARTS {
                break;
            }
            self.phase(&format!(
                "the client uses {} instead of the peer; attempt {start} of {MAX_STARTS}",
                other.endpoint
            ));
            self.client.end()?;
            let Some(later) = self.wait_for_peer_traffic(pace, self.client.now())? else { return Ok(None) };
            since = later;
        }
        // A write that is still unanswered after this wait needs no reply, like the end of a TLS handshake.
        let deadline = since + pace.slowest_reply * 3 / 2;
        self.wait(|log, now| now >= deadline || !log.sockets.has_unanswered_write_before(since))?;
        Ok(Some(since))
    }

    /// Waits until the client works, and then for one operation if it has not used the peer yet.
    fn wait_for_peer_traffic(&mut self, pace: Pace, start: Duration) -> Result<Option<Duration>> {
        let Some(streak) = self.wait_until_working(pace, start, self.drill.limits.timeout, |_| false)? else {
            return Ok(None);
        };
        let since = streak.first + STARTUP_MARGIN;
        self.wait(|log, now| !log.sockets.contacts(true, since).is_empty() || now > since + pace.stall())?;
        Ok(Some(since))
    }
}
