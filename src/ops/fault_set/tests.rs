use std::time::Duration;

use super::*;
use crate::inject::fake::{Calls, FakeBackend};
use crate::inject::{Cause, Verdict};

type Set = FaultSet<usize, FakeBackend>;

fn set_of(backends: impl IntoIterator<Item = FakeBackend>) -> Set {
    let mut set = Set::default();
    for (key, backend) in backends.into_iter().enumerate() {
        assert!(set.insert(key, backend.into_handle()).is_none());
    }
    set
}

fn by_name(name: &str) -> Replacement {
    Replacement { names: vec![name.parse().unwrap()], ..Replacement::default() }
}

#[test]
fn only_the_faults_that_a_commit_may_replace_are_read_before_it() {
    for (replacement, expected) in [
        (by_name("other"), ""),
        (by_name("b"), "read b, check b"),
        (by_name("far"), ""),
        (Replacement { is_remote: true, ..by_name("far") }, "read far, check far"),
        (Replacement { of_overlapping: true, ..by_name("other") }, "read a, check a, read b, check b"),
    ] {
        let calls = Calls::default();
        let far = FakeBackend { is_remote: true, ..calls.backend("far") };
        let mut set = set_of([calls.backend("a"), calls.backend("b"), far]);
        set.inspect(&replacement);
        assert_eq!(calls.take(), expected);
    }
}

#[test]
fn an_expired_fault_is_read_before_any_commit_can_delete_it() {
    let calls = Calls::default();
    let mut set = set_of([calls.backend("a")]);
    set[&0].backend().change(|kernel| kernel.has_run_out = true);
    set.inspect(&by_name("other"));
    set[&0].backend().change(|kernel| kernel.defect = Some(Cause::Removed));
    assert_eq!(set.heal(&0).unwrap().evidence.verdict(), Verdict::Tested);
}

#[test]
fn a_defect_survives_the_replacement_that_destroys_its_evidence() {
    let calls = Calls::default();
    let mut set = set_of([calls.backend("a")]);
    set[&0].backend().change(|kernel| kernel.defect = Some(Cause::Damaged));
    set.inspect(&by_name("a"));
    set[&0].backend().change(|kernel| kernel.defect = None);
    calls.take();

    let previous = set.insert(0, FakeBackend { replaces: Some("a"), ..calls.backend("new") }.into_handle());
    assert_eq!(calls.take(), "yield a, remove a, check a");
    assert!(previous.unwrap().evidence.has(Cause::Damaged));
    assert!(!set[&0].has_ended());
}

#[test]
fn a_commit_that_replaces_nothing_leaves_older_faults_alone() {
    let calls = Calls::default();
    let set = set_of([calls.backend("a"), calls.backend("b")]);
    assert_eq!(calls.take(), "");
    assert_eq!(set.iter().count(), 2);
}

#[test]
fn all_rules_are_removed_before_any_slow_check_and_local_ones_first() {
    let calls = Calls::default();
    let far = FakeBackend { is_remote: true, ..calls.backend("far") };
    let mut set = set_of([far, calls.backend("a"), calls.backend("kept"), calls.backend("b")]);
    let mut healed = Vec::new();
    set.heal_selected(|key, _| *key != 2, |key, _| healed.push(key));
    assert_eq!(calls.take(), "remove a, remove b, remove far, check a, check b, check far");
    assert_eq!(healed, [1, 3, 0]);
    assert_eq!(set.iter().map(|(key, _)| *key).collect::<Vec<_>>(), [2]);
}

#[test]
fn recording_early_ends_does_not_query_remote_nodes() {
    let calls = Calls::default();
    let mut set = set_of([calls.backend("a"), FakeBackend { is_remote: true, ..calls.backend("far") }]);
    set.record_early_ends();
    assert_eq!(calls.take(), "read a, check a, check far");
}

#[test]
fn polling_ends_only_the_fault_that_has_a_successor() {
    let calls = Calls::default();
    let mut set = set_of([calls.backend("a"), calls.backend("b")]);
    set[&1].backend().change(|kernel| kernel.has_successor = true);
    set.poll();
    assert_eq!(calls.take(), "remove b");
    assert!(set.heal(&1).unwrap().evidence.has(Cause::Replaced));
    assert_eq!(set.heal(&0).unwrap().evidence.verdict(), Verdict::Tested);
    assert!(set.is_empty());
}

#[test]
fn an_interrupt_ends_every_fault_early() {
    let calls = Calls::default();
    let mut set = set_of([calls.backend("a"), calls.backend("b")]);
    set.interrupt();
    assert_eq!(calls.take(), "remove a, remove b");
    assert!(set.iter().all(|(_, fault)| fault.evidence().unwrap().has(Cause::Interrupted)));
}

#[test]
fn the_next_check_is_that_of_the_first_lease_that_still_runs() {
    let calls = Calls::default();
    let soon = Instant::now();
    let later = soon + Duration::from_secs(1);
    let mut set = set_of([None, Some(later), Some(soon)].map(|due| FakeBackend { due, ..calls.backend("a") }));
    assert_eq!(set.next_check(), Some(soon));
    set[&2].backend().change(|kernel| kernel.has_run_out = true);
    set.check_if_due();
    assert_eq!(set.next_check(), Some(later));
}

#[test]
fn dropping_the_set_removes_only_held_faults() {
    let calls = Calls::default();
    drop(set_of([calls.backend("leased"), FakeBackend { is_held_locally: true, ..calls.backend("held") }]));
    assert_eq!(calls.take(), "remove held");
}
