//! Renders the result of `drill --etcd`. It is plain ASCII in fixed columns, so that it also reads well in a CI log.

use std::collections::BTreeSet;

use serde::Serialize;

use super::details::{indented, sections};
use crate::drill::Limits;
use crate::fault::joined;
use crate::record::{EtcdRound, RoundReport, RoundResult, line};
use crate::render::table;

#[derive(Serialize)]
pub(super) struct EtcdSummary {
    /// Known only for the private lab.
    pub(super) version: Option<String>,
    pub(super) members: Vec<String>,
}

impl EtcdSummary {
    /// The heading, the table and the details. `rounds` begins with the one without a fault.
    pub(super) fn sections(&self, rounds: &[&RoundReport], limits: Limits) -> Vec<String> {
        let Some((baseline, rounds)) = rounds.split_first() else { return Vec::new() };
        let mut table = table::new(["FAILURE", "MEMBER", "EACH SECOND", "RESULT"]);
        table.add_rows(rounds.iter().map(|round| row(round)));

        let limit = limits.gap.unwrap_or_default();
        let legend = format!("\n. works   x fails or waits   | the failure begins or ends   (limit: {limit:?})\n");
        let mut parts = vec![self.heading(baseline) + &table::text(&table) + &legend];
        parts.extend(sections(rounds, details));
        parts.extend(idle_advice(rounds));
        parts.extend(omission_advice(rounds));
        parts
    }

    fn heading(&self, baseline: &RoundReport) -> String {
        let cluster = match &self.version {
            Some(version) => format!("etcd {version}"),
            None => format!("etcd at {}", self.members.join(", ")),
        };
        let EtcdRound { members_in_use, watched_members, .. } = baseline.etcd.clone().unwrap_or_default();
        let mut others = members_in_use;
        others.retain(|member| !watched_members.contains(member));
        others.sort();

        let watched = watched_members.join(", ");
        let usage = match (&watched[..], &others.join(", ")[..]) {
            ("", "") => "has not exchanged data with a member".into(),
            ("", others) => format!("uses {others}"),
            (watched, "") => format!("watches through {watched}"),
            (watched, others) => format!("watches through {watched}, and also uses {others}"),
        };
        line(&format!("{cluster}; the service {usage}")) + "\n"
    }
}

fn row(round: &RoundReport) -> [String; 4] {
    let etcd = round.etcd.clone().unwrap_or_default();
    let member = match &etcd.members[..] {
        [] => "-".into(),
        [member] => member.clone(),
        _ => "all".into(),
    };
    let result = describe_result(round.result, &etcd);
    let strip = if etcd.each_second.is_empty() { "-".into() } else { etcd.each_second };
    [round.kind.into(), line(&member), strip, line(&result)]
}

/// The result with its summary.
pub(super) fn describe_result(result: RoundResult, etcd: &EtcdRound) -> String {
    let (word, separator) = match result {
        RoundResult::Passed => ("ok", ", "),
        RoundResult::Failed => ("FAILED", ": "),
        RoundResult::Untested => ("UNTESTED", ": "),
        RoundResult::Skipped => ("skipped", ": "),
    };
    if etcd.summary.is_empty() { word.into() } else { format!("{word}{separator}{}", etcd.summary) }
}

fn details(round: &RoundReport) -> String {
    if matches!(round.result, RoundResult::Passed | RoundResult::Skipped) {
        return String::new();
    }
    let mut lines = round.reasons.clone();
    if let Some(error) = round.first_error.as_ref().filter(|error| !lines.iter().any(|line| line.contains(*error))) {
        lines.push(format!("first error: {error}"));
    }
    lines.extend(round.hint.as_ref().map(|hint| format!("hint: {hint}")));
    indented(lines)
}

/// If the service has several watches, an unused connection may still be one of them.
fn idle_advice(rounds: &[&RoundReport]) -> Option<String> {
    let passed = rounds.iter().filter(|round| round.result == RoundResult::Passed);
    let members: BTreeSet<_> =
        passed.filter_map(|round| round.etcd.as_ref()).flat_map(|etcd| &etcd.idle_members).collect();
    if members.is_empty() {
        return None;
    }
    let members = joined(members, ", ");
    let advice = "if one of them is a watch, make --request write to its key".into();
    Some(format!("not tested: idle connections to {}\n{}", line(&members), indented(vec![advice])))
}

/// How to leave out the rounds that drill cannot apply to this cluster.
fn omission_advice(rounds: &[&RoundReport]) -> Option<String> {
    let is_unavailable = |round: &&RoundReport| round.etcd.as_ref().is_some_and(|etcd| etcd.unavailable);
    let mut kinds: Vec<_> = rounds.iter().filter(|round| !is_unavailable(round)).map(|round| round.kind).collect();
    kinds.dedup();
    if kinds.is_empty() || !rounds.iter().any(is_unavailable) {
        return None;
    }
    Some(format!("to omit the rounds that are not possible with this cluster, use\n  --kinds {}\n", kinds.join(",")))
}
