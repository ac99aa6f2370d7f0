//! Renders the result of `drill --etcd`. It is plain ASCII in fixed columns, so that it also reads well in a CI log.

use std::collections::BTreeSet;
use std::path::Path;

use serde::Serialize;
use strum::IntoEnumIterator;

use super::accepted::describe_accepted;
use super::details::{indented, sections};
use super::pair_report;
use crate::drill::{EtcdOptions, Limits, PairFailure, Plan, Victims};
use crate::fault::joined;
use crate::record::outcome::{CheckKind, Outcome};
use crate::record::{MemberRoles, RoundReport, RoundResult, RunResult, line};
use crate::render::table;

/// A longer part of a strip is folded to its first and last seconds.
const MAX_SECONDS: usize = 40;
const FOLDED_START: usize = 22;
const FOLDED_END: usize = 10;

#[derive(Serialize)]
pub(super) struct EtcdSummary {
    /// Known only for the private cluster.
    pub(super) version: Option<String>,
    pub(super) members: Vec<String>,
    #[serde(skip)]
    pub(super) options: EtcdOptions,
}

impl EtcdSummary {
    /// The tables and the details. If `rounds` has any with one copy, it begins with the one without a fault.
    pub(super) fn sections(&self, rounds: &[&RoundReport], limits: Limits, out: Option<&Path>) -> Vec<String> {
        let (with_one_copy, pairs) = rounds.split_at(rounds.partition_point(|round| round.pair().is_none()));
        let mut parts = Vec::new();
        let mut shown = Vec::new();
        if let Some((baseline, turns)) = with_one_copy.split_first() {
            shown.extend(turns.iter().copied().filter(|round| !is_after_stop(round)));
            let mut table = table::new(["FAILURE", "MEMBER", "EACH SECOND", "RESULT"]);
            table.add_rows(shown.iter().map(|round| row(round)));
            parts.push(self.heading(baseline) + &table::text(&table) + &legend(limits));
        }
        if !pairs.is_empty() {
            shown.extend(pairs);
            parts.push(pair_report::table(&self.cluster(), pairs, limits.for_gaps()));
        }

        let rounds = &shown[..];
        parts.extend(sections(rounds, |round| indented(round.details(out))));
        if out.is_none() && rounds.iter().any(|round| round.result == RoundResult::Failed) {
            parts.push("to save the service's whole log, add --out DIR\n".into());
        }
        parts.extend(idle_advice(rounds));
        parts.extend(omission_advice(rounds));
        parts
    }

    /// Counts the rounds, each of which can have several `rows`, and names what has not run.
    pub(super) fn verdict(&self, rows: &[&RoundReport], result: RunResult, accepted: &[&str]) -> String {
        let mut verdict = result.text().to_owned();
        if result == RunResult::Unmet {
            let unmet = rows.iter().filter(|row| row.fails_drill());
            let rounds: BTreeSet<_> = unmet.filter(|row| !is_after_stop(row)).map(|row| row.kind).collect();
            verdict = format!("{} of {} rounds did not pass", rounds.len(), self.count_rounds());
        }
        verdict.push_str(&describe_accepted(rows, accepted));

        let mut outcomes = rows.iter().filter_map(|row| row.etcd.as_ref()).map(|etcd| &etcd.outcome);
        if outcomes.any(|outcome| matches!(outcome, Outcome::StartsOnlyOnce(_))) {
            verdict.push_str("; the service cannot be started twice");
        }
        let unproven = joined(rows.iter().filter(|row| is_skipped_as_unproven(row)).map(|row| row.kind), ", ");
        if !unproven.is_empty() {
            verdict = format!("{verdict}; not tested by this request: {unproven}");
        }

        if !rows.iter().any(|row| has_reached_fault(row)) {
            return format!("{verdict}; no round was run");
        }
        let omitted = self.list_omitted(rows);
        if omitted.is_empty() { verdict } else { format!("{verdict}; not run: {}", omitted.join(", ")) }
    }

    fn count_rounds(&self) -> usize {
        self.options.plans.len() + self.options.pair.as_ref().map_or(0, |pair| pair.rounds.len())
    }

    /// The rounds and checks that have not run.
    fn list_omitted(&self, rows: &[&RoundReport]) -> Vec<&'static str> {
        let has_run = |name: &str| rows.iter().any(|row| row.kind == name && has_reached_fault(row));
        let mut names = Vec::new();
        if self.options.pair.is_some() {
            names.extend(PairFailure::iter().map(PairFailure::name).filter(|name| !has_run(name)));
        }
        if self.options.plans.is_empty() {
            names.push("the rounds with one copy");
            return names;
        }

        let (run, omitted): (Vec<_>, Vec<_>) = Plan::all(true).into_iter().partition(|plan| has_run(plan.name));
        names.extend(omitted.iter().map(|plan| plan.name));
        if self.options.always.is_none() {
            names.push(CheckKind::Always.option());
        }
        if self.options.when_alone.is_none() || !run.iter().any(|plan| plan.leaves_service_alone()) {
            names.push(CheckKind::WhenAlone.option());
        }
        names
    }

    fn cluster(&self) -> String {
        match &self.version {
            Some(version) => line(&format!("etcd {version}")),
            None => line(&format!("etcd at {}", self.members.join(", "))),
        }
    }

    fn heading(&self, baseline: &RoundReport) -> String {
        let MemberRoles { members_in_use, watched_members, .. } = baseline.etcd.clone().unwrap_or_default().roles;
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
        line(&format!("{}; the service {usage}", self.cluster())) + "\n"
    }
}

fn has_reached_fault(round: &RoundReport) -> bool {
    round.packets.is_some() || round.pair().is_some()
}

fn legend(limits: Limits) -> String {
    let mut limit = format!("{:?}", limits.for_gaps());
    if limits.for_recovery() != limits.for_gaps() {
        limit = format!("{limit}; to recover: {:?}", limits.for_recovery());
    }
    format!("\n. works   x fails or waits   | the failure begins or ends   (limit: {limit})\n")
}

fn row(round: &RoundReport) -> [String; 4] {
    let etcd = round.etcd.clone().unwrap_or_default();
    let member = match &etcd.roles.members[..] {
        [] => "-".into(),
        [member] => member.clone(),
        _ if Plan::all(true).iter().any(|plan| plan.name == round.kind && plan.victims == Victims::All) => "all".into(),
        members => members.join(","),
    };
    let result = round.describe_result();
    let strip = if etcd.each_second.is_empty() {
        "-".into()
    } else {
        etcd.each_second.split('|').map(fold).collect::<Vec<_>>().join("|")
    };
    [round.kind.into(), line(&member), strip, line(&result)]
}

fn fold(seconds: &str) -> String {
    if seconds.len() <= MAX_SECONDS {
        return seconds.to_owned();
    }
    let end = seconds.len() - FOLDED_END;
    format!("{}[{} s]{}", &seconds[..FOLDED_START], end - FOLDED_START, &seconds[end..])
}

/// Whether drill had already given up the service. Only the last line names such a round.
pub(super) fn is_after_stop(round: &RoundReport) -> bool {
    round.etcd.as_ref().is_some_and(|etcd| etcd.outcome == Outcome::NotRun)
}

fn is_skipped_as_unproven(round: &RoundReport) -> bool {
    let Some(etcd) = &round.etcd else { return false };
    round.result == RoundResult::Skipped
        && matches!(etcd.outcome, Outcome::CatchUpUnproven | Outcome::MissedFirstWrite | Outcome::WatchesOwnKeys)
}

/// If the service has several watches, an unused connection may still be one of them.
fn idle_advice(rounds: &[&RoundReport]) -> Option<String> {
    let passed = rounds.iter().filter(|round| round.result == RoundResult::Passed);
    let members: BTreeSet<_> =
        passed.filter_map(|round| round.etcd.as_ref()).flat_map(|etcd| &etcd.roles.idle_members).collect();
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_legend_names_the_limit_for_recovery_only_if_it_differs() {
        let limits = |recover| Limits {
            gap: Some(Duration::from_secs(15)),
            recover: Some(Duration::from_secs(recover)),
            ..Limits::default()
        };
        assert!(legend(limits(15)).ends_with("(limit: 15s)\n"));
        assert!(legend(limits(40)).ends_with("(limit: 15s; to recover: 40s)\n"));
    }
}
