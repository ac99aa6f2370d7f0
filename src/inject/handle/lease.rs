//! Compares the lease that a holder has planned with the one that the kernel has. Pure.

use std::time::{Duration, Instant};

/// The kernel counts a lease in jiffies, so it may end slightly before or after the time that this process expects.
const TOLERANCE: Duration = Duration::from_millis(50);

#[derive(Clone, Copy)]
pub(super) struct Lease {
    pub(super) end: Instant,
    /// Whether the kernel was queried shortly before the end. Afterwards, a lease that was cut short looks like any other.
    is_confirmed: bool,
    pub(super) was_cut_short: bool,
}

impl Lease {
    pub(super) fn until(end: Instant) -> Self {
        Self { end, is_confirmed: false, was_cut_short: false }
    }

    pub(super) fn next_check(self) -> Instant {
        if self.is_confirmed {
            return self.end;
        }
        self.end.checked_sub(3 * TOLERANCE).unwrap_or(self.end)
    }

    /// `left` is the time that remains in the kernel, or `None` if the tables are gone.
    pub(super) fn update(&mut self, now: Instant, left: Option<Duration>) {
        self.is_confirmed |= self.next_check() <= now;
        match left {
            Some(Duration::ZERO) => self.was_cut_short |= now + TOLERANCE < self.end,
            // Another process has renewed the fault.
            Some(left) if now + left > self.end + TOLERANCE => *self = Self::until(now + left),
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
            ("on schedule", 500, Some(500), 850, false),
            ("confirmed", 850, Some(150), 1000, false),
            ("cut short", 500, Some(0), 850, true),
            ("a jiffy early", 990, Some(0), 1000, false),
            ("a jiffy late", 1000, Some(10), 1010, false),
            ("renewed", 900, Some(2000), 2750, false),
            ("removed", 500, None, 850, false),
        ] {
            let mut lease = Lease::until(at(1000));
            lease.update(at(now), left.map(Duration::from_millis));
            assert_eq!(lease.next_check(), at(next_check), "{case}");
            assert_eq!(lease.was_cut_short, was_cut_short, "{case}");
        }
    }
}
