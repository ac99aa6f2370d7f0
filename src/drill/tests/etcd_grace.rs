//! The rounds of `--etcd` that start the service or change etcd's history. The times are those of `etcd.rs`.

use std::ops::Range;

use super::case::{Case, END, PEER, assert_hint, ms};
use super::etcd::{check, service, unaware, with, with_lease, with_watches};
use crate::cluster::Watches;
use crate::drill::etcd::{Changes, Grace};
use crate::drill::evidence::Observed;
use crate::inject::Flow::Received;
use crate::record::RoundResult::{Failed, Passed, Skipped, Untested};

type MakeCase<'a> = &'a dyn Fn() -> Case;

/// The grace period adds 3 s to the limit of 5 s.
fn with_grace(kind: &str, from: u64, until: Option<u64>) -> Case {
    let grace = Grace { from: ms(from), until: until.map(ms), revoked_ttl: ms(3000), ..Grace::default() };
    let case = with(service(kind), |etcd| etcd.begin_grace(grace));
    case.with(|case| case.limits = case.etcd.as_ref().unwrap().limits)
}

fn exits(case: Case, at: u64) -> Case {
    case.with(|case| case.events.push((at, Observed::Exit("exited with code 1".into()))))
}

#[test]
fn a_start_has_its_usual_time_plus_the_limit_and_may_exit_until_it_works() {
    let member_down = || with_grace("start-member-down", 2000, Some(11_000));
    let alone = || with_grace("start-alone", 2000, Some(15_000));
    check(vec![
        ("in time", member_down().ok(9500..END), Passed, "started in 7.5 s"),
        ("late", member_down().ok(10_500..END), Failed, "did not start in time"),
        ("second try", exits(member_down().ok(5000..END), 3000), Passed, "after a restart"),
        ("crash loop", exits(member_down().ok(12_500..END), 9000), Failed, "did not start in time"),
        ("only a health page", member_down().lines(3000..12_000).ok(12_000..END), Untested, "cache"),
        ("never tries the member", unaware("start-member-down").ok(2000..END), Untested, "did not affect"),
        ("alone", alone().ok(19_500..END), Passed, "recovered after 7.5 s"),
        ("alone and late", alone().ok(20_500..END), Failed, "did not recover"),
        ("alone and never connected", alone().lines(3000..END), Failed, "did not recover"),
        ("supervised", exits(alone().ok(13_000..END), 11_000), Passed, "after a restart"),
        ("exits after it has worked", exits(alone().ok(13_000..END), 16_050), Failed, "exited"),
    ]);
    assert_hint(&exits(alone().ok(13_000..END), 11_000).judge(), "--setup");
}

#[test]
fn a_service_whose_lease_drill_has_ended_may_exit_and_must_register_again() {
    let revoked = || with_grace("long-outage", 11_900, Some(18_000));
    let registers_at = |at| with_lease(revoked().ok(12_100..END), 3000, 9000..at);
    check(vec![
        ("exits afterwards", exits(revoked().ok(15_000..END), 14_000), Passed, "after a restart"),
        ("exits before", exits(revoked().ok(15_000..END), 8000), Failed, "exited"),
        ("registers in time", registers_at(20_000), Passed, "recovered"),
        ("registers late", registers_at(22_000), Untested, "keys with a lease missing"),
    ]);
}

#[test]
fn a_grace_period_lasts_until_the_service_has_everything_back_or_has_had_its_time() {
    let works = || with_grace("long-outage", 11_900, None).ok(12_100..END);
    let lease_without_keys = || with(works(), |etcd| etcd.grace.as_mut().unwrap().earliest_end = ms(16_000));
    // Each row has whether `--always` holds, a time in the period, and a time after it.
    let rows: &[(_, MakeCase, _, _, _)] = &[
        ("works", &works, true, 12_500, 14_000),
        ("a key", &|| with_lease(works(), 3000, 9000..17_000), true, 17_000, 18_000),
        ("a lease without keys", &lease_without_keys, true, 15_900, 16_000),
        ("a failing check", &works, false, 19_900, 20_100),
    ];
    for &(name, case, holds, during, after) in rows {
        assert!(case().recording_at(during).is_undecided(), "{name}");
        assert!(!case().recording_at(during).is_grace_over(holds), "{name}");
        assert!(case().recording_at(after).is_grace_over(holds), "{name}");
    }
}

/// Sets the counters of the first member in the reading at each time.
fn with_counters(case: Case, set: impl Fn(u64, &mut Watches)) -> Case {
    with(case, |etcd| {
        for (at, census) in &mut etcd.seen.censuses {
            set(at.as_millis().try_into().unwrap(), census.watches.values_mut().flatten().next().unwrap());
        }
    })
}

/// A service that recovers, and whose watch gets events only in this time.
fn with_events(kind: &str, during: Range<u64>) -> Case {
    let case = with(with_watches(service(kind).ok(12_100..END), |_| [1, 0]), |etcd| {
        etcd.seen.censuses.insert(0, (ms(0), etcd.seen.censuses[0].1.clone()));
    });
    with_counters(case, |at, member| member.events = at.clamp(during.start, during.end))
}

#[test]
fn an_open_watch_needs_events_after_a_restore_and_a_busy_one_after_a_compaction() {
    check(vec![
        ("restored", with_events("restore", 0..END), Passed, "recovered"),
        ("quiet after a restore", with_events("restore", 0..0), Untested, "no events"),
        ("compacted", with_events("long-outage", 0..END).operation(9000, Some(12_100)), Passed, "recovered"),
        ("cancelled", with_events("long-outage", 0..2000), Untested, "no events"),
        (
            "one earlier event",
            with_events("long-outage", 1000..1001).operation(9000, Some(12_100)),
            Passed,
            "recovered",
        ),
    ]);
    assert!(with_events("restore", 0..0).recording_at(16_900).is_undecided());
    assert!(!with_events("restore", 0..0).recording_at(17_100).is_undecided());
    assert_hint(&service("restore").judge(), "--bump-revision");
}

#[test]
fn a_round_does_not_pass_unless_the_requests_show_that_the_service_has_caught_up() {
    for kind in ["long-outage", "start-alone"] {
        let writes = |events| with_events(kind, events);
        let reads = |events| with(writes(events), |etcd| etcd.seen.lacks_write = true);
        let grace = Grace { from: ms(11_000), until: Some(ms(15_000)), ..Grace::default() };
        let missed = "missed changes";
        let watches_again = with_counters(reads(0..END), |at, member| member.started = (at > 12_000).into());
        let opens_watch_at = |time| {
            let case = with(reads(0..0), |etcd| {
                etcd.before.counts.watches = 0;
                etcd.before.working_since = ms(400);
                etcd.before.has_watch_on_victim = false;
            });
            with_counters(case, |at, member| *member = Watches { started: (at > time).into(), ..Watches::default() })
        };
        check(vec![
            ("waits for its write", writes(0..END).operation(9000, Some(12_100)), Passed, "recovered"),
            ("gives up", writes(0..END).operation(9000, Some(12_050)), Untested, missed),
            ("writes after the heal", writes(0..END).operation(12_010, Some(12_100)), Untested, missed),
            ("waits, but writes nothing", reads(0..0).operation(9000, Some(12_100)), Untested, missed),
            ("the service writes its own keys", reads(0..END), Skipped, "own keys"),
            (
                "--setup has written too",
                with(reads(0..END), |etcd| etcd.before.has_setup_keys = true),
                Untested,
                missed,
            ),
            ("so may other clients", with(watches_again, |etcd| etcd.before.is_shared = true), Untested, missed),
            ("own keys and a health page", reads(0..END).lines(2000..12_000), Untested, missed),
            ("no watch", opens_watch_at(END), Passed, "recovered"),
            ("a watch between two readings", opens_watch_at(1200), Untested, missed),
            ("a watch after the last reading", opens_watch_at(1900), Untested, missed),
            ("a watch only during its start", opens_watch_at(200), Passed, "recovered"),
            ("a watch only during its recovery", opens_watch_at(12_050), Passed, "recovered"),
            ("exits", exits(with(reads(0..0), |etcd| etcd.grace = Some(grace)), 11_500), Passed, "after a restart"),
        ]);
    }
}

#[test]
fn a_watch_of_the_services_own_key_does_not_speak_for_another_watch() {
    let round = |watches, events, after_revocation| {
        let case = with_counters(with_events("start-alone", events), |_, member| member.open = watches);
        with(case, |etcd| {
            etcd.before.counts.watches = watches;
            etcd.seen.lacks_write = true;
            etcd.seen.after_revocation = after_revocation;
        })
    };
    let revoked = |watches, events| round(watches, 0..0, Some(Changes { keys: 2, events }));
    check(vec![
        ("an election sees its campaign", round(1, 13_000..13_001, None), Skipped, "own keys"),
        ("the same beside another watch", round(2, 13_000..13_001, None), Untested, "missed changes"),
        ("a heartbeat beside another watch", round(2, 0..END, None), Untested, "missed changes"),
        ("an election sees its lease end", revoked(1, 1), Skipped, "own keys"),
        ("with two observers", revoked(2, 4), Skipped, "own keys"),
        ("beside a watch of other keys", revoked(2, 2), Untested, "missed changes"),
        ("only a watch of other keys", revoked(1, 0), Untested, "missed changes"),
    ]);
}

#[test]
fn a_watch_that_etcd_has_cancelled_must_be_replaced() {
    // `count` gives the requests, and the messages besides replies and events, so many seconds after the heal.
    let round = |watches: u64, count: fn(u64) -> [u64; 2]| {
        let case = with_counters(with_events("long-outage", 12_000..END), |at, member| {
            let [requests, others] = at.checked_sub(12_000).map_or([0, 0], |since| count(since / 1000));
            *member = Watches { open: watches, requests, responses: requests + others + member.events, ..*member };
        });
        with(case, |etcd| etcd.before.counts.watches = watches).operation(9000, Some(12_100))
    };
    check(vec![
        ("replaced", round(1, |_| [2, 1]), Passed, "recovered"),
        ("ignored", round(1, |_| [1, 1]), Untested, "cancelled"),
        ("one of two is ignored", round(2, |_| [3, 2]), Untested, "cancelled"),
        ("retried, and read before each cancellation", round(1, |time| [time + 1, time]), Untested, "cancelled"),
        ("progress notifications", round(1, |time| [2, 1 + time / 5]), Passed, "recovered"),
    ]);
    assert!(round(1, |_| [1, 1]).recording_at(16_900).is_undecided());
    assert!(!round(1, |_| [1, 1]).recording_at(17_100).is_undecided());
}

#[test]
fn the_end_of_a_stream_is_not_a_request() {
    // Each service has two watches, and etcd 3.6 cancels both.
    let round = |started, closed, open, received, sent: u64| {
        let case = with_counters(with_events("long-outage", 12_000..END), |at, member| {
            if at > 12_000 {
                *member =
                    Watches { open, started, closed: Some(closed), requests: received, responses: sent, ..*member };
            }
            member.responses += member.events;
            member.counts_stream_ends = true;
        });
        with(case, |etcd| etcd.before.counts.watches = 2).operation(9000, Some(12_100))
    };
    check(vec![
        ("gateway", round(4, 2, 2, 8, 6), Passed, "recovered"),
        ("gateway, one ignored", round(3, 1, 2, 6, 5), Untested, "cancelled"),
        ("a gRPC stream each", round(4, 2, 2, 6, 6), Passed, "recovered"),
        ("a gRPC stream each, one ignored", round(3, 1, 2, 4, 5), Untested, "cancelled"),
        ("one stream", round(1, 0, 4, 4, 6), Passed, "recovered"),
        ("one stream, one ignored", round(1, 0, 3, 3, 5), Untested, "cancelled"),
        ("one stream, both ignored", round(1, 0, 2, 2, 4), Untested, "cancelled"),
        ("one stream, replaced", round(2, 1, 2, 5, 6), Passed, "recovered"),
    ]);
}

#[test]
fn a_late_return_is_blamed_on_timeouts_only_if_the_watch_has_survived() {
    let round = |kind, open, responses| {
        let case = with_watches(service(kind).flow(Received, PEER, END - 3000..END), |_| [1, 0]);
        with_counters(case, |at, member| {
            if at > END - 3000 {
                *member = Watches { open, requests: 1, responses, ..*member };
            }
        })
    };
    assert_hint(&round("long-outage", 1, 1).judge(), "shorten");
    assert_hint(&round("long-outage", 1, 2).judge(), "compacted");
    assert_hint(&round("majority-down", 1, 1).judge(), "shorten");
    assert_hint(&round("majority-down", 0, 1).judge(), "resume each watch");
}

#[test]
fn an_exit_is_not_the_services_own_doing_unless_the_failure_took_place() {
    let exited = || exits(service("no-quorum"), 8000);
    assert!(exited().judge().is_due_to_client);
    let unconfirmed = with(exited(), |etcd| etcd.confirmed = Err("healthy".into()));
    for case in [unconfirmed, exits(unaware("no-quorum"), 8000)] {
        let report = case.judge();
        assert!(report.result == Failed && !report.is_due_to_client, "{report:#?}");
    }
}

#[test]
fn a_missing_watch_is_not_the_services_own_doing_unless_the_failure_reached_it() {
    for (case, is_due_to_client) in [(service("dead-host"), true), (unaware("dead-host"), false)] {
        let report = with_watches(case.ok(2000..END), |at| [(at < 2000).into(), 0]).judge();
        assert_eq!(report.etcd.unwrap().outcome.code(), "watches-missing");
        assert_eq!(report.is_due_to_client, is_due_to_client);
    }
}

#[test]
fn a_start_does_not_pass_if_a_request_has_waited_in_vain_beside_an_open_watch() {
    let watches_from = |from: u64| {
        let started = with_grace("start-member-down", 2000, Some(11_000)).ok(7500..END);
        with_watches(started, |at| [0, (!(2000..from).contains(&at)).into()])
    };
    check(vec![
        ("no first read", watches_from(3000).operation(2100, Some(7100)), Untested, "missed changes"),
        ("a slow first read", watches_from(3000).operation(2100, Some(7500)), Passed, "started"),
        ("a slow start", watches_from(7000).operation(2100, Some(7100)), Passed, "started"),
    ]);
}
