use std::time::Instant;

use super::WATCH_INTERVAL;
use super::fake::{Calls, FakeBackend};
use crate::inject::{Cause, EarlyEnd, SharedReadings, Verdict};

#[test]
fn healing_removes_the_rules_once_and_then_checks_once() {
    let calls = Calls::default();
    let mut fault = calls.backend("a").into_handle();
    assert_eq!(fault.heal().evidence.verdict(), Verdict::Tested);
    assert_eq!(calls.take(), "remove a, check a");

    fault.backend().change(|kernel| kernel.has_run_out = true);
    fault.poll();
    fault.record_early_ends(&SharedReadings::default());
    fault.end_early(EarlyEnd::interrupted());
    fault.yield_to(&calls.backend("new").into_handle().injected());
    assert_eq!(fault.evidence().unwrap().verdict(), Verdict::Tested);
    assert_eq!(fault.heal().evidence.verdict(), Verdict::Tested);
    assert_eq!(calls.take(), "");
}

#[test]
fn an_escape_counts_only_until_the_planned_end() {
    for (has_run_out, verdict) in [(false, Verdict::EndedEarly), (true, Verdict::Tested)] {
        let mut fault = Calls::default().backend("a").into_handle();
        fault.backend().change(|kernel| kernel.has_run_out = has_run_out);
        assert_eq!(fault.is_active(), !has_run_out);
        fault.backend().change(|kernel| kernel.has_new_node = true);
        assert_eq!(fault.heal().evidence.verdict(), verdict);
    }
}

#[test]
fn a_recorded_escape_counts_after_its_evidence_is_gone() {
    let mut fault = Calls::default().backend("a").into_handle();
    fault.backend().change(|kernel| kernel.has_new_node = true);
    fault.record_early_ends(&SharedReadings::default());
    fault.backend().change(|kernel| kernel.has_new_node = false);
    let evidence = fault.heal().evidence;
    assert!(evidence.has(Cause::Restarted));
    assert_eq!(evidence.packets, Some([1, 0].into()));
}

#[test]
fn a_restart_counts_if_it_is_seen_before_the_planned_end() {
    for (has_run_out, verdict) in [(false, Verdict::EndedEarly), (true, Verdict::Tested)] {
        let mut fault = Calls::default().backend("a").into_handle();
        fault.next_watch = Some(Instant::now());
        fault.backend().change(|kernel| kernel.has_run_out = has_run_out);
        fault.backend().change(|kernel| kernel.has_new_namespace = true);
        fault.check_if_due();
        assert_eq!(fault.next_check(), None);

        fault.backend().change(|kernel| kernel.has_new_namespace = false);
        assert_eq!(fault.heal().evidence.verdict(), verdict);
    }
}

#[test]
fn a_fault_that_cannot_be_read_at_its_planned_end_is_not_tested() {
    let mut fault = Calls::default().backend("a").into_handle();
    fault.backend().change(|kernel| kernel.is_unreadable = true);
    fault.backend().change(|kernel| kernel.has_run_out = true);
    fault.check_planned_end();
    assert!(fault.heal().evidence.has(Cause::Unverified));
}

#[test]
fn at_the_planned_end_only_a_local_fault_is_read_and_that_before_the_checks() {
    for (is_remote, expected) in [(false, "read a, check a"), (true, "check a")] {
        let calls = Calls::default();
        let mut fault = FakeBackend { is_remote, ..calls.backend("a") }.into_handle();
        fault.backend().change(|kernel| kernel.has_run_out = true);
        fault.check_planned_end();
        fault.check_planned_end();
        assert_eq!(calls.take(), expected);

        // A remote node reports what it has found at the end of its own lease.
        fault.backend().change(|kernel| kernel.defect = Some(Cause::Damaged));
        assert_eq!(fault.heal().evidence.has(Cause::Damaged), is_remote);
        assert_eq!(calls.take(), "remove a");
    }
}

#[test]
fn a_pass_also_watches_the_faults_that_are_due_soon() {
    for (due_in, expected) in [(WATCH_INTERVAL / 4, "watch a"), (WATCH_INTERVAL * 100, "")] {
        let calls = Calls::default();
        let mut fault = calls.backend("a").into_handle();
        fault.next_watch = Some(Instant::now() + due_in);
        fault.watch_if_due_soon(&SharedReadings::default());
        assert_eq!(calls.take(), expected);
    }
}
