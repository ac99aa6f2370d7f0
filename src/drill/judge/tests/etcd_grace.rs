//! The rounds of `--etcd` that start the service or change etcd's history. The times are those of `etcd.rs`.

use super::case::{Case, END, assert_hint, ms};
use super::etcd::{check, service, unaware, with, with_lease, with_watches};
use crate::drill::judge::Observed;
use crate::drill::judge::etcd::Grace;
use crate::record::RoundResult::{Failed, Passed, Untested};
use crate::record::outcome::Note;

/// The grace period adds 3 s to the limit of 5 s.
fn with_grace(kind: &str, from: u64, until: Option<u64>) -> Case {
    let grace = Grace { from: ms(from), until: until.map(ms), extra_time: ms(3000), ..Grace::default() };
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
    let rows: &[(&str, &dyn Fn() -> Case, bool, u64, u64)] = &[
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

#[test]
fn a_request_that_needs_no_etcd_does_not_show_that_a_watch_has_caught_up() {
    let cached = |kind| with_watches(service(kind).lines(2000..12_000).ok(12_000..END), |_| [1, 0]);
    check(vec![
        ("cached", cached("restore"), Untested, "cache"),
        ("needs etcd", with_watches(service("restore").ok(12_100..END), |_| [1, 0]), Passed, "recovered"),
    ]);
    assert_eq!(cached("long-outage").judge().etcd.unwrap().notes, [Note::CatchingUpUnproven]);
    assert_hint(&service("restore").judge(), "--bump-revision");
}
