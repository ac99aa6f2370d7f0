//! What the last line of a report says about `--accept`.

use crate::record::{RoundReport, RoundResult, RunResult};

/// Counts the excused rounds, and names those that no longer need `--accept`. Each part begins with a semicolon.
pub(super) fn describe_accepted(rows: &[&RoundReport], result: RunResult, accepted: &[&str]) -> String {
    let mut parts = vec![String::new()];
    // A turn that does not pass is the last of its round.
    match rows.iter().filter(|row| row.accepted).count() {
        0 => {}
        1 => parts.push("1 known failure accepted".into()),
        count => parts.push(format!("{count} known failures accepted")),
    }

    let mut cured: Vec<_> = rows.iter().map(|row| row.kind).collect();
    cured.dedup();
    cured.retain(|kind| accepted.contains(kind) && has_passed(kind, rows));
    let has_all_turns = matches!(result, RunResult::Passed | RunResult::Unmet);
    if has_all_turns && !cured.is_empty() {
        parts.push(format!("accepted, but now passing: {}", cured.join(", ")));
    }
    parts.join("; ")
}

fn has_passed(kind: &str, rows: &[&RoundReport]) -> bool {
    let has_result = |result| rows.iter().any(|row| row.kind == kind && row.result == result);
    let has_late_damage = rows.iter().filter_map(|row| row.etcd.as_ref()).any(|etcd| etcd.caused_by == Some(kind));
    has_result(RoundResult::Passed)
        && !has_result(RoundResult::Failed)
        && !has_result(RoundResult::Untested)
        && !has_late_damage
}
