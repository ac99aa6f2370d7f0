//! What a round with two copies has seen, and the questions that both the judge and the runner ask of it.
//!
//! The copies are checked independently, so their latest answers are never compared to find two leaders: that would
//! accuse a clean hand-over. An answer is dated by the end of its check.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::drill::leaders::plan::{Coordinator, Demand, PairPlan, Step, Victims};

/// A frozen leader cannot know that its lease has expired, so it gets this long to notice.
pub(super) const RESUME_GRACE: Duration = Duration::from_secs(5);
/// A marker file outlives a kill, so a start script gets this long to remove it.
const START_GRACE: Duration = Duration::from_secs(1);
/// A copy has taken over only if it then leads for this long. One that crashes or resigns after each promotion would
/// otherwise end every gap. Vault can take, lose and retake its lock within 3 s.
pub(crate) const MIN_TERM: Duration = Duration::from_secs(4);
/// The time of something that has not happened yet.
const NEVER: Duration = Duration::MAX;

/// Times count from the start of the round. A copy is identified by its index in `copies`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct PairRecording {
    pub(crate) failure: &'static PairPlan,
    pub(crate) coordinator: Coordinator,
    pub(crate) ttl: Duration,
    /// How much longer than the TTL there may be no leader.
    pub(crate) limit: Duration,
    /// Only `three-copies` has more than two.
    pub(crate) copies: Vec<CopyRecording>,
    /// The copy that led when the failure began. It is one of the first two.
    pub(crate) leader: usize,
    /// It ends with the last step of the plan. In `both-forgotten`, it is only the moment of the loss.
    pub(crate) fault: Span,
    /// When the coordinator was up again, if the round has killed it.
    pub(crate) restarted: Option<Duration>,
    /// The member that `leader-no-quorum` has cut off.
    pub(crate) isolated: Option<IsolatedMember>,
    /// Whether no program met the failure's rules, or the leader did not use the isolated member.
    pub(crate) has_missed: bool,
    /// Why the rules may not have lasted.
    pub(crate) fault_problems: Vec<String>,
    /// From the kill of the leader, with which most rounds end, until drill has started that copy again.
    pub(crate) kill: Span,
    pub(crate) not_ready: Option<NotReady>,
    /// The state of the cluster, if it has not recovered from a restart or was unhealthy at the end.
    pub(crate) unhealthy_cluster: Option<String>,
    /// How the server has died unasked, or has failed to start again. The round ends there.
    pub(crate) server_problem: Option<String>,
    /// The longest time in which drill could neither start nor end a check.
    pub(crate) longest_pause: Duration,
    /// Whether all steps of the round have run.
    pub(crate) is_complete: bool,
    pub(crate) end: Duration,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct CopyRecording {
    pub(crate) name: String,
    pub(crate) checks: Vec<Check>,
    /// When it was dead or frozen. The first one lasts until its first start.
    pub(crate) absences: Vec<Absence>,
    /// Describes each time that it has exited by itself.
    pub(crate) exits: Vec<String>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Check {
    pub(crate) span: Span,
    pub(crate) answer: Answer,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Answer {
    Yes,
    No,
    Timeout,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Absence {
    pub(crate) span: Span,
    pub(crate) is_freeze: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct IsolatedMember {
    pub(crate) name: String,
    /// The members that the leader used just before the failure.
    pub(crate) candidates: Vec<String>,
    pub(crate) is_used_by_standby: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct NotReady {
    pub(crate) copy: usize,
    pub(crate) waited: Span,
    pub(crate) reason: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Span {
    pub(crate) start: Duration,
    pub(crate) end: Duration,
}

impl Default for Span {
    /// A span that has not begun.
    fn default() -> Self {
        Self::starting_at(NEVER)
    }
}

impl Span {
    pub(crate) fn starting_at(start: Duration) -> Self {
        Self { start, end: NEVER }
    }

    pub(crate) fn length(self) -> Duration {
        self.end.saturating_sub(self.start)
    }

    pub(super) fn overlaps(self, other: Self) -> bool {
        self.start < other.end && other.start < self.end
    }

    pub(super) fn contains(self, other: Self) -> bool {
        self.start <= other.start && other.end <= self.end
    }
}

impl Absence {
    /// When the copy's checks do not count.
    pub(super) fn with_grace(self) -> Span {
        let grace = if self.is_freeze { RESUME_GRACE } else { START_GRACE };
        Span { end: self.span.end.saturating_add(grace), ..self.span }
    }
}

impl CopyRecording {
    pub(crate) fn new(name: String) -> Self {
        let mut copy = Self { name, ..Self::default() };
        copy.begin_downtime(Duration::ZERO);
        copy
    }

    pub(crate) fn begin_downtime(&mut self, now: Duration) {
        self.end_absence(now);
        self.absences.push(Absence { span: Span::starting_at(now), is_freeze: false });
    }

    pub(crate) fn begin_freeze(&mut self, now: Duration) {
        self.absences.push(Absence { span: Span::starting_at(now), is_freeze: true });
    }

    pub(crate) fn end_absence(&mut self, now: Duration) {
        if let Some(absence) = self.absences.last_mut() {
            absence.span.end = absence.span.end.min(now);
        }
    }

    pub(crate) fn is_absent(&self) -> bool {
        self.absences.last().is_some_and(|absence| absence.span.end == NEVER)
    }

    pub(crate) fn is_frozen(&self) -> bool {
        self.absences.last().is_some_and(|absence| absence.is_freeze && absence.span.end == NEVER)
    }

    pub(super) fn counts(&self, check: &Check) -> bool {
        !self.absences.iter().any(|absence| absence.with_grace().overlaps(check.span))
    }

    pub(super) fn says_yes(&self, check: &Check) -> bool {
        check.answer == Answer::Yes && self.counts(check)
    }

    /// Whether its last check before `time` said yes, and it has been present since.
    pub(crate) fn leads_at(&self, time: Duration) -> bool {
        let Some(last) = self.checks.iter().rfind(|check| check.span.end <= time) else { return false };
        self.says_yes(&Check { span: Span { end: time, ..last.span }, ..*last })
    }

    pub(crate) fn count_checks_since(&self, time: Duration) -> usize {
        self.checks.iter().rev().take_while(|check| check.span.start >= time).count()
    }

    /// Each unbroken series of checks that said yes.
    pub(super) fn yes_runs(&self) -> Vec<&[Check]> {
        let mut runs: Vec<_> = self.checks.chunk_by(|earlier, later| self.continues(earlier, later)).collect();
        runs.retain(|run| self.says_yes(&run[0]));
        runs
    }

    fn continues(&self, earlier: &Check, later: &Check) -> bool {
        let both = Check { span: Span { start: earlier.span.start, end: later.span.end }, ..*later };
        earlier.answer == Answer::Yes && self.says_yes(&both)
    }

    /// The spans of the [`yes_runs`](Self::yes_runs).
    pub(crate) fn leading_spans(&self) -> Vec<Span> {
        self.yes_runs().into_iter().map(span_of).collect()
    }
}

pub(super) fn span_of(run: &[Check]) -> Span {
    Span { start: run[0].span.start, end: run[run.len() - 1].span.end }
}

/// Whether a whole check of `inner` lies between two checks of `outer`. Slow checks leave no room between consecutive
/// ones, so any two of the run will do.
fn encloses(outer: &[Check], inner: &[Check]) -> bool {
    let between = Span { start: outer[0].span.end, end: outer[outer.len() - 1].span.start };
    inner.iter().any(|check| between.contains(check.span))
}

fn overlaps(first: &CopyRecording, second: &CopyRecording) -> Vec<Span> {
    let second_runs = second.yes_runs();
    let mut overlaps = Vec::new();
    for first in first.yes_runs() {
        for &second in &second_runs {
            if encloses(first, second) || encloses(second, first) {
                let start = span_of(first).start.max(span_of(second).start);
                let end = span_of(first).end.min(span_of(second).end);
                overlaps.push(Span { start, end });
            }
        }
    }
    overlaps
}

impl PairRecording {
    /// The times in which several copies have certainly led, in order.
    pub(crate) fn two_leader_spans(&self) -> Vec<Span> {
        let mut spans = Vec::new();
        for (index, first) in self.copies.iter().enumerate() {
            spans.extend(self.copies[index + 1..].iter().flat_map(|second| overlaps(first, second)));
        }
        spans.sort_by_key(|span| span.start);

        let mut merged: Vec<Span> = Vec::new();
        for span in spans {
            match merged.last_mut() {
                Some(last) if last.overlaps(span) => last.end = last.end.max(span.end),
                _ => merged.push(span),
            }
        }
        merged
    }

    /// The other one of the first two copies.
    pub(crate) fn standby(&self) -> usize {
        1 - self.leader
    }

    pub(super) fn others(&self, copy: usize) -> impl Iterator<Item = usize> {
        (0..self.copies.len()).filter(move |other| *other != copy)
    }

    pub(crate) fn has_fault_begun(&self) -> bool {
        self.fault.start <= self.end
    }

    pub(crate) fn leaders_at(&self, time: Duration) -> Vec<usize> {
        (0..self.copies.len()).filter(|copy| self.copies[*copy].leads_at(time)).collect()
    }

    /// The copy that the steps act on.
    pub(crate) fn victim(&self) -> usize {
        if self.failure.victims == Victims::Standby { self.standby() } else { self.leader }
    }

    pub(super) fn copies_losing_lease(&self) -> Vec<usize> {
        match self.failure.victims {
            _ if self.failure.demand == Demand::NoTakeover => Vec::new(),
            Victims::Both => vec![self.leader, self.standby()],
            Victims::Leader | Victims::Standby => vec![self.victim()],
        }
    }

    fn is_cut_off(&self, copy: usize, span: Span) -> bool {
        let is_made_absent = self.failure.freezes() || self.failure.has(Step::Kill);
        self.copies_losing_lease().contains(&copy) && !is_made_absent && self.fault.overlaps(span)
    }

    /// When the copy has said yes in a steady term while it was not cut off, since the start of the failure.
    pub(super) fn times_as_leader(&self, copy: usize) -> Vec<Duration> {
        let mut runs = self.copies[copy].yes_runs();
        // A sound leader may step down for each blip.
        if self.failure.demand != Demand::NoTakeover {
            runs.retain(|run| span_of(run).length() >= MIN_TERM);
        }

        let mut spans: Vec<_> = runs.into_iter().flatten().map(|check| check.span).collect();
        spans.retain(|span| span.end > self.fault.start && !self.is_cut_off(copy, *span));
        spans.into_iter().map(|span| span.end).collect()
    }

    /// The same for all copies, in order.
    fn times_with_leader(&self) -> Vec<Duration> {
        let mut times: Vec<_> = (0..self.copies.len()).flat_map(|copy| self.times_as_leader(copy)).collect();
        times.sort();
        times
    }

    /// How long after `since` there was such a leader.
    pub(crate) fn time_to_leader(&self, since: Duration) -> Option<Duration> {
        self.times_with_leader().into_iter().find_map(|time| time.checked_sub(since))
    }

    /// The times without such a leader. Each begins with a yes, or with the cut, freeze, kill or return of the quorum.
    /// The last one is still open.
    pub(crate) fn gaps(&self) -> Vec<Span> {
        let first = match self.failure.victims {
            Victims::Both => self.fault.end,
            Victims::Leader | Victims::Standby => self.restarted.unwrap_or(self.fault.start),
        };
        let mut bounds = self.times_with_leader();
        bounds.extend([first, self.kill.start, self.end]);
        bounds.retain(|time| (first..=self.end).contains(time));
        bounds.sort();
        bounds.windows(2).map(|pair| Span { start: pair[0], end: pair[1] }).collect()
    }

    pub(crate) fn gap_limit(&self) -> Duration {
        self.ttl + self.limit
    }

    /// Whether the open gap has failed the round. A term that has just begun may still end that gap in time.
    pub(crate) fn is_leader_overdue(&self) -> bool {
        let now = Span { start: self.end, end: self.end };
        let has_candidate = self.leaders_at(self.end).into_iter().any(|copy| !self.is_cut_off(copy, now));
        !has_candidate && self.gaps().last().is_some_and(|gap| gap.length() > self.gap_limit())
    }
}
