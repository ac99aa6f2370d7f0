//! Checks that a condition stays true.
//!
//! Only a check that succeeds is evidence. A gap therefore lasts from the end of one successful check to the end of the
//! next, which includes the time for which a check hangs. The step passes only on a successful check that began after
//! the required time, so a gap that is open at that time must still close.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::condition::POLL_INTERVAL;
use crate::cluster::HEALTH_TIMEOUT;
use crate::fault::time::seconds;
use crate::scenario::context::claims::Steady;
use crate::scenario::file::{Stays, Test};
use crate::scenario::state::{Runner, Verdict};

impl Runner<'_> {
    /// Evaluates the test from now on, until it has stayed true for long enough or a gap is too long.
    pub(super) fn check_stays(&self, test: &Test, stays: Stays, steady: &mut Steady) -> Result<Verdict> {
        let start = Instant::now();
        let mut gaps = Gaps::new(stays);
        loop {
            let began = start.elapsed();
            let result = self.evaluate(test, steady, gaps.command_timeout(began))?;
            if let Some(verdict) = gaps.add_check(began, start.elapsed(), result) {
                return Ok(verdict);
            }
            if !self.sleep(POLL_INTERVAL)? {
                return Ok(Err("interrupted".into()));
            }
        }
    }
}

/// Judges a series of checks, without a clock. Times count from the start of the series.
struct Gaps {
    stays: Stays,
    /// The end of the latest successful check.
    last_success: Duration,
    /// The first failure since then. The last one is often only a command that was killed at the deadline.
    cause: Option<String>,
    longest: Duration,
}

impl Gaps {
    fn new(stays: Stays) -> Self {
        Self { stays, last_success: Duration::ZERO, cause: None, longest: Duration::ZERO }
    }

    /// Without an allowed gap, a command gets as long as a member does in a health check.
    fn command_timeout(&self, now: Duration) -> Duration {
        match self.stays.max_gap {
            Some(max_gap) => (self.last_success + max_gap).saturating_sub(now),
            None => HEALTH_TIMEOUT,
        }
    }

    /// Returns the verdict if this check decides it.
    fn add_check(&mut self, began: Duration, ended: Duration, result: Verdict) -> Option<Verdict> {
        let gap = ended.saturating_sub(self.last_success);
        if let Err(reason) = &result
            && self.cause.is_none()
        {
            self.cause = Some(reason.clone());
        }

        let is_too_long = match self.stays.max_gap {
            Some(max_gap) => gap > max_gap,
            None => result.is_err(),
        };
        if is_too_long {
            return Some(Err(self.describe_failure(ended)));
        }

        let seen = result.ok()?;
        self.last_success = ended;
        self.cause = None;
        self.longest = self.longest.max(gap);
        if began < self.stays.duration {
            return None;
        }
        Some(Ok(self.describe_success(&seen)))
    }

    fn describe_failure(&self, now: Duration) -> String {
        let cause = self.cause.as_deref().unwrap_or("the check succeeded, but took too long");
        let Some(max_gap) = self.stays.max_gap else {
            return format!("stayed true for only {}: {cause}", seconds(self.last_success));
        };
        format!(
            "false or unanswered from {} to {}, longer than max-gap ({}): {cause}",
            seconds(self.last_success),
            seconds(now),
            seconds(max_gap)
        )
    }

    fn describe_success(&self, seen: &str) -> String {
        let text = format!("{seen}; stayed true for {}", seconds(self.stays.duration));
        if self.stays.max_gap.is_some() { format!("{text}, longest gap {}", seconds(self.longest)) } else { text }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges `stays = "5s"`. Each check takes a second: `+` succeeds and `-` fails. A `.` delays the next result by a
    /// second. Only the last check may decide.
    fn judge(max_gap: Option<u64>, checks: &str) -> Verdict {
        let stays = Stays { duration: Duration::from_secs(5), max_gap: max_gap.map(Duration::from_secs) };
        let mut gaps = Gaps::new(stays);
        let mut began = Duration::ZERO;
        let mut verdict = None;
        for (second, check) in (1..).zip(checks.chars()) {
            assert_eq!(verdict, None, "{checks} was decided early");
            let result = match check {
                '+' => Ok("up".to_owned()),
                '-' => Err(format!("down at {second}")),
                _ => continue,
            };
            let ended = Duration::from_secs(second);
            verdict = gaps.add_check(began, ended, result);
            began = ended;
        }
        verdict.expect("the last check decides")
    }

    #[test]
    fn without_an_allowed_gap_the_first_failure_decides() {
        assert_eq!(judge(None, "++++++").unwrap(), "up; stayed true for 5.00 s");
        assert_eq!(judge(None, "++-").unwrap_err(), "stayed true for only 2.00 s: down at 3");
    }

    #[test]
    fn each_gap_is_limited_by_itself() {
        assert_eq!(judge(Some(3), "--+--+").unwrap(), "up; stayed true for 5.00 s, longest gap 3.00 s");
        assert_eq!(
            judge(Some(3), "-+----").unwrap_err(),
            "false or unanswered from 2.00 s to 6.00 s, longer than max-gap (3.00 s): down at 3"
        );
    }

    #[test]
    fn a_gap_that_is_open_at_the_end_must_close() {
        assert!(judge(Some(3), "++++--+").is_ok());
        assert!(judge(Some(3), "++++----").is_err());
        assert!(judge(Some(3), "++++.+----").is_err());
    }

    #[test]
    fn a_late_success_does_not_excuse_a_gap() {
        assert!(judge(Some(3), "+...+").unwrap_err().ends_with("the check succeeded, but took too long"));
        assert!(judge(Some(3), "+---+").unwrap_err().ends_with("down at 2"));
    }
}
