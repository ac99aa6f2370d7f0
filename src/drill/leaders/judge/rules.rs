//! The rules for two copies, each with its code and its prose.
//!
//! Two leaders are direct evidence, and stand whatever else went wrong. The other rules measure time, so a pause of
//! drill, a broken fault or a broken cluster overrides them.

use std::time::Duration;

use super::recording::{Answer, CopyRecording, MIN_TERM, NotReady, PairRecording, Span, other};
use crate::drill::leaders::plan::{Demand, Step};
use crate::record::outcome::{
    Conclusion, Outcome, failed, nonzero_seconds, passed, seconds, untested, untested_by_client,
};

/// A longer pause of drill could hide two leaders.
const MAX_PAUSE: Duration = Duration::from_secs(3);

impl PairRecording {
    pub(super) fn outcome(&self) -> Outcome {
        if let Some(outcome) = self.two_leaders().map(Outcome::OfPair).or_else(|| self.broken_test()) {
            return outcome;
        }
        let problem = self.needless_takeover().or_else(|| self.no_leader()).or_else(|| self.not_rejoined());
        Outcome::OfPair(problem.or_else(|| self.lack_of_evidence()).or_else(|| self.pass()).unwrap_or_else(unsteady))
    }

    fn two_leaders(&self) -> Option<Conclusion> {
        let overlaps = self.two_leader_spans();
        let start = overlaps.first()?.start;
        let length = nonzero_seconds(overlaps.iter().map(|overlap| overlap.length()).sum());
        let hint = if start >= self.kill.end {
            "after waiting for the lock, check that the copy's key still exists; if --leads reads a marker file, \
             remove that file in the start script"
        } else if start < self.fault.end.min(self.kill.start) {
            "stop leading before the lease can expire; use a local timer, because etcd may not answer"
        } else if start < self.kill.start && self.failure.freezes() {
            "stop leading as soon as the TTL has passed or a renewal reports that the lease is gone"
        } else {
            "lead only after a campaign has succeeded, and only while the lease is valid"
        };
        let reason = format!("both copies led for {length}, starting {}", self.moment(start));
        Some(failed("two-leaders", "two leaders").reason(reason).hint(hint))
    }

    fn broken_test(&self) -> Option<Outcome> {
        if self.longest_pause > MAX_PAUSE {
            return Some(Outcome::Paused(self.longest_pause));
        }
        if !self.fault_problems.is_empty() {
            return Some(Outcome::Inconclusive { reasons: self.fault_problems.clone(), hint: None });
        }
        if self.sole_leader_at(self.fault.start) != Some(self.leader) {
            return Some(Outcome::OfPair(unsteady()));
        }
        self.unhealthy_cluster.clone().map(Outcome::Unhealthy)
    }

    fn needless_takeover(&self) -> Option<Conclusion> {
        if self.failure.demand != Demand::NoTakeover {
            return None;
        }
        let after = seconds(self.takeover()?);
        let standby = self.name(other(self.leader));
        let reason = format!("{standby} took over {after} after the leader first lost etcd for 0.2 s");
        let hint = "renew the lease as soon as the connection is back, and give it up only when it has expired";
        Some(failed("needless-takeover", "needless takeover").reason(reason).hint(hint))
    }

    fn no_leader(&self) -> Option<Conclusion> {
        let Self { ttl, limit, .. } = self;
        let gap = self.gaps().into_iter().find(|gap| gap.length() > self.gap_limit())?;
        let reason = format!(
            "no copy with access to a quorum led for {}, starting {} (limit: TTL {ttl:?} plus --max-gap {limit:?})",
            seconds(gap.length()),
            self.moment(gap.start)
        );
        Some(failed("no-leader", "no leader").reason(reason).hint(self.hint_for(gap)))
    }

    fn hint_for(&self, gap: Span) -> String {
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
                self.name(other(self.leader)),
                member.name
            );
        }
        let mut checks = self.copies.iter().flat_map(|copy| &copy.checks).filter(|check| gap.contains(check.span));
        if checks.all(|check| check.answer == Answer::Timeout) {
            return "every run of --leads timed out; use a check that finishes within 3s".into();
        }
        "keep campaigning after an error, with a new lease if the old one has expired; if the takeover is only slow, \
         increase --max-gap"
            .into()
    }

    fn not_rejoined(&self) -> Option<Conclusion> {
        let NotReady { copy, waited, reason } = self.not_ready.as_ref()?;
        let length = seconds(waited.length());
        let start = self.moment(waited.start);
        let reason = format!("{} was not ready for {length}, starting {start}: {reason}", self.name(*copy));
        let hint = "the copy must become a standby again; if it only needs more time, increase --ready-within";
        Some(failed("not-rejoined", "did not rejoin").reason(reason).hint(hint))
    }

    fn lack_of_evidence(&self) -> Option<Conclusion> {
        if self.has_missed {
            return Some(self.not_affected());
        }
        if !self.is_complete {
            return Some(unsteady());
        }
        let (copy, length) = self.unseen_step_down()?;
        let copy = self.name(copy);
        let reason =
            format!("--leads was slow or timed out on {copy} for {}, so both copies may have led", seconds(length));
        let hint = "use a check that answers without etcd: test the leader's work itself, such as the age of a file that \
                    it keeps writing, or a status URL that only reads a flag; a timeout in the check does not help";
        Some(untested_by_client("step-down-unseen", format!("{copy} did not answer")).reason(reason).hint(hint))
    }

    fn not_affected(&self) -> Conclusion {
        let copy = self.name(self.victim());
        match self.isolated_member() {
            Some(member) => untested("not-affected", "the leader did not use its member")
                .reason(format!("{copy} did not use {member} while both were cut off"))
                .hint("run this round again with --kinds, or give each copy a single, different member"),
            None if self.failure.steps.contains(&Step::Blip) => untested(
                "not-affected",
                "the blips did not affect the service",
            )
            .reason(format!("{copy} kept no connection to etcd, and sent no request during a blip"))
            .hint(
                "a copy that rarely uses etcd meets a blip only by chance; repeat this round, or omit it with --kinds",
            ),
            None => untested("not-affected", "the failure did not affect the service")
                .reason(format!("{copy} did not use etcd during the failure"))
                .hint("if the service never uses etcd in that role, use --kinds to leave out this round"),
        }
    }

    /// `None` if the takeover that the round demands was not seen.
    fn pass(&self) -> Option<Conclusion> {
        Some(passed(match self.failure.demand {
            Demand::Takeover => format!("takeover after {}", seconds(self.takeover()?)),
            Demand::TakeoverAfterKill => format!("takeover {} after the kill", seconds(self.takeover_after_kill()?)),
            Demand::NoTakeover => "no takeover".into(),
        }))
    }

    /// Relates a time to the last step before it.
    fn moment(&self, time: Duration) -> String {
        let steps = [
            ("the restart of the killed copy", self.kill.end),
            ("the kill of the leader", self.kill.start),
            (if self.failure.freezes() { "the end of the freeze" } else { "the heal" }, self.fault.end),
        ];
        let first = ("the start of the failure", self.fault.start);
        let (step, start) = steps.into_iter().find(|(_, start)| *start <= time).unwrap_or(first);
        if time > start {
            format!("{} after {step}", seconds(time.saturating_sub(start)))
        } else {
            format!("at {step}")
        }
    }
}

/// The leadership changed just before the fault, or the round could not find one leader for its next step.
fn unsteady() -> Conclusion {
    untested("unsteady", "no steady leader")
        .reason("the leader changed just before drill's next step, such as the fault or the kill")
        .hint("run this round again with --kinds")
}
