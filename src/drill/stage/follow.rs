//! Finds the programs whose traffic with the peer counts as the client's.
//!
//! If the client has no traffic with the peer, the local processes that it reaches over TCP, such as `pgbouncer`, count
//! as the client. Unix sockets are not followed, and `--scope` and `--jobs` disable this.

use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::Result;

use super::execution::Execution;
use crate::drill::evidence::Pace;

/// Limits a chain of local programs, such as a reverse proxy, an application and a connection pooler.
const MAX_HOPS: usize = 4;
/// A client may still be connecting to its other servers for this long after its first success.
const STARTUP_MARGIN: Duration = Duration::from_millis(100);
/// Number of samples of the client's normal work that precede a fault, even on a busy machine.
const MIN_SAMPLES: usize = 4;

impl Execution<'_> {
    /// Extends the client by local programs until one of them contacts the peer.
    pub(crate) fn follow_to_peer(&mut self, pace: Pace, mut since: Option<Duration>) -> Result<Option<Duration>> {
        for _ in 0..MAX_HOPS {
            if since.is_none() || self.client.log().sockets.has_contacted_peer() {
                break;
            }
            let names = self.client.follow()?;
            if names.is_empty() {
                break;
            }
            self.context.noticed.has_followed.store(true, Ordering::Relaxed);
            self.phase(&format!("looking for the peer's traffic in {}", names.join(", ")));
            since = self.wait_for_peer_traffic(pace, self.client.now())?;
        }
        Ok(since)
    }

    /// Waits until the client works, and then for one operation if it has not used the peer yet.
    pub(crate) fn wait_for_peer_traffic(&mut self, pace: Pace, start: Duration) -> Result<Option<Duration>> {
        let Some(streak) = self.wait_until_working(pace, start, self.options.limits.timeout, |_| false)? else {
            return Ok(None);
        };
        let since = self.wait_for_samples_of_work(streak.first + STARTUP_MARGIN)?;
        self.wait(|log, now| {
            !log.sockets.peer_contacts(since).is_empty() || log.trace.pauses.unpaused(since, now) > pace.stall()
        })?;
        Ok(Some(since))
    }

    /// Waits for [`MIN_SAMPLES`] samples of normal work, and returns their start time. A late sample, or the first to
    /// include a process, can show traffic from before `started`.
    fn wait_for_samples_of_work(&mut self, started: Duration) -> Result<Duration> {
        let mut since = started;
        self.wait(|log, _| {
            let Some(first) = log.sockets.first_complete_sample_after(started) else { return false };
            since = first;
            log.sockets.samples_since(since).len() > MIN_SAMPLES
        })?;
        Ok(since)
    }
}
