//! Draws what each copy has answered. All strips have the same columns, and no rule depends on them.

use std::time::Duration;

use super::recording::{Answer, Check, CopyRecording, PairRecording, Span};
use crate::drill::leaders::plan::Step;

const SECOND: Duration = Duration::from_secs(1);
const SHOWN_BEFORE_FAULT: Duration = Duration::from_secs(3);

impl PairRecording {
    /// One character for each second, and `|` for the start and the end of the failure and for the kill.
    pub(super) fn strips(&self) -> Vec<String> {
        let mut bounds = vec![
            self.fault.start.saturating_sub(SHOWN_BEFORE_FAULT),
            self.fault.start,
            self.fault.end,
            self.kill.start,
        ];
        bounds.retain(|time| *time <= self.end);
        if self.failure.has(Step::Forget) {
            bounds.retain(|time| *time != self.fault.end);
        }
        bounds.push(self.end);

        let mut strips = Vec::new();
        for copy in &self.copies {
            let parts: Vec<_> = bounds.array_windows().map(|&[start, end]| draw(copy, Span { start, end })).collect();
            strips.push(parts.join("|"));
        }
        strips
    }
}

/// Leaves out a last second of which less than half lies in the span.
fn draw(copy: &CopyRecording, span: Span) -> String {
    let mut strip = String::new();
    let mut middle = span.start + SECOND / 2;
    while middle < span.end {
        strip.push(symbol_at(copy, middle));
        middle += SECOND;
    }
    strip
}

fn symbol_at(copy: &CopyRecording, time: Duration) -> char {
    let instant = Span { start: time, end: time };
    if copy.absences.iter().any(|absence| absence.span.contains(instant)) {
        return '-';
    }

    let is_undisturbed = |check: &&Check| !copy.absences.iter().any(|absence| absence.span.overlaps(check.span));
    let nearest = copy.checks.iter().filter(is_undisturbed).min_by_key(|check| distance(check.span, time));
    match nearest.map(|check| check.answer) {
        Some(Answer::Yes) => 'L',
        Some(Answer::No) => '.',
        Some(Answer::Timeout) | None => '?',
    }
}

fn distance(span: Span, time: Duration) -> Duration {
    span.start.saturating_sub(time).max(time.saturating_sub(span.end))
}
