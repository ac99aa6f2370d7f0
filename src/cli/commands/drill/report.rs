//! Renders the result of a drill.

use std::path::Path;

use serde_json::{Value, json};

use crate::mask::mask;
use crate::record::{Event, FORMAT, Outcome, RoundReport, RoundResult, Stamped, truncate, wrapped};
use crate::render;
use crate::render::table;
use crate::scenario::Ended;

const COLUMNS: usize = 100;
/// Width left for the error message column.
const MESSAGE_CHARS: usize = 36;
const INDENT: &str = "  ";

pub(super) struct Report<'a> {
    pub(super) ended: &'a Ended,
    pub(super) events: &'a [Stamped],
    pub(super) out: Option<&'a Path>,
    pub(super) has_notice_limit: bool,
}

impl Report<'_> {
    fn rounds(&self) -> Vec<&RoundReport> {
        let rounds = self.events.iter().map(|stamped| &stamped.event);
        rounds.filter_map(|event| if let Event::Round(round) = event { Some(round) } else { None }).collect()
    }

    fn took_ms(&self) -> f64 {
        self.events.last().map_or(0.0, |last| last.ms)
    }

    pub(super) fn document(&self) -> Value {
        json!({
            "format": render::FORMAT,
            "outcome": self.ended.outcome,
            "failed": self.ended.failed.iter().map(|line| mask(line)).collect::<Vec<_>>(),
            "took_ms": self.took_ms(),
            "record": self.out.map(|directory| json!({ "directory": directory, "format": FORMAT })),
            "rounds": self.rounds(),
        })
    }

    /// The table, the details that do not fit in it, and the verdict.
    pub(super) fn text(&self) -> String {
        let rounds = self.rounds();
        let mut table = table::new(["FAILURE", "FIRST ERROR", "LONGEST GAP", "RECOVERY", "RESULT", "ERROR MESSAGE"]);
        table.add_rows(rounds.iter().map(|round| row(round)));
        let table = (!rounds.is_empty()).then(|| table::text(&table));
        let sections = table.into_iter().chain(rounds.iter().filter_map(|round| details(round)));
        sections.chain([self.verdict(&rounds)]).collect::<Vec<_>>().join("\n")
    }

    fn verdict(&self, rounds: &[&RoundReport]) -> String {
        let (faults, failed) = (rounds.iter().filter(|round| round.packets.is_some()).count(), self.ended.failed.len());
        let verdict = match self.ended.outcome {
            Outcome::Unmet => format!("{failed} of {faults} rounds with a fault did not pass"),
            Outcome::Passed if !self.has_notice_limit => {
                "passed; add --notice-within to fail a client that hangs".into()
            }
            outcome => outcome.text().into(),
        };
        let record = self.out.map(|directory| format!("; record saved in {}", directory.display()));
        format!("drill: {verdict} [{:.1} s]{}\n", self.took_ms() / 1e3, record.unwrap_or_default())
    }
}

pub(super) fn result(round: &RoundReport) -> String {
    let result = match round.result {
        RoundResult::Passed => "ok",
        RoundResult::Failed => "FAILED",
        RoundResult::Untested => return "UNTESTED".into(),
        RoundResult::Skipped => return "skipped".into(),
    };
    match round.exited {
        Some(_) => format!("{result}, exited"),
        None if round.failed_over && round.result == RoundResult::Passed => "ok, failover".into(),
        None => result.into(),
    }
}

fn row(round: &RoundReport) -> [String; 6] {
    if round.result == RoundResult::Skipped {
        return [round.kind, "-", "-", "-", &result(round), ""].map(str::to_owned);
    }
    let time = |ms: f64| format!("{:.1} s", ms / 1e3);
    let (has_fault, gap) = (round.packets.is_some(), time(round.longest_gap_ms));
    let or = |ms: Option<f64>, text: &str| ms.map_or(if has_fault { text } else { "-" }.into(), time);
    [
        if has_fault { round.kind } else { "no fault" }.into(),
        or(round.first_error_ms, "none"),
        if has_fault && round.recovery_ms.is_none() { format!(">= {gap}") } else { gap },
        or(round.recovery_ms, "never"),
        result(round),
        truncate(round.first_error.as_deref().unwrap_or_default(), MESSAGE_CHARS),
    ]
}

fn details(round: &RoundReport) -> Option<String> {
    let is_cut = |error: &&String| error.chars().count() > MESSAGE_CHARS && Some(*error) != round.exited.as_ref();
    let error = round.first_error.as_ref().filter(is_cut).map(|error| format!("first error: {error}"));
    let exited = round.exited.as_ref().map(|exited| format!("drill restarted the client, which {exited}"));
    let failover = round.failover_line.as_ref().map(|line| format!("counted as a success under the fault: {line}"));
    let hint = round.hint.map(|hint| format!("hint: {hint}"));
    let mut text = String::new();
    for detail in round.reasons.iter().cloned().chain(error).chain(exited).chain(failover).chain(hint) {
        text.extend([INDENT, &wrapped(&detail, COLUMNS - 2 * INDENT.len()).join(&format!("\n{INDENT}{INDENT}")), "\n"]);
    }
    (!text.is_empty()).then(|| format!("{}:\n{text}", round.kind))
}
