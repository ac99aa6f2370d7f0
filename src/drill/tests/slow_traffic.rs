//! Services that use their server much less often than they answer requests.

use std::ops::Range;
use std::time::Duration;

use super::case::{Case, END, OTHER, PEER, assert_fails, assert_hint, assert_is, ms};
use crate::drill::options::DrillKind::DeadHost;
use crate::inject::Flow::{Received, Sent};
use crate::record::RoundResult::{Passed, Untested};

const PERIOD: u64 = 4000;
const DATABASE: &str = "127.0.0.1:5432";

/// A request and its reply in each period.
fn polls(mut case: Case, server: &str, during: Range<u64>) -> Case {
    for at in during.step_by(PERIOD.try_into().unwrap()) {
        case = case.flow(Sent, server, at..at + 1).flow(Received, server, at..at + 1);
    }
    case
}

/// It answers every request, uses the peer just before the fault, and tries it again one period later.
fn service() -> Case {
    let answering = Case::empty(DeadHost).lines(0..END).operation(1000, Some(1010));
    let mut case = polls(answering, PEER, 1900..2000).flow(Sent, PEER, 5900..5901);
    case.has_sparse_traffic = true;
    case.slow_traffic = Some(PERIOD);
    case
}

#[test]
fn a_move_to_another_server_is_a_failover() {
    let moving = || polls(service(), OTHER, 6500..END);
    let report = moving().judge();
    assert_eq!((report.result, report.failover_to, report.recovery_ms), (Passed, OTHER.parse().ok(), Some(0.0)));
    assert_eq!(moving().flow(Received, DATABASE, 0..END).judge().failover_to, OTHER.parse().ok());
    assert_eq!(moving().with(|case| case.limits.gap = Some(ms(1000))).judge().result, Passed);
    assert_eq!(moving().with(|case| case.slow_traffic = None).judge().result, Untested);
}

#[test]
fn other_traffic_is_not_a_failover() {
    let returning = || polls(service(), PEER, 13_000..END);
    let rows = [
        ("a cache", returning()),
        ("the requests' own traffic", returning().flow(Received, DATABASE, 0..END)),
        ("rare metrics", polls(returning(), "10.0.0.2:9090", 3500..END)),
        ("a server that it used anyway", polls(returning(), OTHER, 1500..END)),
        ("a server that never replies", returning().flow(Sent, OTHER, 6500..END)),
        ("a server that it gave up", polls(returning(), OTHER, 3000..3001)),
        ("a move after the heal", polls(service(), OTHER, 12_500..END)),
    ];
    for (name, case) in rows {
        let report = case.judge();
        assert_eq!(report.result, Untested, "{name}");
        assert_hint(&report, "moved to no other server");
    }
}

#[test]
fn the_new_server_must_be_used_until_the_end() {
    assert_fails(&polls(service(), OTHER, 6500..15_000).judge(), "received no data");
}

fn period(mut case: Case) -> Option<Duration> {
    let sockets = case.sockets();
    let receipts = sockets.server_receipts(&[7000].into(), ms(1000));
    sockets.slow_traffic_period(&receipts, &case.trace(), case.pace())
}

fn is_sparse(mut case: Case) -> bool {
    let sockets = case.sockets();
    let receipts = sockets.server_receipts(&[7000].into(), ms(1000));
    sockets.has_sparse_traffic(&receipts, ms(1000), &case.trace(), case.pace())
}

#[test]
fn any_long_silence_makes_traffic_sparse() {
    let reading = |during| Case::empty(DeadHost).flow(Received, PEER, during);
    assert!(!is_sparse(reading(0..END)));
    assert!(is_sparse(reading(0..1)));
    assert!(is_sparse(reading(0..5000)));
    assert!(is_sparse(reading(5000..END)));
}

#[test]
fn only_repeated_traffic_with_long_gaps_has_a_period() {
    let idle = || Case::empty(DeadHost);
    assert_eq!(period(polls(idle(), PEER, 0..END)), Some(ms(PERIOD)));
    assert_eq!(period(polls(idle(), OTHER, 0..END).flow(Received, DATABASE, 0..END)), Some(ms(PERIOD)));
    assert_eq!(period(polls(idle(), DATABASE, 0..END)), None);
    assert_eq!(period(polls(idle(), PEER, 0..5000)), None);
    assert_eq!(period(polls(idle(), PEER, 0..END).flow(Received, OTHER, 0..END)), None);
    assert_eq!(period(idle().flow(Received, PEER, 0..END).pause(3000..6000)), None);
}

#[test]
fn an_unknown_period_needs_a_longer_fault() {
    let rare = Case::empty(DeadHost).lines(0..END).operation(1000, Some(1010)).flow(Sent, PEER, 9000..9001);
    assert_hint(&rare.judge(), "more than two intervals");

    // It has used the peer just before the fault by chance.
    let lucky = polls(service(), PEER, 13_000..END).flow(Received, DATABASE, 0..END);
    let report = lucky.with(|case| case.slow_traffic = None).judge();
    assert_is(&report, Untested, "no data from another server");
    assert_hint(&report, "more than two intervals");
}

#[test]
fn a_bystander_is_named_but_proves_nothing() {
    let writing_at = |at| Case::empty(DeadHost).lines(0..END).with(|case| case.bystander = Some(at)).judge();
    assert_is(&writing_at(3000), Untested, "matched no traffic of the client");
    assert_hint(&writing_at(3000), "patroni (pid 9)");
    assert_hint(&writing_at(3000), "--scope pid:9");
    assert_hint(&writing_at(1000), "check the peer's address");
}
