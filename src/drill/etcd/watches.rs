//! Follows the watches that each member serves. A watch without events causes no traffic, so the service's sockets
//! cannot show whether it has one, or whether it has opened it again. The members count the watches of all clients.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use super::Etcd;
use crate::cleanup::cancel::CancelToken;
use crate::cluster::Watches;
use crate::linux::thread::lock;

const MIN_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(4);
/// Metrics are costly for a slow member, so the pause after a reading is this many times as long as the reading.
const PAUSE_FACTOR: u32 = 10;

/// The readings of each member, oldest first, each with the time of its end.
#[derive(Default)]
pub(in crate::drill) struct WatchLog(Mutex<BTreeMap<String, Vec<(Instant, Watches)>>>);

/// Adds the readings of one member until `stop` is cancelled.
pub(in crate::drill) fn poll_watches(etcd: &Etcd, member: &str, log: &WatchLog, stop: &CancelToken) {
    let mut pause = Duration::ZERO;
    while stop.sleep(pause) {
        let start = Instant::now();
        pause = match etcd.watches_of(member) {
            Ok(watches) => {
                lock(&log.0).entry(member.to_owned()).or_default().push((Instant::now(), watches));
                (start.elapsed() * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE)
            }
            Err(error) => {
                log::debug!("cannot count the watches of {member}: {error:#}");
                MIN_PAUSE
            }
        };
    }
}

impl WatchLog {
    /// Whether the member serves a watch.
    pub(in crate::drill) fn has_watch(&self, member: &str) -> bool {
        let log = lock(&self.0);
        log.get(member).is_some_and(|readings| recent(readings).any(|now| now.open > 0))
    }

    /// Whether the member serves a watch that the last reading before `since` had not counted.
    pub(in crate::drill) fn has_new_watch(&self, member: &str, since: Instant) -> bool {
        let log = lock(&self.0);
        let Some(readings) = log.get(member) else { return false };
        let (earlier, later) = readings.split_at(readings.partition_point(|(end, _)| *end < since));
        let Some((_, before)) = earlier.last() else { return false };
        recent(later).any(|now| {
            let has_new_stream = now.streams_started > before.streams_started;
            let has_restarted = now.process_start != before.process_start;
            now.open > before.open || (now.open > 0 && (has_new_stream || has_restarted))
        })
    }
}

/// The last two readings, because a client that polls has no watch between two polls.
fn recent(readings: &[(Instant, Watches)]) -> impl Iterator<Item = &Watches> {
    readings.iter().rev().take(2).map(|(_, watches)| watches)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One reading per second, each with the open watches, the started streams, and the start of the process.
    fn log(zero: Instant, readings: &[(u64, u64, u64)]) -> WatchLog {
        let reading = |(second, &(open, streams_started, process_start))| {
            (zero + Duration::from_secs(second), Watches { open, streams_started, process_start })
        };
        WatchLog(Mutex::new([("a".to_owned(), (1..).zip(readings).map(reading).collect())].into()))
    }

    #[test]
    fn a_watch_is_new_if_it_has_started_since_and_is_still_open() {
        let zero = Instant::now();
        for (name, readings, is_new) in [
            ("new", &[(0, 0, 7), (1, 1, 7)][..], true),
            ("replaces one", &[(1, 1, 7), (1, 2, 7)], true),
            ("old", &[(1, 1, 7), (1, 1, 7)], false),
            ("has ended", &[(0, 0, 7), (1, 1, 7), (0, 1, 7), (0, 1, 7)], false),
            ("on an old stream", &[(1, 1, 7), (2, 1, 7)], true),
            ("after a restart", &[(1, 5, 7), (1, 1, 9)], true),
            ("only a restart", &[(1, 5, 7), (0, 0, 9)], false),
            ("no later reading", &[(1, 1, 7)], false),
        ] {
            assert_eq!(log(zero, readings).has_new_watch("a", zero + Duration::from_millis(1500)), is_new, "{name}");
        }
    }

    #[test]
    fn one_reading_can_miss_a_watch() {
        let zero = Instant::now();
        assert!(log(zero, &[(1, 1, 7), (0, 1, 7)]).has_watch("a"));
        assert!(!log(zero, &[(1, 1, 7), (0, 1, 7), (0, 1, 7)]).has_watch("a"));
        assert!(!log(zero, &[(1, 1, 7)]).has_watch("b"));
    }
}
