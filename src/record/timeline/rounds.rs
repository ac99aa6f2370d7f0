//! The rows of a drill. They share one axis, whose 0 is the start of each round's failure.
//!
//! A round can start again, and its `Client` event covers only the last attempt. The failures of earlier attempts are
//! not drawn.

use std::collections::HashMap;

use super::rows::{Item, Row, Strip, fault_item, in_order};
use super::style::{BAD, GAP, GOOD, MARK, REAL, STEP, STRIP};
use crate::record::event::{CopySpans, Event, Mark};
use crate::record::story::{Step, Story};

/// How much of the warm-up is drawn, in milliseconds.
const LEAD: f64 = 2000.0;
/// The part of the axis that a single success or error needs to be visible.
const MIN_WIDTH: f64 = 0.002;

/// Rows, and the range of their axis in milliseconds.
pub(super) struct Chart {
    pub(super) start: f64,
    pub(super) end: f64,
    pub(super) rows: Vec<Row>,
}

/// The last attempt of a round. Times count from the start of the drill.
#[derive(Default)]
struct Round<'a> {
    name: String,
    begin: f64,
    end: f64,
    /// Sorted by their start.
    failures: Vec<Item>,
    successes: &'a [[f64; 2]],
    errors: &'a [[f64; 2]],
    gaps: &'a [[f64; 2]],
    marks: &'a [Mark],
    /// Empty unless the round has two copies.
    copies: &'a [CopySpans],
}

pub(super) fn chart(story: &Story) -> Chart {
    let rounds: Vec<_> = story.steps.iter().map(|step| Round::new(story, step)).collect();
    let has_failure = rounds.iter().any(|round| !round.failures.is_empty());

    let mut chart = Chart { start: if has_failure { -LEAD } else { 0.0 }, end: 1.0, rows: Vec::new() };
    for round in &rounds {
        if let Some(failure) = round.failures.first() {
            chart.end = chart.end.max(round.end - failure.from);
        } else if !has_failure {
            chart.end = chart.end.max(round.end - round.begin);
        }
    }
    for round in rounds {
        chart.add(round);
    }
    chart
}

impl Chart {
    fn add(&mut self, round: Round) {
        let mut items = round.failures;
        if items.is_empty() {
            // If the round is longer than the axis, its last part is drawn.
            let from = round.begin.max(round.end - self.end);
            items.push(Item { from, to: round.end, label: "no fault".into(), paint: STEP });
        }
        let zero = items[0].from;

        let missing = if round.copies.is_empty() { "success" } else { "leader" };
        for &[from, to] in round.gaps {
            let label = format!("no {missing} for {:.1} s", (to - from) / 1e3);
            items.push(Item { from: from.max(zero), to, label, paint: GAP });
        }
        for mark in round.marks {
            if (self.start..=self.end).contains(&(mark.ms - zero)) {
                items.push(Item { from: mark.ms, to: mark.ms, label: mark.text.into(), paint: MARK });
            }
        }
        for item in &mut items {
            item.from -= zero;
            item.to -= zero;
        }

        let mut strips = Vec::new();
        for copy in round.copies {
            strips.push(self.strip(&format!("{} leads", copy.name), &copy.leads, zero, GOOD));
        }
        if strips.is_empty() {
            strips.push(self.strip("successes", round.successes, zero, GOOD));
            strips.push(self.strip("errors", round.errors, zero, BAD));
        }
        self.rows.push(Row { name: round.name, items: in_order(items), strips });
    }

    fn strip(&self, name: &str, spans: &[[f64; 2]], zero: f64, color: &'static str) -> Strip {
        let min_length = (self.end - self.start) * MIN_WIDTH;
        let mut segments = Vec::new();
        for [from, to] in spans {
            if to - zero >= self.start {
                segments.push((from - zero, to.max(from + min_length) - zero, (STRIP, color)));
            }
        }
        (name.to_owned(), segments)
    }
}

impl<'a> Round<'a> {
    fn new(story: &Story, step: &Step<'a>) -> Self {
        let end = step.end.map_or(story.end, |(ended, _)| ended);
        let mut round = Self { name: row_name(step), begin: step.begin, end, ..Self::default() };
        for event in &step.events {
            if let Event::Client { begin_ms, successes, errors, gaps, marks, copies, .. } = event {
                round.begin = *begin_ms;
                round.gaps = gaps;
                round.successes = successes;
                round.errors = errors;
                round.marks = marks;
                round.copies = copies;
            }
        }

        let mut failures = real_failures(story, step, end);
        for fault in story.faults.iter().filter(|fault| fault.step == Some(step.id)) {
            failures.push(fault_item(fault, end));
        }
        failures.retain(|failure| failure.from >= round.begin);
        // A fault has one span for each target.
        failures.dedup_by(|later, first| later.label == first.label && later.from < first.to);
        round.failures = in_order(failures);
        round
    }
}

fn row_name(step: &Step) -> String {
    let kind = step.round().map_or("", |round| round.kind);
    let mark = if step.is_untested() {
        " ?"
    } else if step.has_failed() {
        " ✗"
    } else if step.is_waived() {
        " –"
    } else {
        ""
    };
    format!("{} {kind}{mark}", step.id)
}

/// One bar for each time that the step has killed, stopped or paused a member.
fn real_failures(story: &Story, step: &Step, end: f64) -> Vec<Item> {
    let mut items: Vec<Item> = Vec::new();
    let mut open_bars: HashMap<&String, usize> = HashMap::new();
    for stamped in story.events.iter().filter(|stamped| stamped.step.as_deref() == Some(step.id)) {
        let Event::Node { node, did, .. } = &stamped.event else { continue };
        let state = match did.as_str() {
            "kill" => "killed",
            "stop" => "stopped",
            "pause" => "paused",
            "start" | "resume" => {
                if let Some(index) = open_bars.remove(node) {
                    items[index].to = stamped.ms;
                }
                continue;
            }
            _ => continue,
        };
        open_bars.insert(node, items.len());
        items.push(Item { from: stamped.ms, to: end, label: format!("{node} {state}"), paint: REAL });
    }
    items
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::event::Stamped;

    /// A step with its events and one span of successes. Times are in seconds.
    fn step(id: &str, begin: f64, successes: [f64; 2], mut events: Vec<(f64, Event)>) -> Vec<Stamped> {
        let end = successes[1];
        let begin_ms = successes[0] * 1e3;
        let successes = vec![[begin_ms, end * 1e3]];
        let marks = vec![Mark { ms: 1e6, text: "a limit beyond the axis" }];
        events.insert(0, (begin, Event::Begin { text: String::new(), late_ms: None }));
        events.push((
            end,
            Event::Client {
                begin_ms,
                successes,
                errors: Vec::new(),
                gaps: Vec::new(),
                marks,
                copies: Vec::new(),
                output: String::new(),
            },
        ));
        events.push((end, Event::End { took_ms: 0.0, failed: None }));

        let mut stamped = Vec::new();
        for (seconds, event) in events {
            stamped.push(Stamped { ms: seconds * 1e3, wall: String::new(), step: Some(id.into()), event });
        }
        stamped
    }

    fn fault(text: &str) -> Event {
        Event::Fault { name: "x".into(), text: text.into(), nodes: Vec::new(), rules: Vec::new(), faults: Vec::new() }
    }

    fn healed() -> Event {
        Event::Healed { name: "x".into(), packets: None }
    }

    fn node(did: &str) -> Event {
        Event::Node { node: "etcd1".into(), did: did.into(), pid: None }
    }

    /// The axis, and then the bars and the successes of each row.
    fn describe(steps: &[Vec<Stamped>]) -> Vec<String> {
        let span = |name: &str, from: f64, to: f64| format!("{name} {}..{}", from / 1e3, to / 1e3);
        let chart = chart(&Story::new(&steps.concat()));
        let mut lines = vec![span("axis", chart.start, chart.end)];
        for row in chart.rows {
            let mut parts: Vec<_> = row.items.iter().map(|item| span(&item.label, item.from, item.to)).collect();
            let (from, to, _) = row.strips[0].1[0];
            parts.push(span("works", from, to));
            lines.push(parts.join(", "));
        }
        lines
    }

    #[test]
    fn rounds_are_aligned_at_the_start_of_their_failure() {
        let two_faults = vec![(60.0, fault("hang")), (62.0, healed()), (62.0, fault("die")), (65.0, healed())];
        let lines = describe(&[
            step("1", 0.0, [1.0, 6.0], Vec::new()),
            step("2", 6.0, [6.0, 68.0], two_faults),
            step("2.2", 68.0, [68.0, 75.0], vec![(70.0, node("kill")), (73.0, node("start"))]),
            step("3", 75.0, [75.0, 82.0], vec![(76.0, node("pause")), (80.0, node("resume"))]),
            step("3.2", 75.0, [75.0, 82.0], vec![(76.0, node("stop")), (78.0, node("start"))]),
            step("4", 82.0, [82.0, 182.0], Vec::new()),
        ]);
        let expected = [
            "axis -2..8",
            "no fault 0..5, works 0..5",
            "hang 0..2, die 2..5, works -54..8",
            "etcd1 killed 0..3, works -2..5",
            "etcd1 paused 0..4, works -1..6",
            "etcd1 stopped 0..2, works -1..6",
            "no fault 0..8, works -92..8",
        ];
        assert_eq!(lines, expected);
    }

    #[test]
    fn only_the_last_attempt_is_drawn() {
        let events = vec![(2.0, fault("cut")), (7.0, healed()), (12.0, fault("cut")), (15.0, healed())];
        assert_eq!(describe(&[step("2", 0.0, [10.0, 17.0], events)]), ["axis -2..5", "cut 0..3, works -2..5"]);
    }

    #[test]
    fn a_drill_without_any_failure_is_drawn_in_full() {
        let lines = describe(&[step("1", 0.0, [0.0, 30.0], Vec::new())]);
        assert_eq!(lines, ["axis 0..30", "no fault 0..30, works 0..30"]);
    }
}
