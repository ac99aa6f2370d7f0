//! Decides what a round's result means for the exit code.
//!
//! The judges give the same result for the same evidence. What `--kinds`, `--allow-offline` and `--accept` make of that
//! result is decided here.

use crate::record::outcome::{NO_CONNECTION, Note, Outcome};
use crate::record::{RoundReport, RoundResult};

#[derive(Debug, Clone, Default)]
pub(crate) struct Gate {
    /// The rounds of `--accept`.
    pub(crate) accepted: Vec<&'static str>,
    pub(crate) allows_offline: bool,
    pub(crate) has_kinds: bool,
}

impl Gate {
    pub(crate) fn apply(&self, mut report: RoundReport) -> RoundReport {
        if self.skips(&report) {
            return report.skip();
        }
        if !self.allows_offline && has_passed_with_long_lease(&report) {
            report = report.with_outcome(Outcome::LongLease);
        }
        report.accepted = self.accepts(&report);
        report
    }

    /// Whether a client that keeps no connection may pass without `forgotten`. That fault cannot affect it.
    pub(crate) fn may_skip_forgotten(&self) -> bool {
        !self.has_kinds
    }

    /// Whether the round would fail the drill, and does not because it is skipped or accepted.
    pub(crate) fn waives(&self, report: &RoundReport) -> bool {
        self.skips(report) || self.accepts(report)
    }

    fn skips(&self, report: &RoundReport) -> bool {
        let Some(etcd) = &report.etcd else { return false };
        match &etcd.outcome {
            Outcome::CatchUpUnproven => self.allows_offline,
            // Here a request has waited in vain, so a round that the user has named stays untested.
            Outcome::MissedFirstWrite => self.allows_offline && !self.has_kinds,
            Outcome::OfPair(conclusion) => conclusion.code == NO_CONNECTION && self.may_skip_forgotten(),
            _ => false,
        }
    }

    fn accepts(&self, report: &RoundReport) -> bool {
        // Late damage from another round has kept this one from running.
        let cause = report.etcd.as_ref().and_then(|etcd| etcd.caused_by).unwrap_or(report.kind);
        report.is_due_to_client && cause == report.kind && self.accepted.contains(&report.kind)
    }
}

fn has_passed_with_long_lease(report: &RoundReport) -> bool {
    let mut notes = report.etcd.iter().flat_map(|etcd| &etcd.notes);
    report.result == RoundResult::Passed && notes.any(|note| matches!(note, Note::LongLeases(_)))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::record::outcome::{CacheSign, Moment, untested};

    fn round(kind: &'static str, outcome: &Outcome) -> RoundReport {
        RoundReport { kind, ..RoundReport::default() }.with_outcome(outcome.clone())
    }

    #[test]
    fn only_a_round_without_a_cure_is_skipped_by_default() {
        let gates = [
            Gate::default(),
            Gate { has_kinds: true, ..Gate::default() },
            Gate { allows_offline: true, ..Gate::default() },
            Gate { has_kinds: true, allows_offline: true, ..Gate::default() },
        ];
        for (outcome, skips) in [
            (Outcome::CatchUpUnproven, [false, false, true, true]),
            (Outcome::MissedFirstWrite, [false, false, true, false]),
            (Outcome::StartsOnlyOnce("exists".into()), [false; 4]),
            (Outcome::WatchesOwnKeys, [true; 4]),
            (Outcome::NotUsed, [true; 4]),
            (Outcome::WatchCancelled, [false; 4]),
            (Outcome::OfPair(untested(NO_CONNECTION, "").reason("none")), [true, false, true, false]),
        ] {
            for (gate, is_skipped) in gates.iter().zip(skips) {
                let report = gate.apply(round("start-alone", &outcome));
                let expected = if is_skipped { RoundResult::Skipped } else { RoundResult::Untested };
                assert_eq!((report.result, report.reasons.is_empty()), (expected, is_skipped), "{outcome:?} {gate:?}");
            }
        }
    }

    #[test]
    fn an_outage_that_a_lease_has_survived_does_not_pass() {
        let sound = round("long-outage", &Outcome::Recovered(Duration::ZERO));
        let mut with_lease = sound.clone();
        with_lease.etcd.as_mut().unwrap().notes.push(Note::LongLeases(Vec::new()));

        assert_eq!(Gate::default().apply(sound).result, RoundResult::Passed);
        for (gate, result, fails_drill) in [
            (Gate::default(), RoundResult::Untested, true),
            (Gate { has_kinds: true, ..Gate::default() }, RoundResult::Untested, true),
            (Gate { accepted: vec!["long-outage"], ..Gate::default() }, RoundResult::Untested, false),
            (Gate { allows_offline: true, ..Gate::default() }, RoundResult::Passed, false),
        ] {
            let report = gate.apply(with_lease.clone());
            assert_eq!((report.result, report.fails_drill()), (result, fails_drill), "{gate:?}");
        }
    }

    #[test]
    fn accept_excuses_only_what_the_service_did_in_a_named_round() {
        let gate = Gate { accepted: vec!["dead-host", "election"], ..Gate::default() };
        let late_damage = |round| Outcome::LateDamage { round, damage: String::new() };
        for (outcome, is_excused) in [
            (Outcome::Exited { when: Moment::AfterHeal(Duration::ZERO), exit: String::new() }, true),
            (Outcome::Cached(CacheSign::NotMoved), true),
            (Outcome::CatchUpUnproven, true),
            (Outcome::StartsOnlyOnce(String::new()), true),
            (late_damage("dead-host"), true),
            (late_damage("election"), false),
            (late_damage("no-fault"), false),
            (Outcome::Unhealthy(String::new()), false),
            (Outcome::NotStaged(String::new()), false),
            (Outcome::NotConfirmed(String::new()), false),
            (Outcome::NotAffected { has_worked: false }, false),
            (Outcome::Unavailable(String::new()), false),
            (Outcome::Paused(Duration::ZERO), false),
            (Outcome::ServiceDown { since: "election", was_restarted: true, error: String::new() }, false),
            (Outcome::NotRun, false),
        ] {
            let report = gate.apply(round("dead-host", &outcome));
            assert_eq!((report.fails_drill(), report.result), (!is_excused, outcome.result()), "{outcome:?}");
            assert!(gate.apply(round("no-quorum", &outcome)).fails_drill(), "{outcome:?}");
        }
        assert!(!gate.apply(round("dead-host", &Outcome::Recovered(Duration::ZERO))).accepted);
    }
}
