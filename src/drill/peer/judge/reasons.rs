//! The reasons for which a round fails.

use std::time::Duration;

use crate::drill::evidence::{Evidence, Measured, Stall, Stalled, describe};
use crate::fault::time::text;

impl Evidence<'_> {
    /// Describes the overdue stalls, except for those that [`Self::stuck_too_long`] covers.
    pub(super) fn describe_without_own_limit(&self, overdue: &[Stall]) -> Option<String> {
        let mut stalls = overdue.to_vec();
        if self.limits.stuck.is_some() {
            stalls.retain(|stall| stall.connection().is_none());
        }
        describe(&stalls)
    }

    /// The reason why the round fails `--stuck-within`.
    pub(super) fn stuck_too_long(&self, overdue: &[Stall]) -> Option<String> {
        let limit = self.limits.stuck?;
        let mut stalls = overdue.to_vec();
        stalls.retain(|stall| matches!(stall.subject, Stalled::Connection(_) | Stalled::Unobserved));
        // The list also has the connections that are only nearly overdue.
        stalls.retain(|stall| stall.length() + self.hidden_recovery_time() > limit);
        Some(format!("{} (--stuck-within {limit:?})", describe(&stalls)?))
    }

    pub(super) fn late_notice(&self, measured: &Measured, stall: Option<String>) -> Option<String> {
        let limit = self.limits.notice;
        let late = |what, time: Duration| {
            if time <= limit {
                return None;
            }
            Some(format!("{what} {:.2} s", time.as_secs_f64()))
        };
        let reported = match (measured.first_error, measured.closed) {
            (_, Some(closed)) if closed <= limit => None,
            (Some((after, _)), _) if after > limit || measured.has_error_during_fault => {
                late("first error after", after)
            }
            (None, _) if measured.works_during_fault => late("reported no error, but was silent for", measured.silence),
            (_, Some(closed)) => late("closed its connection after", closed),
            // Only the best case of a pause gets here, because --notice-within cannot exceed --down.
            (_, None) if self.is_within_notice_limit() => None,
            (_, None) => Some("neither reported an error nor failed over".into()),
        };
        let parts: Vec<_> = reported.into_iter().chain(stall).collect();
        if parts.is_empty() {
            return None;
        }
        Some(format!("{} (--notice-within {limit:?})", parts.join(", and ")))
    }

    pub(super) fn late_recovery(&self, measured: &Measured, stall: Option<String>) -> Option<String> {
        let waited = text(self.fault.end.saturating_sub(self.fault.recovery_start()));
        let reason = match (measured.recovery, self.limits.recover) {
            (None, _) if measured.reported_recovery.is_some() => {
                format!(
                    "did not recover: it reported successes, but received no data in the {waited} that drill waited"
                )
            }
            (None, _) => {
                let first = measured.first_error.map(|(_, message)| message);
                let last = self.trace.last_error().filter(|(_, last)| first.is_some_and(|first| first != *last));
                let last = last.map_or_default(|(_, last)| format!(" (last error: {last})"));
                format!("did not recover in the {waited} that drill waited{last}")
            }
            (Some(took), Some(limit)) if took > limit => {
                format!("recovered after {:.2} s (--recover-within {limit:?})", took.as_secs_f64())
            }
            (Some(_), Some(limit)) => {
                return Some(format!("did not fully recover: {} (--recover-within {limit:?})", stall?));
            }
            (Some(_), None) => return Some(format!("did not fully recover: {}", stall?)),
        };
        Some(stall.map_or_else(|| reason.clone(), |stall| format!("{reason}, and {stall}")))
    }
}
