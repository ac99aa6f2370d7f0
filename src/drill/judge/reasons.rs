//! The reasons for which a round fails or is untested.

use std::time::Duration;

use super::measured::Measured;
use super::overdue::describe;
use super::stalls::{Stall, Stalled};
use super::{Doubt, Evidence};
use crate::fault::time::text;
use crate::inject::describe_contacts;

impl Evidence<'_> {
    /// Whether the fault has lasted, and covered the whole client.
    pub(super) fn has_fault_held(&self) -> bool {
        self.fault.evidence.early_ends.is_empty() && self.sockets.outside_scope.is_none()
    }

    /// The reasons why the round proves nothing.
    pub(super) fn untested(&self, doubt: Option<Doubt>, missed_error: Option<&String>) -> Vec<String> {
        let evidence = &self.fault.evidence;
        let outside = self.sockets.outside_scope.iter();
        let outside =
            outside.map(|process| format!("{process} left the client's cgroup, so the fault could not affect it"));
        let ended = evidence.early_ends.iter().map(|reason| format!("the fault ended early: {reason}"));
        let missed = missed_error.iter().map(|line| format!("a line on stdout looks like an error: {line}"));
        let doubts = match doubt {
            None => Vec::new(),
            Some(Doubt::NoSource) if missed_error.is_some() => Vec::new(),
            Some(Doubt::NoTraffic) => {
                let mut contacts = evidence.contacted.clone();
                let is_elsewhere = !self.sockets.has_contacted_peer() || self.server_instead_of_peer().is_some();
                if contacts.is_none() && self.sockets.blind_spot.is_none() && is_elsewhere {
                    contacts = Some(self.sockets.other_contacts(self.fault.working_since));
                }
                let contacts = contacts.map(|contacts| describe_contacts(&contacts));
                ["the fault matched no traffic of the client".into()].into_iter().chain(contacts).collect()
            }
            Some(Doubt::NoEvidence) => {
                vec![format!("cannot confirm the successes: {}", self.missing_evidence().unwrap_or_default())]
            }
            Some(Doubt::PeerUnused) => {
                let other = self.server_instead_of_peer().map(|server| format!(", but {server}")).unwrap_or_default();
                vec![format!("the client did not use the peer before the fault{other}")]
            }
            Some(Doubt::NoSource) => vec![
                "the client reported successes under the fault, but received no data from another server; if it \
                 is meant to work without one, e.g. from a cache, use --allow-offline"
                    .into(),
            ],
        };
        ended.chain(outside).chain(doubts).chain(missed).collect()
    }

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
        let late = |what, time: Duration| (time > limit).then(|| format!("{what} {:.2} s", time.as_secs_f64()));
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
        (!parts.is_empty()).then(|| format!("{} (--notice-within {limit:?})", parts.join(", and ")))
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
                let last = last.map(|(_, last)| format!(" (last error: {last})")).unwrap_or_default();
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
