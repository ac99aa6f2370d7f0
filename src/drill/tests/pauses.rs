//! Rounds in which drill itself is paused.

use super::case::Tcp::{Close, Connect, Reply, Request};
use super::case::{Case, END, PEER, assert_fails, assert_is, ms};
use crate::drill::evidence::{Assume, Observed};
use crate::drill::options::DrillKind::{DeadHost, DeadProcess, Forgotten, HungProcess, PowerCycle};
use crate::inject::Flow::Received;
use crate::record::RoundResult::{Failed, Passed, Untested};

/// A client that notices the fault and recovers at once.
fn good() -> Case {
    Case::reading(HungProcess).error(2500).ok(12_000..END)
}

#[track_caller]
fn assert_passes(case: Case) {
    let report = case.judge();
    assert!(report.result == Passed && !report.hung, "{report:#?}");
}

#[track_caller]
fn assert_undecided(case: Case) {
    let report = case.judge();
    assert_is(&report, Untested, "drill itself was paused");
    assert!(report.reasons.len() == 1 && !report.hung && !report.failed_over, "{report:#?}");
}

#[test]
fn an_operation_that_ends_in_a_pause_is_judged_by_both_ends_of_the_pause() {
    assert_passes(good().operation(3000, Some(3700)).pause(3500..8000));
    assert_undecided(good().operation(3000, Some(3700)).pause(3500..8001));
    assert_undecided(good().operation(3000, Some(9000)).pause(8000..10_000));
    assert_fails(&good().operation(3000, Some(9000)).pause(8001..10_000).judge(), "hung for 5.00 s");
}

#[test]
fn a_pause_can_delay_the_start_of_an_operation_but_does_not_excuse_its_middle() {
    assert_undecided(good().operation(3000, Some(8001)).pause(3100..5000));
    assert_fails(&good().operation(3000, Some(8001)).pause(4000..7000).judge(), "hung for 5.00 s");
}

#[test]
fn a_line_that_is_read_after_a_pause_is_judged_by_both_ends_of_the_pause() {
    let error_at = |at| Case::reading(DeadHost).error(at).ok(12_000..END);
    assert_passes(error_at(6000).pause(5000..7000));
    assert_undecided(error_at(6000).pause(5000..7001));
    assert_undecided(error_at(8000).pause(7000..9000));
    assert_undecided(error_at(9000).pause(6000..8000).pause(8110..10_000));
    assert_fails(&error_at(8000).pause(7001..9000).judge(), "first error after 5.00 s");
}

#[test]
fn an_earlier_pause_delays_only_a_client_whose_operations_drill_starts() {
    let error_at = |at| Case::reading(DeadHost).error(at).ok(12_000..END).pause(3000..5000);
    assert_fails(&error_at(7001).judge(), "first error after");
    assert_undecided(error_at(9000).operation(8000, Some(9000)));
    assert_fails(&error_at(9001).operation(8000, Some(9001)).judge(), "first error after");
}

#[test]
fn a_pause_does_not_hide_a_stuck_connection() {
    let stuck = |from, until| good().connection(&[(from, Request), (until, Close)]);
    assert_undecided(stuck(3500, 9000).pause(3000..5000));
    assert_undecided(stuck(3500, 9000).pause(8000..10_000));
    assert_undecided(stuck(3500, 9000).pause(3000..10_000));
    assert_fails(&stuck(3500, 9000).pause(5000..7000).judge(), "stayed stuck for 5.49 s");
    assert_passes(stuck(3500, 4000).pause(3000..8000));
    assert_undecided(stuck(3500, 4000).pause(3000..8001));
}

#[test]
fn a_close_in_a_pause_may_have_been_in_time() {
    let subscriber = || Case::reading(DeadHost).ok(12_000..END).connection(&[(1900, Reply), (6000, Close)]);
    assert_passes(subscriber().pause(5000..7000));
    assert_undecided(subscriber().pause(5000..7010));
}

#[test]
fn a_pause_neither_causes_nor_hides_the_silence_of_a_failover() {
    assert_passes(Case::reading(DeadHost).ok(2000..END).pause(4000..8000));
    assert_undecided(Case::reading(DeadHost).ok(2000..END).pause(4000..10_000));
    assert_undecided(Case::reading(DeadHost).ok(2000..4200).ok(10_000..END).pause(4000..6000));
}

#[test]
fn a_pause_in_the_commit_does_not_shorten_the_times() {
    let error_at = |at| {
        let mut case = Case::reading(DeadHost).error(at).ok(12_000..END).pause(2000..4000);
        case.fault.injected = ms(4000);
        case.fault.active = ms(4010);
        case
    };
    assert_passes(error_at(7000));
    assert_undecided(error_at(7001));
    // This connection may be older than the fault.
    let steps = [(4005, Connect), (4006, Reply), (4100, Request), (12_000, Reply)];
    assert_undecided(error_at(5000).connection(&steps));
    assert_fails(&error_at(9001).judge(), "first error after");
}

#[test]
fn a_fault_that_misses_its_run_because_of_a_pause_proves_nothing() {
    let run_until =
        |end| good().connection(&[(1200, Request), (end, Close)]).with(|case| case.fault.mid_run = Some(ms(1400)));
    assert_undecided(run_until(1600).pause(1500..1990));
    assert_passes(run_until(2500).pause(1500..1990));
}

#[test]
fn forgotten_is_not_skipped_if_a_pause_made_it_miss_its_run() {
    let missed = || {
        let mut case = Case::empty(Forgotten).ok(0..END).connection(&[(1200, Request), (1600, Close)]);
        case.fault.mid_run = Some(ms(1400));
        case.fault.evidence.packets = Some([0, 0].into());
        case
    };
    assert!(missed().has_found_no_connection());
    assert!(missed().pause(3000..4000).has_found_no_connection());
    assert!(!missed().pause(1500..1990).has_found_no_connection());
    assert_undecided(missed().pause(1500..1990));
}

#[test]
fn a_pool_that_expires_in_a_pause_has_tested_only_its_connect_timeout() {
    let service =
        |kind| Case::reading(kind).operation(1800, Some(1810)).error(4000).ok(12_000..END).with_loosest_limits();
    let closed_at = |kind, at| service(kind).connection(&[(1800, Request), (1810, Reply), (at, Close)]);
    for kind in [DeadHost, HungProcess, Forgotten, PowerCycle] {
        assert_passes(closed_at(kind, 3500));
        assert_undecided(closed_at(kind, 3500).pause(2100..3400));
        assert_undecided(closed_at(kind, 3000).pause(2100..3400));
        // These pauses are before the fault, and the second one also hides the last reply.
        assert_undecided(closed_at(kind, 1900).pause(1850..1980));
        assert_undecided(closed_at(kind, 2100).pause(1805..1980));
        assert_passes(closed_at(kind, 3500).pause(500..1000));
        assert_passes(closed_at(kind, 3500).pause(5000..6000));
    }
    assert_passes(closed_at(DeadProcess, 3500).pause(2100..3400));

    let used_under_fault = [(1810, Reply), (3450, Request), (4000, Close)];
    assert_passes(closed_at(DeadHost, 3500).connection(&used_under_fault).pause(2100..3400));
    let for_one_request = [(1790, Connect), (1800, Request), (1810, Reply), (1900, Close)];
    assert_passes(service(DeadHost).connection(&for_one_request).pause(1850..1980));
}

#[test]
fn only_a_whole_run_without_a_pause_shows_how_long_its_connection_lasts() {
    let paused = || Case::empty(DeadHost).operation(100, Some(900)).pause(500..700);
    assert!(!paused().trace().has_unpaused_operation());
    assert!(!paused().operation(1000, None).trace().has_unpaused_operation());
    // An abandoned run.
    assert!(!paused().operation(1000, Some(1000)).trace().has_unpaused_operation());
    assert!(paused().operation(1000, Some(1800)).trace().has_unpaused_operation());
}

#[test]
fn a_recovery_in_a_pause_is_judged_by_both_ends_of_the_pause() {
    let recovery_at = |at| Case::reading(DeadHost).error(3000).ok(at..END);
    assert_passes(recovery_at(16_000).pause(15_000..17_000));
    assert_undecided(recovery_at(16_000).pause(15_000..17_001));
    assert_undecided(recovery_at(18_000).pause(17_000..19_000));
    assert_fails(&recovery_at(18_000).pause(17_001..19_000).judge(), "recovered after 5.00 s");
    assert_fails(&recovery_at(17_001).pause(13_000..16_000).judge(), "recovered after 5.00 s");
    // This pause may have delayed the heal.
    assert_undecided(recovery_at(17_001).pause(12_100..12_500));
}

#[test]
fn a_pause_does_not_hide_that_traffic_resumed_late() {
    let logging = Case::reading(DeadHost).error(3000).lines(12_000..END).flow(Received, PEER, 17_200..END);
    assert_undecided(logging.pause(16_900..17_300));
}

#[test]
fn a_late_sample_of_traffic_from_before_the_last_error_is_not_a_recovery() {
    let degraded = || Case::reading(DeadHost).error(3000).ok(12_100..13_100).error(12_950).lines(13_100..END);
    assert_fails(&degraded().pause(12_960..13_400).judge(), "received no data");
    assert_passes(degraded().pause(12_960..13_400).flow(Received, PEER, 13_100..END));
}

#[test]
fn a_pause_does_not_count_towards_settling() {
    let lucky = Case::reading(DeadHost).error(3000).ok(END - 1200..END).with_loosest_limits();
    assert_is(&lucky.pause(END - 800..END - 400).judge(), Failed, "did not recover");
}

#[test]
fn a_late_heal_excuses_only_what_follows_the_planned_end() {
    let healed_at = |at| Case::reading(DeadHost).pause(11_500..at).healed(at);
    assert_fails(&healed_at(13_000).error(3000).ok(25_000..END).judge(), "recovered after");
    assert_undecided(healed_at(13_001).error(3000).ok(25_000..END));
    assert_passes(healed_at(14_000).error(3000).ok(14_500..END));
    assert_fails(&healed_at(14_000).ok(14_500..END).judge(), "neither");

    let rebooted = Case::reading(PowerCycle).pause(11_500..14_000).healed(14_000).with_loosest_limits();
    assert_fails(&rebooted.connection(&[(2100, Request)]).judge(), "did not recover");

    let exit_at = |at| {
        let mut case = healed_at(14_000).error(3000).ok(14_500..END);
        case.events.push((at, Observed::Exit("exited".into())));
        case
    };
    assert_undecided(exit_at(13_000));
    assert_fails(&exit_at(4000).judge(), "the client exited");
}

#[test]
fn the_fault_lasts_until_drill_has_seen_enough_of_it() {
    let noticed = || Case::reading(DeadHost).error(2500);
    assert!(noticed().pause(3000..7000).would_heal_at(12_000));
    assert!(!noticed().pause(3000..13_000).would_heal_at(17_004));
    assert!(noticed().pause(3000..13_000).would_heal_at(17_005));

    // Without the pause, the second operation would have begun in the first half of the fault.
    let hanging = || noticed().operation(2100, Some(2500)).pause(5000..9000).operation(9000, None);
    assert!(!hanging().would_heal_at(14_000));
    assert!(hanging().would_heal_at(14_001));
}

#[test]
fn a_pause_is_not_part_of_the_clients_pace() {
    let trace = Case::empty(DeadHost).lines(0..5000).pause(1000..3000).trace();
    assert_eq!(trace.longest_gap(ms(0), ms(5000), Assume::Best), ms(100));
}

#[test]
fn a_pause_that_decides_nothing_is_only_reported() {
    let report = good().pause(4000..6000).judge();
    assert_eq!((report.result, report.paused_ms), (Passed, 2000.0));
    assert_eq!(report.remarks(), ["drill itself was paused for 2.00 s, so the times are less exact"]);
}

#[test]
fn a_pause_right_after_the_injection_may_have_stopped_the_client_too() {
    let error_at = |at| Case::reading(DeadHost).error(at).ok(12_000..END).pause(2100..4100);
    assert_undecided(error_at(9000));
    assert_fails(&error_at(9001).judge(), "first error after");
}

#[test]
fn a_late_heal_does_not_hide_a_long_backoff() {
    let late_heal = || Case::reading(DeadHost).error(3000).pause(11_500..12_800).healed(12_800);
    assert_passes(late_heal().ok(16_900..END));
    assert_undecided(late_heal().ok(17_001..END));
    assert_undecided(late_heal().ok(12_800..END).operation(11_000, Some(17_500)));
}

#[test]
fn a_pause_in_the_injection_makes_the_heal_late() {
    let recovery_at = |at| {
        let mut case = Case::reading(DeadHost).error(5000).pause(2000..4000).healed(14_000).ok(at..END);
        case.fault.active = ms(4000);
        case.fault.planned_end = ms(14_000);
        case
    };
    assert_passes(recovery_at(17_000));
    assert_undecided(recovery_at(17_001));
    assert_undecided(recovery_at(25_000));
}
