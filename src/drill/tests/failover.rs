//! Whether the client moves to another server, and `--max-gap`.

use super::case::Tcp::{Reply, Request};
use super::case::{Case, END, OTHER, PEER, assert_fails, assert_hint, assert_is, ms};
use crate::drill::options::DrillKind::{self, DeadHost, DeadProcess, Forgotten, HungProcess, PowerCycle};
use crate::inject::Flow::{Received, Sent};
use crate::record::RoundResult::{Failed, Passed, Untested};

fn limited(kind: DrillKind) -> Case {
    Case::requesting(kind).with(|case| case.limits.gap = Some(ms(3000)))
}

#[test]
fn a_pinned_client_is_down_throughout_and_fails_only_with_a_gap_limit() {
    for kind in [DeadProcess, HungProcess, DeadHost, PowerCycle] {
        let pinned = || limited(kind).errors(3000..12_000).ok(12_100..END);
        let report = pinned().judge();
        assert_fails(&report, "was down throughout the fault (--max-gap 3s)");
        assert_hint(&report, "tried no other server");

        let report = pinned().with(|case| case.limits.gap = None).judge();
        assert_eq!((report.result, report.down_throughout, report.moved_to), (Passed, true, None));
    }
}

#[test]
fn successes_in_flight_do_not_make_a_pinned_client_meet_the_longest_limit() {
    let pinned = Case::requesting(DeadHost).ok(2020..2200).errors(3000..12_000).ok(12_001..END);
    assert_fails(&pinned.with(|case| case.limits.gap = Some(ms(10_000))).judge(), "down throughout");
}

#[test]
fn a_client_that_moves_after_an_error_passes_and_its_new_server_is_named() {
    let report = limited(DeadHost).error(3000).ok(3100..END).judge();
    assert_eq!((report.result, report.down_throughout, report.moved_to), (Passed, false, OTHER.parse().ok()));
    assert!(!report.failed_over);

    let report = limited(Forgotten).error(3000).ok(3100..END).judge();
    assert_eq!((report.result, report.moved_to), (Passed, None));
}

#[test]
fn a_client_that_keeps_returning_to_the_dead_peer_has_not_moved() {
    let losing = || limited(DeadHost).errors(2550..12_000).ok(3100..END);
    let report = losing().judge();
    assert_fails(&report, "errors kept returning between the successes (--max-gap 3s)");
    assert_hint(&report, "keeps sending some requests");

    let report = losing().with(|case| case.limits.gap = None).judge();
    assert_eq!((report.result, report.partly_down, report.moved_to), (Passed, true, None));
    assert!(report.remarks()[0].contains("errors continued"), "{report:#?}");

    let at_random = limited(DeadHost).error(3050).error(4050).error(7050).error(9050).ok(3100..END).judge();
    assert_eq!((at_random.result, at_random.partly_down, at_random.moved_to), (Failed, true, None));

    assert_eq!(limited(DeadHost).errors(2550..8000).ok(3100..END).judge().result, Passed);
    assert!(!limited(DeadHost).errors(2550..8000).ok(3100..END).judge().partly_down);
    assert!(!limited(DeadHost).ok(2020..2200).errors(3000..12_000).ok(12_100..END).judge().partly_down);
}

#[test]
fn every_gap_of_the_round_counts() {
    let slow_to_move = limited(DeadHost).errors(3000..6000).flow(Sent, OTHER, 6000..6001).ok(6000..END).judge();
    assert_fails(&slow_to_move, "had no success for 4.10 s");
    assert_hint(&slow_to_move, "slow to work without the peer");
    assert_fails(&limited(DeadHost).ok(2000..5000).errors(5000..9000).ok(9000..END).judge(), "no success for 4.10 s");
    assert_fails(&limited(DeadHost).ok(2000..12_000).ok(16_000..END).judge(), "no success for 4.10 s");
    assert_fails(&limited(Forgotten).error(3000).ok(6000..END).judge(), "no success for 4.10 s");
}

#[test]
fn successes_without_data_do_not_close_a_gap() {
    let logging = || limited(DeadHost).error(2500).lines(2600..12_000).ok(12_000..END);
    assert_is(&logging().judge(), Untested, "--allow-offline");
    assert_is(&logging().flow(Received, OTHER, 8000..12_000).judge(), Untested, "--allow-offline");
    assert_is(&logging().flow(Received, OTHER, 2600..6000).judge(), Untested, "--allow-offline");
    assert_eq!(logging().flow(Received, OTHER, 4000..12_000).judge().result, Passed);
    assert_eq!(logging().with(|case| case.limits.allows_offline = true).judge().result, Passed);

    let with_metrics = || logging().flow(Received, "10.0.0.2:9090", 0..END);
    assert_is(&with_metrics().judge(), Untested, "--allow-offline");
    assert_eq!(with_metrics().with(|case| case.limits.gap = None).judge().moved_to, None);
    // A service answers each request, here from its database instead of its cache.
    assert_eq!(with_metrics().operation(1000, Some(1010)).judge().result, Passed);
}

#[test]
fn the_heal_waits_for_a_gap_that_it_would_cut_short() {
    let stops_at = |at| limited(DeadHost).ok(2000..at);
    assert!(stops_at(END).would_heal_at(12_000));
    assert!(!stops_at(10_100).would_heal_at(12_000));
    assert!(!stops_at(10_100).would_heal_at(13_000));
    assert!(stops_at(10_100).would_heal_at(13_001));
    assert!(stops_at(10_100).ok(12_500..12_501).would_heal_at(12_600));
}

#[test]
fn the_heal_waits_to_see_whether_the_errors_have_stopped() {
    let two_errors = || limited(DeadHost).error(3050).error(8050).ok(2100..END);
    assert!(!two_errors().would_heal_at(18_000));
    assert!(two_errors().would_heal_at(18_050));
    assert!(two_errors().error(13_050).would_heal_at(13_060));
    assert!(two_errors().with(|case| case.limits.gap = None).would_heal_at(12_000));
}

#[test]
fn a_pause_neither_causes_nor_hides_a_gap() {
    assert_eq!(limited(DeadHost).ok(2000..END).pause(4000..6000).judge().result, Passed);
    assert_is(&limited(DeadHost).ok(2000..END).pause(4000..8000).judge(), Untested, "paused");
}

#[test]
fn a_client_of_another_member_is_untested_although_the_election_disturbs_it() {
    let of = |server| {
        let working = Case::empty(DeadProcess).lines(0..2000).flow(Received, server, 0..2000);
        working.error(3000).lines(4000..END).flow(Received, server, 4000..END)
    };
    let report = of(OTHER).judge();
    assert_is(&report, Untested, "did not use the peer before the fault, but 10.0.0.2:7000");
    assert_eq!(report.errors, 1);
    assert_is(&of(OTHER).operation(2100, Some(8000)).judge(), Untested, "did not use the peer");
    // It has an idle connection to every member, and reconnects in the background.
    assert_is(&of(OTHER).flow(Sent, PEER, 0..1).flow(Sent, PEER, 2100..END).judge(), Untested, "did not use");
    assert_eq!(of(OTHER).connection(&[(100, Reply), (2100, Request)]).judge().result, Failed);
    let unaffected = of(OTHER).with(|case| case.fault.evidence.hit_by.clear()).judge();
    assert_is(&unaffected, Untested, "contacted 10.0.0.2:7000");
    assert_hint(&unaffected, "use the peer first");
    // This may be a proxy in front of the peer.
    assert_eq!(of("10.0.0.2:6432").judge().result, Passed);
}

#[test]
fn a_process_that_has_left_the_scope_leaves_the_round_untested() {
    let escaped = limited(DeadHost).ok(2000..END).with(|case| case.outside_scope = Some("app (pid 7)".into())).judge();
    assert_is(&escaped, Untested, "app (pid 7) left the client's cgroup");
    assert_hint(&escaped, "without --jobs");
}
