//! Compares the lease that a holder has planned with the one that the kernel has. Pure.

use std::time::{Duration, Instant};

/// The kernel counts a lease in jiffies, so it may end slightly before or after the time that this process expects.
const TOLERANCE: Duration = Duration::from_millis(50);

/// After the planned end, a lease that was cut short looks like any other. So the holder checks it beforehand, each time
/// that half of the remaining time has passed. It then misses a cut only if it is stalled for all the later checks.
#[derive(Clone, Copy)]
pub(super) struct Lease {
    pub(super) end: Instant,
    last_check: Instant,
    pub(super) was_cut_short: bool,
}

impl Lease {
    pub(super) fn new(now: Instant, end: Instant) -> Self {
        Self { end, last_check: now, was_cut_short: false }
    }

    pub(super) fn next_check(self) -> Instant {
        let final_check = self.end.checked_sub(3 * TOLERANCE).unwrap_or(self.end);
        if final_check <= self.last_check {
            return self.end;
        }
        let halfway = self.last_check + (self.end - self.last_check) / 2;
        halfway.min(final_check)
    }

    /// `left` is the time that remains in the kernel, or `None` if the tables are gone.
    pub(super) fn update(&mut self, now: Instant, left: Option<Duration>) {
        self.last_check = now;
        match left {
            Some(Duration::ZERO) => self.was_cut_short |= now + TOLERANCE < self.end,
            // Another process has renewed the fault.
            Some(left) if now + left > self.end + TOLERANCE => *self = Self::new(now, now + left),
            Some(left) if self.end <= now => self.end = now + left,
            Some(_) | None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_of_one_second_follows_the_kernel() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        for (case, now, left, next_check, was_cut_short) in [
            ("on schedule", 500, Some(500), 750, false),
            ("near the end", 750, Some(250), 850, false),
            ("confirmed", 850, Some(150), 1000, false),
            ("cut short", 500, Some(0), 750, true),
            ("a jiffy early", 990, Some(0), 1000, false),
            ("a jiffy late", 1000, Some(10), 1010, false),
            ("renewed", 900, Some(2000), 1900, false),
            ("removed", 500, None, 750, false),
        ] {
            let mut lease = Lease::new(start, at(1000));
            lease.update(at(now), left.map(Duration::from_millis));
            assert_eq!(lease.next_check(), at(next_check), "{case}");
            assert_eq!(lease.was_cut_short, was_cut_short, "{case}");
        }
    }

    #[test]
    fn a_cut_is_noticed_although_every_check_is_late() {
        let start = Instant::now();
        let cut = start + Duration::from_secs(5);
        let mut lease = Lease::new(start, start + Duration::from_secs(8));
        while lease.last_check < lease.end {
            let now = lease.next_check() + Duration::from_millis(500);
            lease.update(now, Some(if now < cut { lease.end - now } else { Duration::ZERO }));
        }
        assert!(lease.was_cut_short);
    }
}
