//! Renders a flapping fault as text and as JSON.

use std::fmt::Write as _;
use std::time::Duration;

use comfy_table::CellAlignment;
use serde_json::{Value, json};

use super::fault::{self, HeldUntil};
use super::{FORMAT, table};
use crate::fault::time::ms;
use crate::fault::{Edge, FlapSchedule, LatencyStats, Lifetime, in_place, list_peers, time};
use crate::inject::{BothHits, FlapReport, Injected, InjectedPart, Transition};

/// Maximum number of transitions in text output and dry runs. The final JSON report lists all of them.
const MAX_EDGES_SHOWN: usize = 20;

/// Describes the fault for the final report.
pub(crate) fn subject(injected: &Injected) -> String {
    match injected.faults().first() {
        Some(fault) if !fault.is_share() => format!("{} {}", fault.kind.verb(), list_peers(&fault.peers)),
        _ => "partition".into(),
    }
}

pub(crate) fn announcement(injected: &Injected, schedule: &FlapSchedule, end: HeldUntil) -> String {
    let down = time::text(schedule.down);
    let up = time::text(schedule.up);
    let cycles = schedule.cycles.map_or_default(|cycles| format!(", stopping after cycle {cycles}"));
    let lifetime = format!("{}, {down} down, {up} up{cycles}", fault::lifetime(Lifetime::Held, end));
    let line = |part: &InjectedPart| format!("flap {}\n", fault::fault_line(&part.place, &part.fault, &lifetime));
    injected
        .parts
        .iter()
        .filter(|part| part.has_rules)
        .map(line)
        .chain([fault::round_trip(&injected.faults())])
        .collect()
}

/// Renders the first scheduled transitions as JSON, for a dry run.
pub(crate) fn edges(schedule: &FlapSchedule) -> Value {
    let edge = |edge: Edge| json!({ "edge": name_of(edge), "planned_ms": ms(edge.at) });
    schedule.edges().take(MAX_EDGES_SHOWN).map(edge).collect()
}

/// Renders the first scheduled transitions as text, one per line.
pub(crate) fn edges_text(schedule: &FlapSchedule) -> String {
    let line = |edge: Edge| format!("{} at {:.3} s\n", name_of(edge), edge.at.as_secs_f64());
    schedule.edges().take(MAX_EDGES_SHOWN).map(line).collect()
}

fn name_of(edge: Edge) -> &'static str {
    if edge.down { "down" } else { "up" }
}

/// The fields are listed in `docs/json.md`.
pub(crate) fn document(name: &str, report: &FlapReport, schedule: &FlapSchedule) -> Value {
    let edge = |transition: &Transition| {
        let planned = ms(transition.edge.at);
        let woke = ms(transition.woke);
        let done = ms(transition.done);
        json!({ "edge": name_of(transition.edge), "planned_ms": planned, "woke_ms": woke, "done_ms": done })
    };
    let place = |(place, hits): &(String, BothHits)| json!({ "place": place, "hits": hits });
    let late = |late: LatencyStats| json!({ "median": ms(late.median), "max": ms(late.max) });
    json!({
        "format": FORMAT,
        "name": name,
        "up_ms": ms(schedule.up),
        "down_ms": ms(schedule.down),
        "jitter_percent": schedule.jitter,
        "seed": schedule.seed,
        "start_monotonic_ms": ms(report.start),
        "edges": report.transitions.iter().map(edge).collect::<Vec<_>>(),
        "missed": report.missed,
        "late_ms": late(report.late()),
        "timer_ms": late(report.timer()),
        "drift_ms": report.drift_ms(),
        "connections_ended": report.closed.of_programs(),
        "places": report.hits.iter().map(place).collect::<Vec<_>>(),
    })
}

/// Skipped cycles are among the report's notes.
pub(crate) fn text(subject: &str, report: &FlapReport, is_verbose: bool) -> String {
    let mut text = if is_verbose { timing(report) } else { String::new() };
    let _ = writeln!(text, "{subject} was {}", activity(report));
    if !is_verbose {
        let _ = writeln!(text, "transitions were at most {:.1} ms late (-v lists them)", ms(report.late().max));
    }
    for (place, hits) in &report.hits {
        let _ = writeln!(text, "matched {}: {}", in_place(place), hits.packets());
    }
    text
}

/// How often the fault was active, and what that has closed.
pub(super) fn activity(report: &FlapReport) -> String {
    let downs = report.transitions.iter().filter(|transition| transition.edge.down).count();
    let times = if downs == 1 { "once".into() } else { format!("{downs} times") };
    format!("active {times}{}", report.closed)
}

/// The planned and actual time of each transition.
fn timing(report: &FlapReport) -> String {
    let mut table = table::new(["TRANSITION", "PLANNED", "ACTUAL", "DELAY", "TIMER DELAY"]);
    for transition in report.transitions.iter().take(MAX_EDGES_SHOWN) {
        let second = |time: Duration| format!("{:.6} s", time.as_secs_f64());
        let late = |time: Duration| format!("{:.3} ms", ms(time.saturating_sub(transition.edge.at)));
        let [planned, done] = [transition.edge.at, transition.done].map(second);
        table.add_row([name_of(transition.edge).into(), planned, done, late(transition.done), late(transition.woke)]);
    }
    for column in table.column_iter_mut().skip(1) {
        column.set_cell_alignment(CellAlignment::Right);
    }
    let mut text = table::text(&table);
    if let Some(more) = report.transitions.len().checked_sub(MAX_EDGES_SHOWN).filter(|more| *more > 0) {
        let _ = writeln!(text, "and {more} more (use --json to list all)");
    }
    let late = report.late();
    let timer = report.timer();
    let _ = writeln!(
        text,
        "transition delay: median {:.3} ms, max {:.3} ms (timer: median {:.3} ms, max {:.3} ms); drift {:.3} ms",
        ms(late.median),
        ms(late.max),
        ms(timer.median),
        ms(timer.max),
        report.drift_ms(),
    );
    text
}
