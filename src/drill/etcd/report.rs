//! Renders the result of `drill --etcd`. It is plain ASCII in fixed columns, so that it also reads well in a CI log.

use std::collections::BTreeSet;
use std::path::Path;

use serde::Serialize;

use super::EtcdOptions;
use super::plan::{IN_A_ROW, Plan, Victims};
use crate::drill::options::{BASELINE_KIND, Limits};
use crate::drill::stage::{describe_accepted, indented, sections};
use crate::fault::joined;
use crate::record::outcome::{CheckKind, Outcome};
use crate::record::{MemberRoles, RoundReport, RoundResult, RunResult, line};
use crate::render::table;

/// A longer part of a strip is folded to its first and last seconds.
const MAX_SECONDS: usize = 40;
const FOLDED_START: usize = 22;
const FOLDED_END: usize = 10;

#[derive(Clone, Serialize)]
pub(crate) struct ClusterSummary {
    /// Known only for the private cluster.
    pub(crate) version: Option<String>,
    pub(crate) members: Vec<String>,
}

pub(crate) struct EtcdReport {
    pub(crate) cluster: ClusterSummary,
    pub(crate) options: EtcdOptions,
    pub(crate) limits: Limits,
}

impl EtcdReport {
    pub(crate) fn describe_cluster(&self) -> String {
        match &self.cluster.version {
            Some(version) => line(&format!("etcd {version}")),
            None => line(&format!("etcd at {}", self.cluster.members.join(", "))),
        }
    }

    /// The heading, the table and its legend. `rounds` begins with the one without a fault.
    pub(crate) fn table(&self, rounds: &[&RoundReport]) -> Option<String> {
        let (baseline, turns) = rounds.split_first()?;
        let mut table = table::new(["FAILURE", "MEMBER", "EACH SECOND", "RESULT"]);
        table.add_rows(turns.iter().filter(|round| !is_after_stop(round)).map(|round| row(round)));
        Some(self.heading(baseline) + &table::text(&table) + &legend(self.limits))
    }

    /// The sections below the tables.
    pub(crate) fn details(rounds: &[&RoundReport], out: Option<&Path>) -> Vec<String> {
        let mut shown = rounds.to_vec();
        shown.retain(|round| round.kind != BASELINE_KIND && !is_after_stop(round));
        let mut parts = sections(&shown, |round| indented(round.details(out)));
        if out.is_none() && shown.iter().any(|round| round.result == RoundResult::Failed) {
            parts.push("to save the service's log, add --out DIR\n".into());
        }
        parts.extend(idle_advice(&shown));
        parts.extend(omission_advice(&shown));
        parts
    }

    pub(crate) fn verdict(&self, rows: &[&RoundReport], result: RunResult, accepted: &[&str]) -> String {
        describe_verdict(rows, result, accepted, self.options.plans.len(), &self.list_omitted(rows))
    }

    /// The rounds and checks that have not run.
    pub(crate) fn list_omitted(&self, rows: &[&RoundReport]) -> Vec<&'static str> {
        let has_run = |name: &str| rows.iter().any(|row| row.kind == name && has_reached_fault(row));
        if self.options.plans.is_empty() {
            return vec!["the rounds with one copy"];
        }

        let (run, omitted): (Vec<_>, Vec<_>) = Plan::all(true).into_iter().partition(|plan| has_run(plan.name));
        let mut names: Vec<_> = omitted.iter().map(|plan| plan.name).collect();
        if self.options.always.is_none() {
            names.push(CheckKind::Always.option());
        }
        if self.options.when_alone.is_none() || !run.iter().any(|plan| plan.leaves_service_alone()) {
            names.push(CheckKind::WhenAlone.option());
        }
        names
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
        line(&format!("{}; the service {usage}", self.describe_cluster())) + "\n"
    }
}

/// Builds the report's last line. A round can have several `rows`.
pub(crate) fn describe_verdict(
    rows: &[&RoundReport],
    result: RunResult,
    accepted: &[&str],
    planned: usize,
    omitted: &[&str],
) -> String {
    let mut verdict = result.text().to_owned();
    if result == RunResult::Unmet {
        let unmet = rows.iter().filter(|row| row.fails_drill());
        let rounds: BTreeSet<_> = unmet.filter(|row| !is_after_stop(row)).map(|row| row.kind).collect();
        let planned = planned
            + usize::from(rows.iter().any(|row| row.kind == IN_A_ROW.name && row.result != RoundResult::Skipped));
        verdict = format!("{} of {planned} rounds did not pass", rounds.len());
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
    if omitted.is_empty() { verdict } else { format!("{verdict}; not run: {}", omitted.join(", ")) }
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
pub(crate) fn is_after_stop(round: &RoundReport) -> bool {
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
