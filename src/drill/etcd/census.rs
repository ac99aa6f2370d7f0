//! Keeps reading etcd's own counts of watches and leases. A watch without events causes no traffic, so the service's
//! sockets cannot show whether it has one.

use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::health::HealthLog;
use super::judge::{Census, Counts};
use crate::cleanup::cancel::CancelToken;
use crate::cluster::Lease;
use crate::drill::lab::Etcd;
use crate::linux::thread::{at_once, lock};

const MIN_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(4);
/// Metrics are costly for a slow member, so the pause after a reading is this many times as long as the reading.
const PAUSE_FACTOR: u32 = 10;

/// The readings, oldest first, each with the time of its start.
#[derive(Default)]
pub(crate) struct CensusLog(Mutex<Vec<(Instant, Census)>>);

/// Fills the log until `stop` is cancelled.
pub(crate) fn take_censuses(etcd: &Etcd, health: &HealthLog, log: &CensusLog, stop: &CancelToken) {
    let names = etcd.names();
    let mut pause = Duration::ZERO;
    let mut most_watches = 0;
    while stop.sleep(pause) {
        let start = Instant::now();
        let mut census = Census::default();
        if etcd.is_private()
            && let Some(leader) = health.leader()
        {
            census.leases = read_leases(etcd, &leader).ok();
        }
        let replies = at_once(names.iter().map(|name| || etcd.member(name)?.watches()).collect());
        for (name, reply) in names.iter().zip(replies) {
            census.watches.insert(name.clone(), reply.ok());
        }
        etcd.has_v2_client.fetch_or(census.has_v2_client(), Ordering::Relaxed);

        // A member's timeout is not load, and a long pause could put every reading into a flap's down phase.
        let watches = census.watches_without(&[]);
        most_watches = most_watches.max(watches);
        let is_steady = census.has_all_members() && watches == most_watches;
        pause = if is_steady { (start.elapsed() * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE) } else { MIN_PAUSE };
        lock(&log.0).push((start, census));
    }
}

/// A v2 key with a TTL counts as a lease that has just been renewed, because etcd reports only its remaining time.
fn read_leases(etcd: &Etcd, leader: &str) -> Result<Vec<Lease>> {
    let leader = etcd.member(leader)?;
    let mut leases = leader.leases()?;
    if etcd.has_v2_client() {
        for key in leader.expiring_v2_keys()? {
            leases.push(Lease { keys: 1, ttl: key.time_left, age: Duration::ZERO });
        }
    }
    Ok(leases)
}

impl CensusLog {
    /// The readings from the last one before `start` on, with their times since `start`.
    pub(crate) fn since(&self, start: Instant) -> Vec<(Duration, Census)> {
        let log = lock(&self.0);
        let first = log.partition_point(|(at, _)| *at < start).saturating_sub(1);
        log[first..].iter().map(|(at, census)| (*at - start, census.clone())).collect()
    }

    /// The lowest counts in the last `window`. `None` unless all members have answered in it.
    pub(crate) fn lowest(&self, window: Duration) -> Option<Counts> {
        Counts::lowest(&self.since(Instant::now().checked_sub(window)?))
    }

    /// The same for the usual counts.
    pub(crate) fn usual(&self, window: Duration) -> Option<Counts> {
        Counts::usual(&self.since(Instant::now().checked_sub(window)?))
    }
}
