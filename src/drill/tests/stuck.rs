//! `--stuck-within`, and what the report says about a stuck connection.

use super::case::Tcp::{Close, Connect, Keepalive, Reply, Request};
use super::case::{Case, END, Tcp, assert_fails, assert_hint, assert_is, ms};
use crate::drill::options::DrillKind::{self, DeadHost, Forgotten, HungProcess};
use crate::record::RoundResult::{Failed, Passed, Untested};

/// A client with timeouts, whose monitor connection waits from the start of the fault.
fn with_monitor(kind: DrillKind, steps: &[(u64, Tcp)]) -> Case {
    let resumed = if kind.is_healed() { 12_100 } else { 3100 };
    let monitor = [&[(100, Request), (110, Reply), (2100, Request)], steps].concat();
    Case::requesting(kind).errors(3000..resumed).ok(resumed..END).connection(&monitor)
}

fn within(limit: u64) -> impl FnOnce(&mut Case) {
    move |case| case.limits.stuck = Some(ms(limit))
}

#[test]
fn a_monitor_that_waits_longer_passes_only_with_its_own_limit() {
    for kind in [HungProcess, DeadHost, Forgotten] {
        let monitor = || with_monitor(kind, &[(10_000, Close)]);
        let report = monitor().judge();
        assert_eq!(report.result, Failed);
        assert_hint(&report, "--stuck-within");

        assert_hint(&monitor().connection(&[(4000, Connect), (11_000, Close)]).judge(), "--stuck-within");

        let report = monitor().with(within(9000)).judge();
        assert_eq!((report.result, report.hung, report.stuck.len()), (Passed, false, 0), "{report:#?}");
        assert_fails(
            &monitor().with(within(7000)).judge(),
            "stayed stuck for 7.89 s with no timer (--stuck-within 7s)",
        );
    }
}

#[test]
fn the_limit_applies_alone_and_can_be_stricter() {
    let monitor = || with_monitor(DeadHost, &[(5000, Close)]).with(within(2000));
    assert_fails(&monitor().judge(), "--stuck-within 2s");
    assert_fails(&monitor().with_loosest_limits().judge(), "--stuck-within 2s");
}

#[test]
fn the_limit_does_not_excuse_an_operation_or_a_late_error() {
    let monitor = || with_monitor(DeadHost, &[(10_000, Close)]).with(within(9000));
    assert_fails(&monitor().operation(2100, Some(10_000)).judge(), "an operation hung for 7.90 s (--notice-within 5s)");
    let late = Case::requesting(DeadHost).errors(8000..12_000).ok(12_100..END).with(within(9000));
    assert_fails(&late.judge(), "first error after 6.00 s");
}

#[test]
fn a_limit_beyond_the_fault_extends_it() {
    let monitor = |steps| with_monitor(HungProcess, steps).with(within(15_000));
    assert!(!monitor(&[]).would_heal_at(17_100));
    assert!(monitor(&[]).would_heal_at(17_110));
    assert!(monitor(&[(14_000, Close)]).would_heal_at(14_000));
    assert_fails(&with_monitor(Forgotten, &[]).with(within(30_000)).judge(), "--stuck-within 30s");
}

#[test]
fn a_pause_does_not_hide_a_connection_beyond_the_limit() {
    let paused = with_monitor(DeadHost, &[(2500, Close)]).with_loosest_limits().with(within(2000)).pause(4000..7000);
    assert_is(&paused.judge(), Untested, "paused");
}

#[test]
fn the_report_has_the_timer_from_the_end_of_the_stall() {
    let report = with_monitor(HungProcess, &[(2200, Keepalive(7_032_000)), (12_100, Keepalive(20_000))]).judge();
    assert_fails(&report, "with keepalive in 117 min");
    assert_eq!((report.stuck[0].timer, report.stuck[0].timer_ms), (Some("keepalive"), Some(7_020_000.0)));
}
