//! Renders the result of a drill.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::{Value, json};

use super::details::{indented, sections};
use super::etcd_report::{EtcdSummary, describe_result};
use super::options::DEFAULT_LIMIT;
use crate::cli::logging;
use crate::drill::Limits;
use crate::mask::mask;
use crate::record::{Event, FORMAT, RoundReport, RoundResult, RunResult, Stamped, line, step_order, truncate};
use crate::recorded_run::Ended;
use crate::render;
use crate::render::table;

/// Width left for the error message column.
const MESSAGE_CHARS: usize = 29;
/// An error this soon after the client has closed its connection is the report of that.
const SAME_EVENT_MS: f64 = 500.0;

pub(super) struct Report<'a> {
    pub(super) ended: &'a Ended,
    pub(super) events: &'a [Stamped],
    pub(super) out: Option<&'a Path>,
    pub(super) limits: Limits,
    pub(super) etcd: Option<EtcdSummary>,
}

impl Report<'_> {
    fn rounds(&self) -> Vec<&RoundReport> {
        let mut rounds = Vec::new();
        for Stamped { step, event, .. } in self.events {
            if let Event::Round(round) = event {
                rounds.push((step.as_deref().unwrap_or_default(), &**round));
            }
        }
        rounds.sort_by_key(|(step, _)| step_order(step));

        // Each job of `--etcd` has a round without a fault. The report has one, and never hides one that did not pass.
        let baselines = rounds.partition_point(|(step, _)| step_order(step).starts_with(&[1]));
        let shown = rounds.drain(..baselines).min_by_key(|(_, round)| round.result == RoundResult::Passed);
        shown.into_iter().chain(rounds).map(|(_, round)| round).collect()
    }

    fn took_ms(&self) -> f64 {
        self.events.last().map_or(0.0, |last| last.ms)
    }

    pub(super) fn document(&self) -> Value {
        let mut document = json!({
            "format": render::FORMAT,
            "outcome": self.ended.outcome,
            "failed": self.ended.failed.iter().map(|line| mask(line)).collect::<Vec<_>>(),
            "took_ms": self.took_ms(),
            "record": self.out.map(|directory| json!({ "directory": directory, "format": FORMAT })),
            "rounds": self.rounds(),
        });
        if let Some(etcd) = &self.etcd {
            document["etcd"] = json!(etcd);
        }
        document
    }

    /// The table, the details that do not fit in it, and the verdict.
    pub(super) fn text(&self) -> String {
        let rounds = self.rounds();
        if let Some(etcd) = &self.etcd {
            let mut sections = etcd.sections(&rounds, self.limits, self.out);
            sections.push(self.verdict(&rounds));
            return sections.join("\n");
        }

        let mut table = table::new(["FAILURE", "FIRST ERROR", "LONGEST GAP", "RECOVERY", "RESULT", "ERROR MESSAGE"]);
        table.add_rows(rounds.iter().map(|round| row(round)));
        let table = (!rounds.is_empty()).then(|| table::text(&table));
        let sections = table.into_iter().chain(sections(&rounds, details));
        let followed: BTreeSet<_> = rounds.iter().flat_map(|round| &round.followed).map(String::as_str).collect();
        let followed = (!followed.is_empty())
            .then(|| format!("counted as part of the client: {}\n", line(&Vec::from_iter(followed).join(", "))));
        sections
            .chain(followed)
            .chain(recovery_basis(&rounds))
            .chain([self.verdict(&rounds)])
            .collect::<Vec<_>>()
            .join("\n")
    }

    fn verdict(&self, rounds: &[&RoundReport]) -> String {
        let faults = rounds.iter().skip(1).filter(|round| round.result != RoundResult::Skipped).count();
        let failed = self.ended.failed.len();
        let verdict = match (&self.etcd, self.ended.outcome) {
            (Some(etcd), outcome) => etcd.verdict(rounds.get(1..).unwrap_or_default(), outcome),
            (None, RunResult::Unmet) => format!("{failed} of {faults} rounds with a fault did not pass"),
            (None, RunResult::Passed) => self.describe_pass(rounds, faults),
            (None, outcome) => outcome.text().into(),
        };
        let record = self.out.map(|directory| format!("; record saved in {}", directory.display()));
        format!("drill: {verdict} [{:.1} s]{}\n", self.took_ms() / 1e3, record.unwrap_or_default())
    }

    /// Names the rounds that have passed only because no limit was set.
    fn describe_pass(&self, rounds: &[&RoundReport], faults: usize) -> String {
        let has_hang_limit = self.limits.notice.is_some();
        let is_late = |round: &RoundReport| {
            let is_silent = round.first_error_ms.is_some_and(|ms| ms > DEFAULT_LIMIT.as_secs_f64() * 1e3);
            is_silent && round.down_throughout && round.closed_ms.is_none() && !has_hang_limit
        };
        let hung = kinds(rounds, |round| round.hung || is_late(round));
        let partly_down = kinds(rounds, |round| round.partly_down && !self.limits.is_strict);
        let down = kinds(rounds, |round| round.down_throughout);

        let mut lenient =
            kinds(rounds, |round| hung.contains(&round.kind) || partly_down.contains(&round.kind)).join(", ");
        lenient.push_str(" passed only because no limit was set");
        if !hung.is_empty() {
            let count = hung.len();
            format!("the client hung in {count} of {faults} rounds; add --notice-within or --strict; {lenient}")
        } else if !partly_down.is_empty() {
            format!("passed, but errors continued between the successes; add --strict; {lenient}")
        } else if !has_hang_limit && self.limits.gap.is_none() {
            "passed; add --notice-within or --strict to fail a client that hangs".into()
        } else if !down.is_empty() {
            format!("passed, but down throughout {}; add --max-gap to require a failover", down.join(", "))
        } else {
            RunResult::Passed.text().into()
        }
    }
}

fn kinds(rounds: &[&RoundReport], is_selected: impl Fn(&RoundReport) -> bool) -> Vec<&'static str> {
    rounds.iter().filter(|round| is_selected(round)).map(|round| round.kind).collect()
}

/// No wait proves a recovery, so the report states the weakest evidence of a round that passed.
fn recovery_basis(rounds: &[&RoundReport]) -> Option<String> {
    let passed = rounds.iter().filter(|round| round.result == RoundResult::Passed);
    let count = passed.filter_map(|round| round.recovery_successes).min()?;
    let tip = if logging::is_verbose() { "; increase --settle to catch rarer errors" } else { "" };
    Some(format!("recovery was judged on as few as {count} successes in a row{tip}\n"))
}

pub(super) fn result(round: &RoundReport) -> String {
    if let Some(etcd) = &round.etcd {
        return describe_result(round.result, etcd);
    }
    let result = match round.result {
        RoundResult::Passed if round.hung => "HUNG",
        RoundResult::Passed => "ok",
        RoundResult::Failed => "FAILED",
        RoundResult::Untested => return "UNTESTED".into(),
        RoundResult::Skipped => return "skipped".into(),
    };
    let is_passed = round.result == RoundResult::Passed;
    let qualifiers = [
        (is_passed && round.missing_evidence.is_some(), "output only"),
        (round.exited.is_some(), "exited"),
        (is_passed && (round.failed_over || round.moved_to.is_some()), "failover"),
        (is_passed && round.offline, "offline"),
        (is_passed && round.partly_down, "partly down"),
        (is_passed && round.down_throughout && !round.hung, "down throughout"),
    ];
    qualifiers.into_iter().find(|(applies, _)| *applies).map_or(result.into(), |(_, text)| format!("{result}, {text}"))
}

fn row(round: &RoundReport) -> [String; 6] {
    let has_fault = round.packets.is_some();
    if round.result != RoundResult::Passed && !has_fault {
        return [round.kind, "-", "-", "-", &result(round), ""].map(str::to_owned);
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
        result(round),
        truncate(&message.unwrap_or_default(), MESSAGE_CHARS),
    ]
}

fn details(round: &RoundReport) -> String {
    let is_hidden = |error: &&String| error.chars().count() > MESSAGE_CHARS || !round.stuck.is_empty();
    let error = round.first_error.as_ref().filter(|error| is_hidden(error) && Some(*error) != round.exited.as_ref());
    let error = error.map(|error| format!("first error: {error}"));
    indented(round.reasons.iter().cloned().chain(error).chain(round.remarks()).collect())
}
