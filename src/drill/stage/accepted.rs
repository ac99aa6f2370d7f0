//! What the last line of a report says about `--accept`.

use crate::record::{RoundReport, RoundResult};

/// Counts the excused rounds, and names those that no longer need `--accept`. Each part begins with a semicolon.
pub(crate) fn describe_accepted(rows: &[&RoundReport], accepted: &[&str]) -> String {
    // A turn that does not pass is the last of its round.
    let excused = match rows.iter().filter(|row| row.accepted).count() {
        0 => String::new(),
        1 => "; 1 known failure accepted".into(),
        count => format!("; {count} known failures accepted"),
    };

    let mut cured: Vec<_> = rows.iter().map(|row| row.kind).collect();
    cured.dedup();
    cured.retain(|kind| accepted.contains(kind) && has_passed(kind, rows));
    if cured.is_empty() { excused } else { format!("{excused}; accepted, but now passing: {}", cured.join(", ")) }
}

fn has_passed(kind: &str, rows: &[&RoundReport]) -> bool {
    let has_result = |result| rows.iter().any(|row| row.kind == kind && row.result == result);
    let has_finished = rows.iter().any(|row| row.kind == kind && !row.has_pending_turn);
    let has_late_damage = rows.iter().filter_map(|row| row.etcd.as_ref()).any(|etcd| etcd.caused_by == Some(kind));
    has_finished
        && has_result(RoundResult::Passed)
        && !has_result(RoundResult::Failed)
        && !has_result(RoundResult::Untested)
        && !has_late_damage
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::outcome::Outcome;

    #[test]
    fn a_round_is_called_passing_only_if_all_its_turns_ran_and_left_no_damage() {
        let first = RoundReport { kind: "dead-host", has_pending_turn: true, ..RoundReport::default() };
        let last = RoundReport { kind: "dead-host", ..RoundReport::default() };
        let late_damage = Outcome::LateDamage { round: "dead-host", damage: String::new() };
        let next = RoundReport { kind: "election", ..RoundReport::default() }.with_outcome(late_damage);

        let describe = |rows: &[&RoundReport]| describe_accepted(rows, &["dead-host"]);
        assert_eq!(describe(&[&first, &last]), "; accepted, but now passing: dead-host");
        assert_eq!(describe(&[&first]), "");
        assert_eq!(describe(&[&first, &last, &next]), "");
    }
}
