//! The rounds of `--etcd`. The fault lasts from 2 s to 12 s, and every limit is 5 s.

use std::ops::Range;

use super::case::Tcp::{self, Close, Connect, Request};
use super::case::{Case, END, HTTP2_EVENT, OTHER, PEER, assert_fails, assert_hint, ms, steadily};
use crate::cluster::{Lease, Watches};
use crate::drill::etcd::{BeforeFailure, Census, Counts, FailedCheck, Observations, Plan, Recording};
use crate::drill::evidence::Observed;
use crate::drill::options::DrillKind;
use crate::inject::FaultEvidence;
use crate::inject::Flow::{Received, Sent};
use crate::record::MemberRoles;
use crate::record::RoundResult::{self, Failed, Passed, Skipped, Untested};
use crate::record::outcome::{CheckKind, Outcome};

const ANSWERED: Tcp = Tcp::Exchange(200, 1);

/// A service that works with the peer until the fault, and has not yet reacted to it.
pub(super) fn unaware(kind: &str) -> Case {
    let plan = Plan::all(false).into_iter().find(|plan| plan.name == kind).unwrap();
    let members = vec!["etcd1".to_owned()];
    let before = BeforeFailure {
        roles: MemberRoles { members: members.clone(), members_in_use: members, ..MemberRoles::default() },
        failing: [PEER.parse().unwrap()].into(),
        unused: [OTHER.parse().unwrap()].into(),
        ..BeforeFailure::default()
    };
    // Under `Slow`, the peer provides the successes.
    let mut case = Case::empty(if plan.effect().is_intermittent() { DrillKind::Slow } else { DrillKind::DeadHost });
    case.limits.gap = Some(ms(5000));
    case.etcd = Some(Box::new(Recording {
        demand: plan.demand,
        effect: plan.effect(),
        complication: plan.complication(),
        grace: None,
        limits: case.limits,
        pace: case.pace(),
        before,
        fault: case.fault.clone(),
        confirmed: Ok(ms(2010)),
        seen: Observations::default(),
    }));
    case.ok(0..2000)
}

/// The same service has tried the peer under the fault.
pub(super) fn service(kind: &str) -> Case {
    unaware(kind).flow(Sent, PEER, 2100..2101)
}

pub(super) fn with(case: Case, change: impl FnOnce(&mut Recording)) -> Case {
    case.with(|case| change(case.etcd.as_mut().unwrap()))
}

fn failed_check(etcd: &mut Recording) {
    etcd.seen.failed_check = Some(FailedCheck { check: CheckKind::Always, at: ms(4000), message: "exit 1".into() });
}

fn lost_watch(etcd: &mut Recording) {
    etcd.before.is_shared = true;
    etcd.before.roles.watched_members = vec!["etcd1".into()];
}

/// One census per second. `watches` gives those of the victim and of the other member at each time.
pub(super) fn with_watches(case: Case, watches: impl Fn(u64) -> [u64; 2]) -> Case {
    with(case, |etcd| {
        for at in (500..END).step_by(1000) {
            let counts = watches(at).map(|open| Some(Watches { open, ..Watches::default() }));
            let watches = ["etcd1".to_owned(), "etcd2".to_owned()].into_iter().zip(counts).collect();
            etcd.seen.censuses.push((ms(at), Census { watches, leases: None }));
        }
        etcd.before.counts = Counts::lowest(&etcd.seen.censuses[..2]).unwrap();
        etcd.before.has_watch_on_victim = watches(0)[0] > 0;
    })
}

/// A key whose lease is renewed all the time, except while it is `neglected`.
pub(super) fn with_lease(case: Case, ttl: u64, neglected: Range<u64>) -> Case {
    with(case, |etcd| {
        for at in (500..END).step_by(1000) {
            let age = if neglected.contains(&at) { at - neglected.start } else { 0 };
            let lease = (age < ttl).then_some(Lease { keys: 1, ttl: ms(ttl), age: ms(age) });
            etcd.seen.censuses.push((ms(at), Census { leases: Some(Vec::from_iter(lease)), ..Census::default() }));
        }
        etcd.before.counts.keys = Some(1);
    })
}

fn with_events(case: Case) -> Case {
    case.connection_to(OTHER, &[(3000, Connect), (3100, HTTP2_EVENT), (3500, HTTP2_EVENT), (4000, HTTP2_EVENT)])
}

fn with_unknown_server(mut case: Case) -> Case {
    let etcd = case.etcd.take();
    case.flow(Received, "10.0.0.8:7000", 3000..3001).with(|case| case.etcd = etcd)
}

fn is_harmless_miss(case: Case) -> bool {
    case.judge().etcd.unwrap().outcome == Outcome::NotAffected { has_worked: true }
}

fn exit(case: &mut Case) {
    case.events.push((8000, Observed::Exit("exited with code 1".into())));
}

#[track_caller]
pub(super) fn check(rows: Vec<(&str, Case, RoundResult, &str)>) {
    for (name, case, result, summary) in rows {
        let report = case.judge();
        let said = &report.etcd.as_ref().unwrap().summary;
        assert!(report.result == result && said.contains(summary), "{name}: {report:#?}");
        assert_eq!(report.reasons.is_empty(), matches!(result, Passed | Skipped), "{name}: {report:#?}");
    }
}

#[test]
fn a_service_must_work_again_while_its_member_is_down() {
    for kind in ["dead-process", "hung-process", "dead-host", "no-quorum", "election"] {
        let healed = |case: Case| case.ok(12_100..END);
        let trying = || service(kind).flow(Sent, PEER, 2100..12_000);
        let one_waits = || trying().ok(2100..END).operation(2100, Some(6600));
        let stuck_watch = steadily(HTTP2_EVENT);
        check(vec![
            ("fails over", service(kind).error(2500).ok(3000..END), Passed, "failover after 1.0 s"),
            ("one late wait", trying().ok(2100..4000).ok(8500..END), Passed, "longest gap 4."),
            ("keeps waiting", trying().ok(6500..7000).ok(11_500..END), Failed, "long waits kept returning"),
            ("short waits", trying().ok_every(3500, 5500..END), Passed, "longest gap 3."),
            ("slows down", service(kind).ok_every(4500, 6500..END), Passed, "failover after 4.5 s"),
            ("some requests wait", one_waits().operation(7000, Some(11_500)), Failed, "long waits kept returning"),
            ("requests wait together", one_waits().operation(3000, Some(7500)), Passed, ""),
            ("slow at the end", healed(trying().ok(2100..9000)), Passed, "longest gap 3."),
            ("a pause is not deducted", service(kind).pause(2200..3200).ok(4000..END), Passed, "failover after 2.0 s"),
            ("pinned", healed(trying().errors(2500..12_000)), Failed, "stayed on etcd1"),
            ("hangs", healed(service(kind)), Failed, "stopped using etcd"),
            ("too slow", service(kind).ok(7500..END), Failed, "failover only after 5.5 s"),
            ("every third", service(kind).errors(2550..12_000).ok(2100..END), Failed, "errors kept returning"),
            ("stale at first", service(kind).lines(2000..6000).errors(6000..9000).ok(9000..END), Failed, "after 7.0 s"),
            ("stuck watch", service(kind).ok(2000..END).connection(&stuck_watch), Failed, " on etcd1"),
            ("exits", service(kind).ok(2000..END).with(exit), Failed, "exited"),
            ("check", with(service(kind).ok(2000..END), failed_check), Failed, "--always failed"),
            ("a gap at the heal", service(kind).ok(2100..10_000).ok(16_000..END), Failed, "did not"),
            ("errors after the heal", service(kind).ok(2100..12_000).errors(12_100..END), Failed, "did not"),
        ]);
    }
}

#[test]
fn successes_without_evidence_are_untested() {
    let working = |kind| service(kind).ok(2000..END);
    let no_hits = |case: &mut Case| case.fault.evidence = FaultEvidence::default();
    let cached = || service("dead-host").lines(2000..12_000).ok(12_000..END);
    check(vec![
        ("cache", cached(), Untested, "only from its cache"),
        ("one reply, then the cache", cached().flow(Received, OTHER, 2500..2501), Untested, "only from its cache"),
        ("allowed cache", cached().with(|case| case.limits.allows_offline = true), Passed, ""),
        ("isolated member", service("no-quorum").lines(2000..END).flow(Received, PEER, 2000..END), Untested, "cache"),
        ("no hits", working("dead-host").with(no_hits), Untested, "did not affect"),
        ("never tried the member", unaware("dead-host").ok(2000..END), Untested, "did not affect"),
        ("not connected", unaware("no-quorum").ok(2000..END), Untested, "did not affect"),
        (
            "connected",
            with_events(unaware("no-quorum").ok(2000..END).connection(&steadily(ANSWERED))),
            Passed,
            "failover",
        ),
        ("on a follower", unaware("election").ok(2000..END).with(no_hits), Passed, ""),
        ("unconfirmed", with(working("election"), |etcd| etcd.confirmed = Err("x".into())), Untested, "not confirmed"),
        ("lost watch", with(working("dead-process"), lost_watch), Untested, "did not resume"),
        (
            "no check",
            with(working("dead-host"), |etcd| etcd.seen.awaited_check = Some(CheckKind::Always)),
            Untested,
            "did not run",
        ),
        ("bypass", with_unknown_server(working("all-silent")), Untested, "unknown address"),
    ]);
    assert_hint(&cached().judge(), "writes a key");
}

#[test]
fn if_requests_need_no_etcd_the_services_own_traffic_must_move() {
    let renewing = |kind| {
        let cached = service(kind).lines(2000..END);
        (3000..END).step_by(2000).fold(cached, |case, at| case.flow(Received, OTHER, at..at + 1))
    };
    let used_anyway = |etcd: &mut Recording| etcd.before.unused = ["10.0.0.3:7000".parse().unwrap()].into();
    let closed = [steadily(ANSWERED), vec![(2100, Close)]].concat();
    let busy_watch = service("dead-host").error(2500).ok(3000..END).connection(&steadily(Tcp::Exchange(200, 2)));
    let quiet_watch = || renewing("no-quorum").connection(&steadily(ANSWERED));
    check(vec![
        ("moves to a new member", renewing("dead-host"), Passed, "failover"),
        ("has a lease elsewhere", with(renewing("dead-process"), used_anyway), Untested, "only from its cache"),
        ("leaves a quiet watch behind", quiet_watch(), Untested, "only from its cache"),
        ("a helper has the traffic", service("dead-process").ok(2000..END).connection(&closed), Untested, "its cache"),
        (
            "a frozen watch beside requests",
            with(busy_watch, |etcd| etcd.before.is_shared = true),
            Untested,
            "did not resume",
        ),
        (
            "its quiet watch has moved",
            with_watches(quiet_watch().connection_to(OTHER, &[(3000, ANSWERED)]), |at| [1, (at > 3000).into()]),
            Passed,
            "failover",
        ),
        ("its watch has moved", with_events(quiet_watch()), Passed, "failover"),
    ]);
}

#[test]
fn a_server_at_an_unknown_address_leaves_any_round_untested_unless_it_is_excepted() {
    let mut round = service("no-quorum").error(2500).ok(3000..END).recording_at(END);
    let server = "10.9.9.9:7000".parse().unwrap();
    round.seen.sockets.other_servers.insert(server, ms(1500));
    assert_eq!(round.judge().etcd.unwrap().outcome, Outcome::UnknownAddress(server));
    round.before.excepted.insert(server);
    assert_eq!(round.judge().result, Passed);
}

#[test]
fn another_clients_new_watch_does_not_stand_in_for_that_of_the_service() {
    let beside_one = |kind, elsewhere: fn(u64) -> u64| {
        with(with_watches(service(kind).error(2500).ok(3000..END), |at| [2, elsewhere(at)]), |etcd| {
            etcd.before.is_shared = true;
            etcd.before.foreign_watches = 1;
            etcd.before.counts.watches = 1;
        })
    };
    check(vec![
        ("one of two moves", beside_one("no-quorum", |at| (at > 3000).into()), Untested, "did not resume"),
        ("both move", beside_one("no-quorum", |at| 2 * u64::from(at > 3000)), Passed, "failover"),
        ("only the service is cut off", beside_one("dead-host", |at| (at > 3000).into()), Passed, "failover"),
        ("a gap before the fault", beside_one("dead-host", |at| (at != 1500).into()), Untested, "did not resume"),
        ("a brief overlap", beside_one("dead-host", |at| 1 + u64::from(at == 4500)), Untested, "did not resume"),
    ]);
}

#[test]
fn on_a_shared_cluster_a_quiet_watch_must_be_opened_again_unless_it_can_continue() {
    let quiet = |case: Case| {
        with(with_watches(case, |_| [1, 1]), |etcd| {
            etcd.before.is_shared = true;
            etcd.before.counts.watches = 1;
        })
    };
    let recovered = |kind| service(kind).errors(2100..12_000).ok(12_100..END);
    check(vec![
        ("only requests move", quiet(service("no-quorum").error(2500).ok(3000..END)), Untested, "did not resume"),
        ("closed", quiet(service("dead-process").ok(2000..END)), Untested, "did not resume"),
        ("sends nothing", quiet(unaware("dead-host").ok(2000..END)), Untested, "did not resume"),
        ("another client's", with_events(quiet(service("dead-host").ok(2000..END))), Passed, "failover"),
        ("closed by an outage", quiet(recovered("all-refused")), Untested, "did not resume"),
        ("outlasts an outage", quiet(recovered("all-silent").connection(&steadily(ANSWERED))), Passed, "recovered"),
    ]);
    assert!(!is_harmless_miss(quiet(unaware("dead-host").ok(2000..END))));
}

#[test]
fn every_watch_and_every_key_with_a_lease_must_return() {
    let moved = || service("dead-host").ok(3000..END);
    let recovered = || service("all-silent").errors(2100..12_000).ok(12_100..END);
    let change = |case, time, later| with_watches(case, |at| if at < time { [3, 0] } else { later });
    let offline = |case: Case| case.with(|case| case.limits.allows_offline = true);
    let unanswered = |etcd: &mut Recording| {
        for (_, census) in &mut etcd.seen.censuses[2..] {
            census.watches.clear();
        }
    };
    check(vec![
        ("all move", change(moved(), 6000, [0, 3]), Passed, "failover"),
        ("all move late", change(moved(), 9000, [0, 3]), Untested, "3 of 3 watches missing"),
        ("one ends", change(moved(), 3000, [0, 2]), Untested, "1 of 3 watches missing"),
        ("one stays on the victim", change(moved(), 3000, [1, 2]), Untested, "1 of 3 watches missing"),
        ("one ends in an outage", change(recovered(), 3000, [2, 0]), Untested, "1 of 3 watches missing"),
        ("all end after it", change(recovered(), 14_000, [0, 0]), Untested, "3 of 3 watches missing"),
        ("no answers", with(change(moved(), 3000, [0, 3]), unanswered), Untested, "watches missing"),
        ("allowed", offline(change(moved(), 3000, [0, 2])), Passed, "failover"),
        ("registers again", with_lease(recovered(), 4000, 2000..20_000), Passed, "recovered"),
        ("registers late", with_lease(recovered(), 4000, 2000..23_000), Untested, "1 of 1 keys"),
        ("never registers again", with_lease(moved(), 4000, 2000..END), Untested, "1 of 1 keys"),
        ("allowed too", offline(with_lease(moved(), 4000, 2000..END)), Passed, "failover"),
    ]);
}

#[test]
fn the_threshold_of_a_long_wait_grows_with_the_limit() {
    for (limit, wait, code) in
        [(15_000, 3900, "ok"), (15_000, 4100, "long-waits"), (24_000, 5900, "ok"), (24_000, 6100, "long-waits")]
    {
        let mut case =
            service("hung-process").healed(35_000).flow(Sent, PEER, 2100..35_000).flow(Received, OTHER, 2100..END);
        case.limits.gap = Some(ms(limit));
        assert_eq!(case.ok_every(wait, 2100..END).judge().etcd.unwrap().outcome.code(), code, "{limit} {wait}");
    }
}

#[test]
fn slow_requests_in_the_warm_up_excuse_long_waits_only_if_they_are_usual() {
    for (ends, code) in [([150, 150, 1900], "long-waits"), ([150, 1900, 1900], "ok")] {
        let mut case = service("hung-process").flow(Sent, PEER, 2100..12_000).ok(2100..END);
        case.fault.working_since = ms(50);
        for end in ends {
            case = case.operation(100, Some(end));
        }
        let report = case.operation(2100, Some(6600)).operation(7000, Some(11_500)).judge();
        assert_eq!(report.etcd.unwrap().outcome.code(), code, "{ends:?}");
    }
}

#[test]
fn a_new_connection_is_stuck_only_with_a_request_and_after_the_time_that_grpc_takes() {
    for (bytes, closed, code) in [(100, END, "stuck"), (100, 24_000, "ok"), (33, END, "ok")] {
        let steps = [vec![(3900, Connect)], vec![(4000, Request); bytes], vec![(closed, Close)]].concat();
        let case = service("hung-process").healed(30_000).ok(3000..END).flow(Received, OTHER, 3000..END);
        assert_eq!(case.connection(&steps).judge().etcd.unwrap().outcome.code(), code, "{bytes} {closed}");
    }
}

#[test]
fn a_cancelled_stream_is_not_stuck_on_a_member_that_still_answers() {
    let cancelled = |kind, step| {
        let steps = [steadily(step), vec![(3000, Request)]].concat();
        service(kind).ok(3500..END).connection(&steps)
    };
    let slow_lease = service("no-quorum").ok(3500..END).connection(&[(100, HTTP2_EVENT), (1900, HTTP2_EVENT)]);
    let slow_lease = slow_lease.with(|case| case.fault.working_since = ms(50));
    check(vec![
        ("lease", cancelled("no-quorum", ANSWERED), Passed, "failover"),
        ("slow lease that looks like a stream", slow_lease, Passed, "failover"),
        ("lease in a flap", cancelled("flap-host", ANSWERED), Passed, ""),
        ("moved watch", with_events(cancelled("no-quorum", HTTP2_EVENT)), Passed, "failover"),
        ("lost watch", cancelled("no-quorum", HTTP2_EVENT), Failed, "stayed on"),
        ("hung member", cancelled("hung-process", ANSWERED), Failed, "stuck"),
    ]);
}

#[test]
fn only_a_turn_in_which_the_service_worked_can_be_skipped() {
    assert!(is_harmless_miss(unaware("no-quorum").ok(2000..END)));
    assert!(!is_harmless_miss(unaware("no-quorum").errors(3000..END)));
}

#[test]
fn errors_that_return_after_the_heal_need_a_longer_recovery() {
    let recovering = || service("all-refused").errors(2100..12_000).ok(12_100..END);
    assert!(!recovering().recording_at(13_500).is_undecided());
    assert!(recovering().error(12_550).recording_at(14_500).is_undecided());
    assert!(!recovering().error(12_550).recording_at(18_000).is_undecided());
    assert!(
        service("all-refused")
            .ok_every(600, 12_100..END)
            .with(|case| case.period = 600)
            .recording_at(13_500)
            .is_undecided()
    );
}

#[test]
fn a_flap_allows_errors_but_no_long_gap() {
    check(vec![
        ("pinned", service("flap-host").errors(2500..12_000).ok(4000..7000).ok(9000..END), Passed, "longest gap"),
        ("rolling", service("rolling-restart").error(2500).ok(4000..7000).ok(9000..END), Passed, "longest gap"),
        ("slow in a rolling restart", service("rolling-restart").ok(8000..END), Failed, ""),
        ("slow", service("flap-host").ok(8000..END), Failed, ""),
        ("cache", service("flap-host").lines(2000..12_000).ok(12_000..END), Untested, "only from its cache"),
    ]);
}

#[test]
fn without_any_member_a_service_must_only_stay_up_and_recover() {
    for kind in ["all-refused", "all-silent", "all-restart", "majority-down", "long-outage", "restore"] {
        let waiting = [steadily(ANSWERED), vec![(2100, Request), (12_100, Close)]].concat();
        check(vec![
            ("errors", service(kind).errors(2100..12_000).ok(13_000..END), Passed, "recovered after 1.0 s"),
            ("waits", service(kind).connection(&waiting).operation(2100, Some(12_100)).ok(12_100..END), Passed, ""),
            ("cache", service(kind).lines(2000..12_000).ok(12_000..END), Passed, "recovered"),
            ("slows down", service(kind).ok_every(4500, 13_000..END), Passed, "recovered after 1.0 s"),
            ("hangs later", service(kind).ok(12_100..15_000), Failed, "did not recover"),
            ("gives up", service(kind).ok(12_100..12_500).error(12_550).lines(12_600..END), Failed, "did not recover"),
            ("never reconnects", service(kind).lines(2000..END), Failed, "did not recover"),
            ("late", service(kind).errors(2100..18_000).ok(18_000..END), Failed, "did not recover"),
            ("one request hangs", service(kind).operation(11_000, None).ok(12_100..END), Failed, "did not recover"),
            ("exits", service(kind).ok(12_100..END).with(exit), Failed, "exited"),
        ]);
    }
}

#[test]
fn a_failed_round_names_the_stuck_connection_and_the_cure() {
    let frozen = |kind, steps: &[_]| {
        service(kind).connection(&[&steadily(ANSWERED), steps].concat()).recording_at(12_001).judge()
    };
    let report = frozen("dead-host", &[]);
    assert!(report.reasons[1].contains("10.0.0.9:1 -> 10.0.0.1:7000 of app"), "{report:#?}");
    assert_hint(&report, "deadline");
    assert_eq!(report.etcd.unwrap().each_second, ".|xxxxxxxxxx|");
    for hint in ["sends keepalives", "above 5s", "etcd-clients.md"] {
        assert_hint(&frozen("dead-host", &[(6000, Tcp::Write); 17]), hint);
    }
    assert_hint(&frozen("no-quorum", &[]), "Grpc-Metadata-Hasleader");
    assert_hint(&frozen("no-quorum", &[(3000, Close)]), "deadlock");
    assert_hint(&service("dead-process").flow(Sent, PEER, 2100..12_000).ok(12_100..END).judge(), "all members");
}

#[test]
fn a_failure_lasts_for_its_time_and_until_all_that_waited_then_is_decided() {
    let moved = || service("dead-host").ok(3000..END).flow(Received, OTHER, 3000..END);
    let hangs_late = || service("dead-host").ok(3000..11_000);
    let awaited = |etcd: &mut Recording| etcd.seen.awaited_check = Some(CheckKind::WhenAlone);
    // Each row has a time at which the failure must go on, and one at which it may end.
    let rows: &[(&str, &dyn Fn() -> Case, u64, u64)] = &[
        ("has moved", &moved, 11_900, 12_200),
        ("has failed", &|| service("dead-host"), 11_900, 12_000),
        ("failed check", &|| with(service("all-refused"), failed_check), 11_900, 12_000),
        ("no member", &|| service("all-silent"), 11_900, 12_000),
        ("a gap", &hangs_late, 15_800, 16_000),
        ("only its cache", &|| hangs_late().lines(11_000..END), 16_000, 16_300),
        ("a request", &|| moved().operation(11_000, None), 15_900, 16_100),
        ("a connect", &|| moved().connection(&[(10_000, Connect)]), 40_900, 41_100),
        ("a watch", &|| with_watches(moved(), |at| [0, (at < 11_000).into()]), 16_600, 17_600),
        ("a lease that outlasts --down", &|| with_lease(moved(), 14_000, 2000..END), 35_600, 36_600),
        ("errors may return", &|| moved().error(2200).error(6900), 16_200, 16_400),
        ("awaited check", &|| with(service("all-refused"), awaited), 31_900, 32_000),
    ];
    for (name, case, too_soon, in_time) in rows {
        assert!(case().healed(END).recording_at(*too_soon).is_undecided(), "{name}");
        assert!(!case().healed(END).recording_at(*in_time).is_undecided(), "{name}");
    }
}

#[test]
fn an_overloaded_round_ends_untested_once_its_pauses_exceed_the_timeout() {
    let paused = |until| service("dead-host").ok(3000..END).pause(12_200..until).recording_at(until);
    assert!(paused(32_000).is_undecided());
    assert!(!paused(33_000).is_undecided());
    assert_eq!(paused(33_000).judge().etcd.unwrap().outcome.code(), "paused");
}

#[test]
fn strict_fails_errors_that_keep_returning_and_demands_no_failover() {
    let strict = || Case::requesting(DrillKind::DeadHost).with(|case| case.limits.is_strict = true);
    let report = strict().errors(2550..12_000).ok(2100..END).judge();
    assert_fails(&report, "errors kept returning");
    assert_hint(&report, "keeps sending some requests");

    assert_eq!(strict().errors(2550..12_000).ok(12_100..END).judge().result, Passed);
    assert_eq!(strict().lines(2000..5000).errors(5000..12_000).ok(12_100..END).judge().result, Passed);
}
