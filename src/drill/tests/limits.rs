//! A time equal to its limit passes, and the next longer one fails. Sockets are sampled every 10 ms.

use super::case::Tcp::{Close, Reply, Request, Write};
use super::case::{Case, END, assert_fails, assert_is, ms};
use crate::drill::options::DrillKind::{DeadHost, Forgotten, HungProcess};
use crate::record::RoundResult::Passed;

#[track_caller]
fn assert_limit(case: impl Fn(u64) -> Case, passing: u64, failing: u64, reason: &str) {
    assert_is(&case(passing).judge(), Passed, "");
    assert_fails(&case(failing).judge(), reason);
}

#[test]
fn the_notice_limit_is_exact() {
    let silent = || Case::reading(HungProcess).ok(12_000..END);
    assert_limit(|at| silent().error(at), 7000, 7001, "first error after");
    assert_limit(|at| Case::reading(DeadHost).ok(at..END), 7000, 7001, "silent for");
    assert_limit(|at| silent().connection(&[(1900, Reply), (at, Close)]), 7000, 7010, "closed its connection");
    assert_limit(|at| silent().error(3000).operation(4000, Some(at)), 9000, 9001, "an operation hung");
    assert_limit(|at| silent().error(3000).connection(&[(4000, Request), (at, Close)]), 9010, 9020, "stuck");
    let requesting = || Case::requesting(HungProcess).ok(12_000..END);
    assert_limit(|at| requesting().error(3000).error(at), 8000, 8001, "reported nothing");
}

#[test]
fn the_recovery_limit_is_exact() {
    assert_limit(|at| Case::reading(DeadHost).error(3000).ok(at..END), 17_000, 17_001, "recovered after");
    assert_limit(|at| Case::reading(Forgotten).error(3000).ok(at..END), 7000, 7001, "recovered after");
    let recovered = || Case::reading(DeadHost).error(3000).ok(12_000..END);
    assert_limit(|at| recovered().operation(11_000, Some(at)), 17_000, 17_001, "did not fully recover");
    assert_limit(|at| recovered().connection(&[(11_000, Write), (at, Reply)]), 17_010, 17_020, "did not fully recover");
}

#[test]
fn the_gap_limit_is_exact() {
    let limited = || Case::reading(DeadHost).error(2500).with(|case| case.limits.gap = Some(ms(3000)));
    assert_limit(|at| limited().ok(at..END), 4900, 4901, "no success for 3.00 s");
}

#[test]
fn the_limit_for_connections_is_exact() {
    let limited =
        || Case::reading(HungProcess).error(3000).ok(12_000..END).with(|case| case.limits.stuck = Some(ms(7000)));
    assert_limit(|at| limited().connection(&[(4000, Request), (at, Close)]), 11_010, 11_020, "(--stuck-within 7s)");
}
