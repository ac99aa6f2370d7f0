//! The judge of the rounds with two copies. Its only evidence about the service is the answers of `--leads`, so it uses
//! nothing of the other judges. It has no clock and does no I/O.
//!
//! Two leaders are direct evidence, and stand whatever else went wrong. The other rules measure time, so a pause of
//! drill, a broken fault or a broken cluster overrides them.

mod recording;
mod slow_checks;
mod strips;
#[cfg(test)]
mod tests;

use std::time::Duration;

pub(crate) use self::recording::PairRecording;
use self::recording::RESUME_GRACE;
pub(super) use self::recording::{Answer, Check, CopyRecording, IsolatedMember, MIN_TERM, NotReady, Span, other};
use super::plan::{Demand, Step};
use crate::fault::time::ms;
use crate::record::outcome::{GapCause, Missed, Note, Outcome, PairMoment, PairOutcome, Stage};
use crate::record::{CopyReport, EtcdRound, MemberRoles, PairReport, RoundReport};

/// A longer pause of drill could hide two leaders.
const MAX_PAUSE: Duration = Duration::from_secs(3);
/// A shorter time in which neither copy said yes is only the pause between two checks.
const MIN_VACANCY: Duration = Duration::from_millis(500);

impl PairRecording {
    pub(crate) fn judge(&self) -> RoundReport {
        let mut copies = Vec::new();
        for (copy, each_second) in self.copies.iter().zip(self.strips()) {
            let name = copy.name.clone();
            copies.push(CopyReport { name, each_second, exits: copy.exits.clone(), last_messages: Vec::new() });
        }
        let pair = PairReport {
            ttl_ms: ms(self.ttl),
            leader: self.name(self.leader),
            copies,
            both_led_ms: ms(self.two_leader_spans().into_iter().map(Span::length).sum()),
            neither_led_ms: ms(self.vacancies().into_iter().map(Span::length).sum()),
            takeover_ms: self.takeover().map(ms),
            takeover_after_kill_ms: self.takeover_after_kill().map(ms),
            is_step_down_unseen: self.unseen_step_down().is_some(),
        };
        let roles = MemberRoles {
            members: Vec::from_iter(self.isolated_member()),
            members_in_use: self.isolated.as_ref().map(|member| member.candidates.clone()).unwrap_or_default(),
            ..MemberRoles::default()
        };
        let report = RoundReport {
            kind: self.failure.name,
            longest_gap_ms: ms(self.longest_gap().map(Span::length).unwrap_or_default()),
            paused_ms: ms(self.longest_pause),
            etcd: Some(EtcdRound { roles, notes: self.notes(), pair: Some(pair), ..EtcdRound::default() }),
            ..RoundReport::default()
        };
        report.with_outcome(self.outcome())
    }

    fn outcome(&self) -> Outcome {
        if let Some(outcome) = self.two_leaders() {
            return Outcome::Pair(outcome);
        }
        if let Some(outcome) = self.broken_test() {
            return outcome;
        }
        let problem = self.needless_takeover().or_else(|| self.no_leader()).or_else(|| self.not_rejoined());
        Outcome::Pair(problem.or_else(|| self.lack_of_evidence()).unwrap_or_else(|| self.pass()))
    }

    fn two_leaders(&self) -> Option<PairOutcome> {
        let overlaps = self.two_leader_spans();
        Some(PairOutcome::TwoLeaders {
            when: self.moment(overlaps.first()?.start),
            length: overlaps.iter().map(|overlap| overlap.length()).sum(),
        })
    }

    fn broken_test(&self) -> Option<Outcome> {
        if self.longest_pause > MAX_PAUSE {
            return Some(Outcome::Paused(self.longest_pause));
        }
        if !self.fault_problems.is_empty() {
            return Some(Outcome::Inconclusive { reasons: self.fault_problems.clone(), hint: None });
        }
        if self.sole_leader_at(self.fault.start) != Some(self.leader) {
            return Some(Outcome::Pair(PairOutcome::Unsteady));
        }
        self.unhealthy_cluster.clone().map(Outcome::Unhealthy)
    }

    fn needless_takeover(&self) -> Option<PairOutcome> {
        if self.failure.demand != Demand::NoTakeover {
            return None;
        }
        Some(PairOutcome::NeedlessTakeover { copy: self.name(other(self.leader)), after: self.takeover()? })
    }

    fn no_leader(&self) -> Option<PairOutcome> {
        let gap = self.gaps().into_iter().find(|gap| gap.length() > self.gap_limit())?;
        Some(PairOutcome::NoLeader {
            when: self.moment(gap.start),
            length: gap.length(),
            ttl: self.ttl,
            limit: self.limit,
            cause: self.cause_of(gap),
        })
    }

    fn cause_of(&self, gap: Span) -> GapCause {
        let mut terms = self.copies.iter().flat_map(CopyRecording::leading_spans);
        if terms.any(|term| gap.contains(term) && term.length() < MIN_TERM) {
            return GapCause::ShortTerms(MIN_TERM);
        }
        if let Some(member) = self.isolated.as_ref().filter(|member| member.is_used_by_standby)
            && gap.start == self.fault.start
        {
            return GapCause::SharedMember { standby: self.name(other(self.leader)), member: member.name.clone() };
        }
        let mut checks = self.copies.iter().flat_map(|copy| &copy.checks).filter(|check| gap.contains(check.span));
        if checks.all(|check| check.answer == Answer::Timeout) { GapCause::Timeouts } else { GapCause::NoTakeover }
    }

    fn not_rejoined(&self) -> Option<PairOutcome> {
        let NotReady { copy, waited, reason } = self.not_ready.clone()?;
        Some(PairOutcome::NotRejoined {
            copy: self.name(copy),
            when: self.moment(waited.start),
            length: waited.length(),
            reason,
        })
    }

    fn lack_of_evidence(&self) -> Option<PairOutcome> {
        if self.has_missed {
            return Some(PairOutcome::NotAffected { copy: self.name(self.victim()), missed: self.missed() });
        }
        if !self.is_complete {
            return Some(PairOutcome::Unsteady);
        }
        self.unseen_step_down()
    }

    fn missed(&self) -> Missed {
        match self.isolated_member() {
            Some(member) => Missed::Member(member),
            None if self.failure.steps.contains(&Step::Blip) => Missed::Blips,
            None => Missed::Cut,
        }
    }

    fn pass(&self) -> PairOutcome {
        match self.failure.demand {
            Demand::Takeover => self.takeover().map_or(PairOutcome::Unsteady, PairOutcome::TookOver),
            Demand::TakeoverAfterKill => {
                self.takeover_after_kill().map_or(PairOutcome::Unsteady, PairOutcome::TookOverAfterKill)
            }
            Demand::NoTakeover => PairOutcome::NoTakeover,
        }
    }

    /// From the start of the failure until the standby led, unless that follows the kill.
    fn takeover(&self) -> Option<Duration> {
        let first = *self.times_as_leader(other(self.leader)).first()?;
        (first < self.kill.start).then(|| first.saturating_sub(self.fault.start))
    }

    fn takeover_after_kill(&self) -> Option<Duration> {
        self.time_to_leader(self.kill.start).filter(|time| *time <= self.kill.length())
    }

    fn longest_gap(&self) -> Option<Span> {
        self.gaps().into_iter().max_by_key(|gap| gap.length())
    }

    /// The times since the start of the failure in which neither copy has led, whether or not it could reach etcd.
    pub(crate) fn vacancies(&self) -> Vec<Span> {
        let mut leading: Vec<_> = self.copies.iter().flat_map(CopyRecording::leading_spans).collect();
        leading.push(Span::starting_at(self.end));
        leading.sort_by_key(|span| span.start);

        let mut vacancies = Vec::new();
        let mut covered = self.fault.start;
        for span in leading {
            vacancies.push(Span { start: covered, end: span.start });
            covered = covered.max(span.end);
        }
        vacancies.retain(|vacancy| vacancy.length() >= MIN_VACANCY);
        vacancies
    }

    fn notes(&self) -> Vec<Note> {
        if !self.two_leader_spans().is_empty() {
            return Vec::new();
        }
        Vec::from_iter(self.advise_fencing())
    }

    /// For a resumed leader that has stepped down, but not at once.
    fn advise_fencing(&self) -> Option<Note> {
        if !self.failure.freezes() || self.takeover().is_none() {
            return None;
        }
        let leader = &self.copies[self.leader];
        let grace = Span { start: self.fault.end, end: self.fault.end.saturating_add(RESUME_GRACE) };
        let last_yes = leader.checks.iter().rfind(|check| check.answer == Answer::Yes && grace.overlaps(check.span))?;
        Some(Note::LedAfterResume { copy: leader.name.clone(), length: last_yes.span.end.saturating_sub(grace.start) })
    }

    /// Relates a time to the last step before it.
    fn moment(&self, time: Duration) -> PairMoment {
        let ending = if self.failure.freezes() { Stage::Resume } else { Stage::Heal };
        let steps = [(Stage::Restart, self.kill.end), (Stage::Kill, self.kill.start), (ending, self.fault.end)];
        let (stage, start) =
            steps.into_iter().find(|(_, start)| *start <= time).unwrap_or((Stage::Failure, self.fault.start));
        PairMoment { stage, after: time.saturating_sub(start) }
    }

    fn isolated_member(&self) -> Option<String> {
        self.isolated.as_ref().map(|member| member.name.clone())
    }

    fn name(&self, copy: usize) -> String {
        self.copies[copy].name.clone()
    }
}
