//! Clients whose output agrees with their traffic.

use super::case::Tcp::{Reply, Request};
use super::case::{Case, END, PEER, assert_fails, assert_fails_to_recover, assert_hint, assert_is, ms};
use crate::drill::evidence::Observed;
use crate::drill::options::DrillKind::{DeadHost, DeadProcess, Forgotten, HungProcess, PowerCycle, Slow};
use crate::inject::{Cause, Flow};
use crate::record::RoundResult::{Failed, Passed, Untested};

#[test]
fn times_count_from_the_injection_and_from_the_heal() {
    let report = Case::reading(DeadHost).error(5000).error(8000).ok(12_500..END).judge();
    assert_eq!((report.result, report.hint, report.failed_over), (Passed, None, false));
    assert_eq!((report.first_error_ms, report.first_error.as_deref()), (Some(3000.0), Some("error at 5000")));
    assert_eq!((Some(report.longest_gap_ms), report.recovery_ms), (Some(10_600.0), Some(500.0)));
}

#[test]
fn an_error_during_the_commit_counts() {
    assert_eq!(Case::reading(DeadProcess).error(2005).ok(12_000..END).judge().first_error_ms, Some(5.0));
}

#[test]
fn the_timeline_gets_a_gap_only_for_a_client_that_stalls() {
    let gaps = |mut case: Case| case.trace().gaps(ms(1995), ms(END), case.pace().stall());
    assert_eq!(gaps(Case::reading(DeadHost).ok(12_500..END)), [[ms(1995), ms(12_500)]]);
    assert_eq!(gaps(Case::reading(DeadHost)), [[ms(1995), ms(END)]]);
    assert_eq!(gaps(Case::reading(DeadHost).ok(2000..END)).first(), None);
}

#[test]
fn successes_without_a_source_are_due_to_the_client_only_if_it_used_the_peer() {
    let never_used = Case::empty(DeadHost).lines(0..2000).flow(Flow::Sent, PEER, 2100..2101);
    for (case, is_due_to_client) in [(Case::reading(DeadHost), true), (never_used, false)] {
        let report = case.lines(2000..12_000).ok(12_000..END).judge();
        assert_eq!((report.result, report.is_due_to_client), (Untested, is_due_to_client), "{report:#?}");
    }
}

#[test]
fn each_limit_fails_the_round() {
    assert_fails(&Case::reading(DeadHost).error(7100).ok(12_000..END).judge(), "first error after 5.10 s");
    assert_fails(&Case::reading(DeadHost).error(3000).ok(17_100..END).judge(), "recovered after 5.10 s");
    assert_eq!(Case::reading(DeadHost).error(7100).ok(17_100..END).with_loosest_limits().judge().result, Passed);
}

#[test]
fn a_client_that_waits_for_the_heal_has_not_noticed() {
    // The successes in flight make the silence shorter than the limit.
    let hanging =
        |kind| Case::reading(kind).ok(2020..2200).ok(12_001..END).with(|case| case.limits.notice = ms(10_000));
    for (kind, hint) in [(HungProcess, "cannot detect a hung process"), (DeadHost, "TCP_USER_TIMEOUT")] {
        let report = hanging(kind).judge();
        assert_fails(&report, "neither reported an error nor failed over");
        assert!(report.hint.as_ref().unwrap().contains(hint) && !report.failed_over, "{report:#?}");
        assert!(report.hung && report.first_error.is_none() && report.recovery_ms.is_some(), "{report:#?}");
        assert_hint(&report, "request timeout");
    }
    assert_fails(&Case::reading(DeadHost).ok(2000..8000).ok(12_001..END).judge(), "neither");
    assert_fails(&Case::reading(PowerCycle).error(12_100).ok(12_200..END).judge(), "first error after 10.10 s");
}

#[test]
fn a_client_that_waits_through_a_power_cycle_has_neither_noticed_nor_recovered() {
    let report = Case::requesting(PowerCycle).connection(&[(100, Request), (110, Reply), (2100, Request)]).judge();
    assert_is(&report, Failed, "neither");
    assert!(report.reasons[1].contains("did not recover") && report.hung, "{report:#?}");
    assert_eq!((report.first_error, report.recovery_ms, report.stuck.len()), (None, None, 1));
}

#[test]
fn no_limit_lets_a_client_hang_until_the_heal() {
    let report = Case::reading(DeadHost).ok(12_001..END).with_loosest_limits().judge();
    assert!(report.result == Failed && report.hung, "{report:#?}");
    let report = Case::reading(DeadHost).error(11_000).ok(12_001..END).with_loosest_limits().judge();
    assert!(report.result == Passed && !report.hung, "{report:#?}");
}

#[test]
fn a_failover_passes_if_its_silence_is_within_the_limit() {
    let report = Case::reading(DeadHost).ok(6000..END).judge();
    assert_eq!((report.result, report.failed_over, report.recovery_ms), (Passed, true, Some(0.0)));
    assert_fails(&Case::reading(DeadHost).ok(7500..END).judge(), "silent for 5.50 s");
    assert_fails(&Case::reading(DeadHost).ok(2000..4000).ok(10_000..END).judge(), "silent for 6.10 s");
}

#[test]
fn a_client_that_is_only_slower_under_the_fault_passes() {
    for kind in [DeadHost, Slow] {
        let report = Case::reading(kind).ok_every(3500, 5500..12_000).ok(12_500..END).judge();
        assert_eq!((report.result, report.recovery_ms), (Passed, Some(500.0)), "{report:#?}");
    }
}

#[test]
fn successes_before_a_late_error_are_not_a_failover() {
    assert_fails(
        &Case::reading(DeadHost).ok(2000..9000).error(9000).ok(12_000..END).judge(),
        "first error after 7.00 s",
    );
}

#[test]
fn a_lucky_success_is_not_a_recovery() {
    let lucky = || Case::reading(DeadHost).error(3000).ok(12_100..12_400);
    assert_fails(&lucky().with_loosest_limits().judge(), "did not recover in the 30.0 s");
    assert_fails(&lucky().ok(END - 200..END).judge(), "did not recover");
    assert_eq!(lucky().ok(20_000..END).judge().recovery_ms, Some(8000.0));
    assert_eq!(lucky().ok(END - 1200..END).judge().recovery_successes, Some(12));
    assert_eq!(lucky().ok(12_400..14_000).error(14_000).ok(14_100..END).judge().recovery_ms, Some(2100.0));
}

#[test]
fn forgotten_connections_recover_from_the_injection_and_not_by_a_success_in_flight() {
    let in_flight = || Case::reading(Forgotten).ok_every(20, 2020..2100);
    assert_fails_to_recover(&in_flight().with_loosest_limits().judge(), "did not recover in the 40.0 s");
    assert_eq!(in_flight().error(5000).ok(5100..END).judge().recovery_ms, Some(3100.0));
    let silent = in_flight().ok(5100..END).judge();
    assert_eq!((silent.result, silent.failed_over, silent.recovery_ms), (Passed, true, Some(3100.0)));
}

#[test]
fn a_long_period_does_not_hide_a_stall() {
    let seldom = |kind| Case::reading(kind).with(|case| case.period = 4000).ok(2020..2021);
    let report = seldom(Forgotten).ok(8020..END).with(|case| case.limits.notice = ms(10_000)).judge();
    assert_fails(&report, "recovered after 6.00 s");
    // The second success was complete before the injection, and printed after the client's pause.
    let report = seldom(DeadHost).ok(6000..6001).ok(12_010..END).with(|case| case.limits.notice = ms(10_000));
    assert_fails(&report.judge(), "neither");
}

#[test]
fn an_exit_fails_the_round_unless_restarts_are_allowed() {
    let exit = |case: &mut Case| case.events.push((2100, Observed::Exit("exited with code 1".into())));
    let case = || Case::reading(DeadProcess).with(exit).ok(12_200..END);
    assert_fails(&case().judge(), "the client exited");
    assert_fails(&case().with(|case| case.fault.missed_error = Some("0 failed".into())).judge(), "the client exited");
    let report = case().with(|case| case.limits.allows_restart = true).judge();
    assert_eq!((report.result, report.first_error_ms), (Passed, Some(100.0)));
    assert_eq!(report.exited.as_deref(), Some("exited with code 1"));
}

#[test]
fn a_fault_without_traffic_or_with_an_early_end_tests_nothing() {
    let result = |case: Case, packets: [u64; 2]| {
        case.with(|case| case.fault.evidence.packets = Some(packets.into())).judge().result
    };
    assert_eq!(result(Case::reading(DeadHost).ok(2000..END), [0, 0]), Untested);
    // The only packet is the close of a connection that the client does not use.
    let unread = Case::reading(DeadProcess).ok(2000..END).with(|case| case.fault.evidence.hit_by.clear());
    assert_eq!(result(unread, [0, 1]), Untested);
    assert_eq!(result(Case::reading(DeadProcess).ok(2000..END), [1, 1]), Passed);
    assert_eq!(result(Case::reading(DeadProcess).error(2100).ok(2200..END), [0, 1]), Passed);
    let early = Case::reading(DeadHost)
        .ok(2000..END)
        .with(|case| case.fault.evidence.early_ends.extend([Cause::Removed.with("removed")]))
        .judge();
    assert_eq!(
        (early.result, early.failed_over, early.reasons),
        (Untested, false, vec!["the fault ended early: removed".into()])
    );
}
