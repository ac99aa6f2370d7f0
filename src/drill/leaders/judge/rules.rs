//! The rules for two copies, each with its code and its prose.
//!
//! Two leaders are direct evidence, and stand whatever else went wrong. The other rules measure time, so a pause of
//! drill, a broken fault or a broken cluster overrides them.

use std::time::Duration;

use super::recording::{NotReady, PairRecording};
use crate::drill::leaders::plan::{Coordinator, Demand, Step};
use crate::record::outcome::{
    Conclusion, NO_CONNECTION, Outcome, TWO_LEADERS, failed, nonzero_seconds, passed, seconds, server_down, untested,
    untested_by_client,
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
        let who = if self.copies.len() > 2 { "two" } else { "both" };
        let reason = format!("{who} copies led for {length}, starting {}", self.moment(start));
        Some(failed(TWO_LEADERS, "two leaders").reason(reason).hint(self.hint_for_overlap(start)))
    }

    fn broken_test(&self) -> Option<Outcome> {
        if let Some(problem) = &self.server_problem {
            return Some(Outcome::OfPair(server_down(problem)));
        }
        if self.longest_pause > MAX_PAUSE {
            return Some(Outcome::Paused(self.longest_pause));
        }
        if !self.fault_problems.is_empty() {
            return Some(Outcome::Inconclusive { reasons: self.fault_problems.clone(), hint: None });
        }
        if self.leaders_at(self.fault.start) != [self.leader] {
            return Some(Outcome::OfPair(unsteady()));
        }
        self.unhealthy_cluster.clone().map(Outcome::Unhealthy)
    }

    fn needless_takeover(&self) -> Option<Conclusion> {
        if self.failure.demand != Demand::NoTakeover || self.coordinator == Coordinator::Server {
            return None;
        }
        let after = seconds(self.takeover()?);
        let standby = self.name(self.standby());
        let reason = format!("{standby} took over {after} after the leader first lost etcd for 0.2 s");
        let hint = "renew the lease as soon as the connection is back, and give it up only when it has expired";
        Some(failed("needless-takeover", "needless takeover").reason(reason).hint(hint))
    }

    fn no_leader(&self) -> Option<Conclusion> {
        let Self { ttl, limit, .. } = self;
        let gap = self.gaps().into_iter().find(|gap| gap.length() > self.gap_limit())?;
        let needed = if self.coordinator == Coordinator::Etcd { "a quorum" } else { "the server" };
        let reason = format!(
            "no copy with access to {needed} led for {}, starting {} (limit: TTL {ttl:?} plus --max-gap {limit:?})",
            seconds(gap.length()),
            self.moment(gap.start)
        );
        Some(failed("no-leader", "no leader").reason(reason).hint(self.hint_for_gap(gap)))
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
        let hint = format!(
            "use a check that answers without {}: test the leader's work itself, such as the age of a file that it \
             keeps writing, or a status URL that only reads a flag; a timeout in the check does not help",
            self.coordinator
        );
        Some(untested_by_client("step-down-unseen", format!("{copy} did not answer")).reason(reason).hint(hint))
    }

    fn not_affected(&self) -> Conclusion {
        let copy = self.name(self.victim());
        let coordinator = self.coordinator;
        match self.isolated_member() {
            Some(member) => untested("not-affected", "the leader did not use its member")
                .reason(format!("{copy} did not use {member} while both were cut off"))
                .hint("run this round again with --kinds, or give each copy a single, different member"),
            None if self.failure.has(Step::Forget) => untested(NO_CONNECTION, "no open connection was affected")
                .reason(format!("neither copy used a connection to {coordinator} from before the failure")),
            None if self.failure.has(Step::Blip) => untested("not-affected", "the blips did not affect the service")
                .reason(format!("{copy} kept no connection to {coordinator}, and sent no request during a blip"))
                .hint(format!(
                    "a copy that rarely uses {coordinator} meets a blip only by chance; repeat this round, or omit it \
                     with --kinds"
                )),
            None => untested("not-affected", "the failure did not affect the service")
                .reason(format!("{copy} did not use {coordinator} during the failure"))
                .hint(format!(
                    "if the service never uses {coordinator} in that role, use --kinds to leave out this round"
                )),
        }
    }

    /// `None` if the takeover that the round demands was not seen.
    fn pass(&self) -> Option<Conclusion> {
        Some(passed(match self.failure.demand {
            Demand::Takeover => {
                let takeover = self.takeover()?;
                match self.restarted.map(|restarted| restarted.saturating_sub(self.fault.start)) {
                    Some(outage) => format!("takeover {} after the restart", seconds(takeover.saturating_sub(outage))),
                    None => format!("takeover after {}", seconds(takeover)),
                }
            }
            Demand::TakeoverAfterKill => format!("takeover {} after the kill", seconds(self.takeover_after_kill()?)),
            Demand::NoTakeover if self.takeover().is_some() => "takeover without an overlap".into(),
            Demand::NoTakeover => "no takeover".into(),
        }))
    }

    /// Relates a time to the last step before it.
    fn moment(&self, time: Duration) -> String {
        let mut steps =
            vec![("the restart of the killed copy", self.kill.end), ("the kill of the leader", self.kill.start)];
        match self.failure.steps.last() {
            Some(Step::Forget) => {}
            Some(Step::Thaw) => steps.push(("the end of the freeze", self.fault.end)),
            Some(Step::Start) => steps.push(("the restart of the failed copy", self.fault.end)),
            Some(Step::StartCoordinator) if self.coordinator == Coordinator::Server => {
                steps.push(("the restart of the server", self.fault.end));
            }
            _ => steps.push(("the heal", self.fault.end)),
        }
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
