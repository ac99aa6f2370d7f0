//! Advice on a round that has failed. It follows from the round and the time, and never changes a result.

use std::time::Duration;

use super::recording::{Answer, CopyRecording, MIN_TERM, PairRecording, Span};
use crate::drill::leaders::plan::{Coordinator, Step};

const STALE_MARKER: &str = "if --leads reads a marker file, remove that file in the start script";

impl PairRecording {
    /// For two leaders from `start` on.
    pub(super) fn hint_for_overlap(&self, start: Duration) -> String {
        let plan = self.failure;
        let is_before_kill = start < self.kill.start;
        let is_within_ttl = start.saturating_sub(self.fault.start) < self.ttl;
        if start >= self.kill.end {
            let lock = self.wording("the copy's key still exists", "the copy really has it");
            format!("after waiting for the lock, check that {lock}; {STALE_MARKER}")
        } else if is_before_kill && plan.has(Step::AddCopy) {
            "when the candidate before it disappears, a standby must check again whether it is the first".into()
        } else if is_before_kill && plan.has(Step::Kill) {
            format!(
                "the lock of an earlier run can expire, so campaign with a new identity after each start; {STALE_MARKER}"
            )
        } else if is_within_ttl && plan.restarts_server_at_once() {
            "a restart of the server can free the lock at once; stop leading by a local timer, and make the winner wait \
             until the former leader's timer has run out"
                .into()
        } else if is_before_kill && self.coordinator == Coordinator::Server && plan.has(Step::Blip) {
            "the lock may end with the leader's connection; stop leading when that closes, and make the winner wait \
             until the former leader has noticed"
                .into()
        } else if is_before_kill && (start < self.fault.end || plan.has(Step::Forget)) {
            let lock = self.wording("lease", "lock");
            format!(
                "stop leading before the {lock} can expire; use a local timer, because {} may not answer",
                self.coordinator
            )
        } else if is_before_kill && plan.freezes() {
            let lock = self.wording("lease", "lock");
            format!("stop leading as soon as the TTL has passed or a renewal reports that the {lock} is gone")
        } else {
            let condition = self.wording("the lease is valid", "the server keeps confirming the lock");
            format!("lead only after a campaign has succeeded, and only while {condition}")
        }
    }

    pub(super) fn hint_for_gap(&self, gap: Span) -> String {
        let mut terms = self.copies.iter().flat_map(CopyRecording::leading_spans);
        if terms.any(|term| gap.contains(term) && term.length() < MIN_TERM) {
            return format!(
                "a copy took over, but never led for {MIN_TERM:?} in a row; look for an error just after its promotion"
            );
        }
        if let Some(member) = self.isolated.as_ref().filter(|member| member.is_used_by_standby)
            && gap.start == self.fault.start
        {
            return format!(
                "{} also used {}, which lost its quorum; give each copy its own member, or all members with a timeout \
                 or keepalive",
                self.name(self.standby()),
                member.name
            );
        }
        let mut checks = self.copies.iter().flat_map(|copy| &copy.checks).filter(|check| gap.contains(check.span));
        if checks.all(|check| check.answer == Answer::Timeout) {
            return "every run of --leads timed out; use a check that finishes within 3s".into();
        }
        if self.failure.has(Step::Forget) {
            let server = self.wording("", "; the server must also drop the lock of a silent connection");
            return format!("give each request and each wait a timeout or a keepalive, and then connect again{server}");
        }
        self.wording(
            "keep campaigning after an error, with a new lease if the old one has expired; if the takeover is only slow, \
             increase --max-gap",
            "keep campaigning after an error, and check that the server drops a silent leader's lock within --ttl; if \
             the takeover is only slow, increase --max-gap",
        )
        .into()
    }

    fn wording(&self, for_etcd: &'static str, for_server: &'static str) -> &'static str {
        if self.coordinator == Coordinator::Etcd { for_etcd } else { for_server }
    }
}
