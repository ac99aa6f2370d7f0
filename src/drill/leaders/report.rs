//! Renders the rounds of `drill --leads`. Each takes one line of the table for each copy, and their strips must stay aligned.

use std::path::Path;
use std::time::Duration;

use super::plan::{Coordinator, PairPlan};
use crate::drill::etcd::{EtcdReport, describe_verdict};
use crate::record::{CopyReport, PairReport, RoundReport, RunResult, line};
use crate::render::table;

/// A longer time in which no strip changes is folded.
const MAX_UNCHANGED_SECONDS: usize = 12;
/// How many seconds stay visible on each side of a fold.
const FOLD_MARGIN: usize = 2;

pub(crate) struct LeadersReport {
    /// `None` with `--server`.
    pub(crate) with_one_copy: Option<EtcdReport>,
    /// The number of rounds with two copies.
    pub(crate) rounds: usize,
    /// That of `--max-gap`.
    pub(crate) limit: Duration,
}

impl LeadersReport {
    pub(crate) fn sections(&self, rounds: &[&RoundReport], out: Option<&Path>) -> Vec<String> {
        let (pairs, with_one_copy): (Vec<_>, Vec<_>) =
            rounds.iter().copied().partition(|round| PairPlan::named(round.kind).is_some());
        let etcd = self.with_one_copy.as_ref();
        let mut parts = Vec::from_iter(etcd.and_then(|etcd| etcd.table(&with_one_copy)));
        if !pairs.is_empty() {
            parts.push(table(&etcd.map_or("one server".into(), EtcdReport::describe_cluster), &pairs, self.limit));
        }
        parts.extend(EtcdReport::details(rounds, out));
        parts
    }

    pub(crate) fn verdict(&self, rows: &[&RoundReport], result: RunResult, accepted: &[&str]) -> String {
        let coordinator = if self.with_one_copy.is_some() { Coordinator::Etcd } else { Coordinator::Server };
        let mut planned = self.rounds;
        let mut omitted: Vec<_> = PairPlan::all_for(coordinator).map(|plan| plan.name).collect();
        omitted.retain(|name| !rows.iter().any(|row| row.kind == *name));
        if let Some(etcd) = &self.with_one_copy {
            planned += etcd.options.plans.len();
            omitted.extend(etcd.list_omitted(rows));
        }
        describe_verdict(rows, result, accepted, planned, &omitted)
    }
}

/// The heading, the table and its legend.
fn table(cluster: &str, rounds: &[&RoundReport], limit: Duration) -> String {
    let mut table = table::new(["FAILURE", "COPY", "EACH SECOND", "RESULT"]);
    let mut ttl = Duration::ZERO;
    for round in rounds {
        let Some(pair) = round.pair() else { continue };
        ttl = ttl.max(Duration::from_secs_f64(pair.ttl_ms / 1e3));

        let strips: Vec<_> = pair.copies.iter().map(|copy| &copy.each_second[..]).collect();
        let mut names = [round.kind.into(), describe_member(round)].into_iter();
        let mut results = [line(&round.describe_result()), remarks(pair)].into_iter();
        for (copy, strip) in pair.copies.iter().zip(fold(&strips)) {
            table.add_row([
                names.next().unwrap_or_default(),
                copy.name.clone(),
                strip,
                results.next().unwrap_or_default(),
            ]);
        }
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

/// The strips are ASCII, and have the same length.
fn fold(strips: &[&str]) -> Vec<String> {
    let column = |second| strips.iter().map(|strip| strip.as_bytes()[second]).collect::<Vec<_>>();
    let columns: Vec<_> = (0..strips[0].len()).map(column).collect();
    let mut folded = vec![String::new(); strips.len()];
    for run in columns.chunk_by(PartialEq::eq) {
        for (strip, &symbol) in folded.iter_mut().zip(&run[0]) {
            strip.push_str(&draw_run(symbol.into(), run.len()));
        }
    }
    folded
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
        let strips = fold(&[&"L".repeat(30), &format!("{}L{}", ".".repeat(20), ".".repeat(9))]);
        assert_eq!(strips, ["LL[16 s]LLLLLLLLLLLL", "..[16 s]..L........."]);
    }
}
