//! Renders the result of a drill of one peer.

use std::collections::BTreeSet;

use crate::drill::stage::{describe_accepted, indented, sections};
use crate::fault::joined;
use crate::record::{RoundReport, RoundResult, RunResult, line, truncate};
use crate::render::table;

/// Width left for the error message column.
const MESSAGE_CHARS: usize = 29;
/// An error this soon after the client has closed its connection is the report of that.
const SAME_EVENT_MS: f64 = 500.0;

pub(crate) struct PeerReport {
    pub(crate) has_gap_limit: bool,
    /// With `--server`, the client has nothing to fail over to.
    pub(crate) has_only_server: bool,
}

impl PeerReport {
    /// The table, and the details that do not fit in it.
    pub(crate) fn sections(rounds: &[&RoundReport]) -> Vec<String> {
        if rounds.is_empty() {
            return Vec::new();
        }

        let mut table = table::new(["FAILURE", "FIRST ERROR", "LONGEST GAP", "RECOVERY", "RESULT", "ERROR MESSAGE"]);
        table.add_rows(rounds.iter().map(|round| row(round)));
        let mut parts = vec![table::text(&table)];
        parts.extend(sections(rounds, details));

        let followed: BTreeSet<_> = rounds.iter().flat_map(|round| &round.followed).collect();
        if !followed.is_empty() {
            parts.push(format!("counted as part of the client: {}\n", line(&joined(followed, ", "))));
        }
        parts.extend(recovery_basis(rounds));
        parts
    }

    pub(crate) fn verdict(&self, rounds: &[&RoundReport], outcome: RunResult, accepted: &[&str]) -> String {
        let faults = rounds.iter().filter(|round| round.result != RoundResult::Skipped).count();
        let failed = rounds.iter().filter(|round| round.fails_drill()).count();
        let verdict = match outcome {
            RunResult::Unmet => format!("{failed} of {faults} rounds with a fault did not pass"),
            RunResult::Passed if !self.has_only_server => describe_pass(rounds, self.has_gap_limit),
            RunResult::Passed | RunResult::Broken | RunResult::Interrupted => outcome.text().into(),
        };
        verdict + &describe_accepted(rounds, accepted)
    }
}

/// Names the rounds in which the client has noticed the fault and recovered, but has not worked without the peer.
fn describe_pass(rounds: &[&RoundReport], has_gap_limit: bool) -> String {
    let mut down = Vec::new();
    let mut partly_down = Vec::new();
    for round in rounds.iter().filter(|round| round.result == RoundResult::Passed) {
        if round.down_throughout {
            down.push(round.kind);
        } else if round.partly_down {
            partly_down.push(round.kind);
        }
    }

    let mut outages = Vec::new();
    if !down.is_empty() {
        outages.push(format!("down throughout {}", down.join(", ")));
    }
    if !partly_down.is_empty() {
        outages.push(format!("partly down in {}", partly_down.join(", ")));
    }
    if outages.is_empty() {
        return RunResult::Passed.text().into();
    }
    let advice = if has_gap_limit { "" } else { "; add --max-gap to require a failover" };
    format!("passed, but {}{advice}", outages.join(", and "))
}

/// No wait proves a recovery, so the report states the weakest evidence of a round that passed.
fn recovery_basis(rounds: &[&RoundReport]) -> Option<String> {
    let passed = rounds.iter().filter(|round| round.result == RoundResult::Passed);
    let count = passed.filter_map(|round| round.recovery_successes).min()?;
    let tip =
        if log::max_level() >= log::LevelFilter::Debug { "; increase --settle to catch rarer errors" } else { "" };
    Some(format!("recovery was judged on as few as {count} successes in a row{tip}\n"))
}

fn row(round: &RoundReport) -> [String; 6] {
    let has_fault = round.packets.is_some();
    if round.result != RoundResult::Passed && !has_fault {
        return [round.kind, "-", "-", "-", &round.describe_result(), ""].map(str::to_owned);
    }
    let time = |ms: f64| format!("{:.1} s", ms / 1e3);
    let is_tested = has_fault && round.result != RoundResult::Untested;
    let gap = time(round.longest_gap_ms);
    let never_recovered = is_tested && round.recovery_ms.is_none();
    let is_first_sign = |closed: &f64| round.first_error_ms.is_none_or(|error| error > closed + SAME_EVENT_MS);
    let closed = round.closed_ms.filter(is_first_sign).filter(|_| is_tested && !round.failed_over && !round.offline);
    let stuck = round.stuck.first().map(|stuck| format!("(stuck on {})", stuck.remote));
    let message = stuck.or(closed.map(|_| "(closed its connection)".into())).or(round.first_error.clone());
    let recovery = round.recovery_ms.map_or(if never_recovered { "never" } else { "-" }.into(), time);
    [
        if has_fault { round.kind } else { "no fault" }.into(),
        closed.or(round.first_error_ms).map_or(if has_fault { "none" } else { "-" }.into(), time),
        if never_recovered { format!(">= {gap}") } else { gap },
        if round.partial_recovery { "partial".into() } else { recovery },
        round.describe_result(),
        truncate(&message.unwrap_or_default(), MESSAGE_CHARS),
    ]
}

fn details(round: &RoundReport) -> String {
    let is_hidden = |error: &&String| error.chars().count() > MESSAGE_CHARS || !round.stuck.is_empty();
    let error = round.first_error.as_ref().filter(|error| is_hidden(error) && Some(*error) != round.exited.as_ref());
    let error = error.map(|error| format!("first error: {error}"));
    indented(round.reasons.iter().cloned().chain(error).chain(round.remarks()).collect())
}
