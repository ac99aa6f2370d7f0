//! Renders the rounds of `drill --leads`. Each takes two lines of the table, whose strips must stay aligned.

use std::path::Path;
use std::time::Duration;

use super::plan::PairPlan;
use crate::drill::etcd::EtcdReport;
use crate::record::{CopyReport, PairReport, RoundReport, RunResult, line};
use crate::render::table;

/// A longer time in which neither strip changes is folded.
const MAX_UNCHANGED_SECONDS: usize = 12;
/// How many seconds stay visible on each side of a fold.
const FOLD_MARGIN: usize = 2;

pub(crate) struct LeadersReport {
    pub(crate) with_one_copy: EtcdReport,
    /// The number of rounds with two copies.
    pub(crate) rounds: usize,
}

impl LeadersReport {
    pub(crate) fn sections(&self, rounds: &[&RoundReport], out: Option<&Path>) -> Vec<String> {
        let (with_one_copy, pairs) = rounds.split_at(rounds.partition_point(|round| round.pair().is_none()));
        let mut parts = Vec::from_iter(self.with_one_copy.table(with_one_copy));
        if !pairs.is_empty() {
            parts.push(table(&self.with_one_copy.describe_cluster(), pairs, self.with_one_copy.limits.for_gaps()));
        }
        parts.extend(EtcdReport::details(rounds, out));
        parts
    }

    pub(crate) fn verdict(&self, rows: &[&RoundReport], result: RunResult, accepted: &[&str]) -> String {
        let has_run = |name: &str| rows.iter().any(|row| row.kind == name);
        let omitted = PairPlan::all().map(|plan| plan.name).filter(|name| !has_run(name)).collect();
        self.with_one_copy.verdict(rows, result, accepted, self.rounds, omitted)
    }
}

/// The heading, the table and its legend. `limit` is that of `--max-gap`.
fn table(cluster: &str, rounds: &[&RoundReport], limit: Duration) -> String {
    let mut table = table::new(["FAILURE", "COPY", "EACH SECOND", "RESULT"]);
    let mut ttl = Duration::ZERO;
    for round in rounds {
        let Some(pair) = round.pair() else { continue };
        ttl = ttl.max(Duration::from_secs_f64(pair.ttl_ms / 1e3));
        let [first, second] = fold(&pair.copies[0].each_second, &pair.copies[1].each_second);
        table.add_row([round.kind.into(), pair.copies[0].name.clone(), first, line(&round.describe_result())]);
        table.add_row([describe_member(round), pair.copies[1].name.clone(), second, remarks(pair)]);
    }

    format!(
        "{cluster}; two copies with a TTL of {ttl:?}\n{}\n\
         L leads   . does not   ? no answer   - dead or frozen   | fault, heal, kill   (limit: TTL + {limit:?})\n",
        table::text(&table)
    )
}

/// Tells the turns of `leader-no-quorum` apart.
fn describe_member(round: &RoundReport) -> String {
    let member = round.etcd.as_ref().and_then(|etcd| etcd.roles.members.first());
    member.map_or_default(|member| format!("  with {member}"))
}

fn remarks(pair: &PairReport) -> String {
    let mut remarks = pair.describe_times();
    remarks.extend(pair.copies.iter().filter_map(describe_restarts));
    remarks.join("; ")
}

fn describe_restarts(copy: &CopyReport) -> Option<String> {
    match copy.exits.len() {
        0 => None,
        1 => Some(format!("{} exited and was restarted", copy.name)),
        count => Some(format!("{} exited and was restarted {count} times", copy.name)),
    }
}

fn fold(first: &str, second: &str) -> [String; 2] {
    let columns: Vec<_> = first.chars().zip(second.chars()).map(<[char; 2]>::from).collect();
    let mut strips = [String::new(), String::new()];
    for run in columns.chunk_by(PartialEq::eq) {
        for (strip, symbol) in strips.iter_mut().zip(run[0]) {
            strip.push_str(&draw_run(symbol, run.len()));
        }
    }
    strips
}

fn draw_run(symbol: char, seconds: usize) -> String {
    if seconds <= MAX_UNCHANGED_SECONDS {
        return symbol.to_string().repeat(seconds);
    }
    let margin = symbol.to_string().repeat(FOLD_MARGIN);
    format!("{margin}[{} s]{margin}", seconds - 2 * FOLD_MARGIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_seconds_in_which_neither_copy_changes_are_folded() {
        let strips = fold(&"L".repeat(30), &format!("{}L{}", ".".repeat(20), ".".repeat(9)));
        assert_eq!(strips, ["LL[16 s]LLLLLLLLLLLL", "..[16 s]..L........."]);
    }
}
