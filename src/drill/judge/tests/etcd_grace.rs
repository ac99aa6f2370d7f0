//! The rounds of `--etcd` that start the service or change etcd's history. The times are those of `etcd.rs`.

use std::ops::Range;

use super::case::{Case, END, assert_hint, ms};
use super::etcd::{check, service, unaware, with, with_lease, with_watches};
use crate::drill::judge::Observed;
use crate::drill::judge::etcd::Grace;
use crate::record::RoundResult::{Failed, Passed, Untested};
use crate::record::outcome::Note;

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

/// A service that recovers, and whose watch gets events only in this time.
fn with_events(kind: &str, during: Range<u64>) -> Case {
    with(with_watches(service(kind).ok(12_100..END), |_| [1, 0]), |etcd| {
        let censuses = &mut etcd.seen.censuses;
        censuses.insert(0, (ms(0), censuses[0].1.clone()));
        for (at, census) in censuses {
            let watches = census.watches.values_mut().flatten().next().unwrap();
            watches.events = u64::try_from(at.as_millis()).unwrap().clamp(during.start, during.end);
        }
    })
}

#[test]
fn an_open_watch_needs_events_after_a_restore_and_a_busy_one_after_a_compaction() {
    check(vec![
        ("restored", with_events("restore", 0..END), Passed, "recovered"),
        ("quiet after a restore", with_events("restore", 0..0), Untested, "no events"),
        ("compacted", with_events("long-outage", 0..END), Passed, "recovered"),
        ("cancelled", with_events("long-outage", 0..2000), Untested, "no events"),
        ("one earlier event", with_events("long-outage", 1000..1001), Passed, "recovered"),
    ]);
    assert!(with_events("restore", 0..0).recording_at(16_900).is_undecided());
    assert!(!with_events("restore", 0..0).recording_at(17_100).is_undecided());
    assert_hint(&service("restore").judge(), "--bump-revision");
}

#[test]
fn only_a_request_that_waits_through_the_heal_shows_that_the_service_has_caught_up() {
    for kind in ["long-outage", "start-alone"] {
        let notes = |start, end| with_events(kind, 0..END).operation(start, Some(end)).judge().etcd.unwrap().notes;
        assert_eq!(notes(9000, 12_100), []);
        assert_eq!(notes(9000, 12_050), [Note::CatchingUpUnproven]);
        assert_eq!(notes(12_010, 12_100), [Note::CatchingUpUnproven]);
    }
}
