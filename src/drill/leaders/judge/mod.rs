//! The judge of the rounds with two copies. Its only evidence about the service is the answers of `--leads`, so it uses
//! nothing of the other judges. It has no clock and does no I/O.

mod hints;
mod recording;
mod rules;
mod slow_checks;
mod strips;
#[cfg(test)]
mod tests;

use std::time::Duration;

pub(crate) use self::recording::PairRecording;
use self::recording::RESUME_GRACE;
pub(super) use self::recording::{Answer, Check, CopyRecording, IsolatedMember, MIN_TERM, NotReady, Span};
use crate::fault::time::ms;
use crate::record::outcome::Note;
use crate::record::{CopyReport, EtcdRound, MemberRoles, PairReport, RoundReport};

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
            members_in_use: self.isolated.as_ref().map_or_default(|member| member.candidates.clone()),
            ..MemberRoles::default()
        };
        let report = RoundReport {
            kind: self.failure.name,
            longest_gap_ms: ms(self.longest_gap().map_or_default(Span::length)),
            paused_ms: ms(self.longest_pause),
            etcd: Some(EtcdRound {
                roles,
                notes: Vec::from_iter(self.advise_fencing()),
                pair: Some(pair),
                ..EtcdRound::default()
            }),
            ..RoundReport::default()
        };
        report.with_outcome(self.outcome())
    }

    /// From the start of the failure until another copy led, unless that follows the kill.
    fn takeover(&self) -> Option<Duration> {
        let first = self.others(self.leader).flat_map(|copy| self.times_as_leader(copy)).min()?;
        if first >= self.kill.start {
            return None;
        }
        Some(first.saturating_sub(self.fault.start))
    }

    fn takeover_after_kill(&self) -> Option<Duration> {
        self.time_to_leader(self.kill.start).filter(|time| *time <= self.kill.length())
    }

    fn longest_gap(&self) -> Option<Span> {
        self.gaps().into_iter().max_by_key(|gap| gap.length())
    }

    /// The times since the start of the failure in which neither copy has led, whether or not it could reach the coordinator.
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

    /// For a resumed leader that has stepped down, but not at once.
    fn advise_fencing(&self) -> Option<Note> {
        if !self.failure.freezes() || self.takeover().is_none() || !self.two_leader_spans().is_empty() {
            return None;
        }
        let leader = &self.copies[self.leader];
        let grace = Span { start: self.fault.end, end: self.fault.end.saturating_add(RESUME_GRACE) };
        let last_yes = leader.checks.iter().rfind(|check| check.answer == Answer::Yes && grace.overlaps(check.span))?;
        Some(Note::LedAfterResume { copy: leader.name.clone(), length: last_yes.span.end.saturating_sub(grace.start) })
    }

    fn isolated_member(&self) -> Option<String> {
        self.isolated.as_ref().map(|member| member.name.clone())
    }

    fn name(&self, copy: usize) -> String {
        self.copies[copy].name.clone()
    }
}
