//! A hint follows from what the client was seen to do.

use super::case::Tcp::{Both, Close, Connect, Reply, Request, Write};
use super::case::{Case, END, HTTP2_EVENT, PEER, assert_fails, assert_hint, ms, steadily};
use crate::drill::evidence::Observed;
use crate::drill::options::DrillKind::{DeadHost, DeadProcess, Forgotten, HungProcess, PowerCycle};
use crate::inject::Flow::{Received, Sent};
use crate::record::RoundResult::Passed;

#[test]
fn a_hang_is_explained_by_what_the_client_did_meanwhile() {
    let hanging = |kind| Case::requesting(kind).ok(12_100..END);
    let waiting = [steadily(Both), vec![(2100, Request), (12_100, Reply)]].concat();
    assert_hint(&hanging(HungProcess).connection(&waiting).judge(), "nothing ended the wait");
    assert_hint(&hanging(HungProcess).connection(&steadily(HTTP2_EVENT)).judge(), "silent stream");

    let attempt = [(2100, Connect), (4000, Close)];
    assert_hint(&hanging(DeadHost).connection(&attempt).judge(), "kept retrying");
    assert_hint(&hanging(DeadProcess).flow(Sent, PEER, 3000..12_000).judge(), "kept retrying");
    assert_hint(&hanging(DeadProcess).judge(), "ignoring the closed connection");
}

#[test]
fn a_late_error_shows_that_the_client_has_a_timeout() {
    let late = Case::requesting(HungProcess).errors(9000..12_000).ok(12_100..END);
    assert_hint(&late.judge(), "reacted, but too late");
}

#[test]
fn a_missing_recovery_is_explained_by_the_clients_connections() {
    let failing = |kind| Case::requesting(kind).errors(3000..END);
    let reused = [steadily(Both), vec![(2100, Write), (4000, Write)]].concat();
    assert_hint(&failing(Forgotten).connection(&reused).judge(), "instead of reusing it");
    assert_hint(&failing(PowerCycle).connection(&[(4000, Connect), (4010, Request)]).judge(), "covers the handshake");
    assert_hint(&failing(DeadHost).judge(), "stopped contacting the peer");
    assert_hint(&failing(DeadHost).flow(Sent, PEER, 3000..END).judge(), "slow to use the peer again");
}

/// A client that gives up a connection and reports errors until the heal.
fn retrying() -> Case {
    Case::requesting(DeadHost).connection(&[(2100, Connect), (4000, Close)]).errors(4000..12_000)
}

#[test]
fn a_failed_round_explains_its_limit() {
    let answers_500 = || retrying().errors(12_100..END);
    let recovered = || retrying().ok(12_100..END);
    let stuck = [steadily(Both), vec![(2100, Write), (12_100, Reply)]].concat();
    let slow_reconnect = [(4000, Connect), (12_050, Both)];
    let exit = |case: &mut Case| case.events.push((12_050, Observed::Exit("exited with code 1".into())));
    let rows = [
        (answers_500(), "did not recover", "stopped contacting the peer"),
        (answers_500().flow(Received, PEER, 12_100..END), "did not recover", "kept reporting errors"),
        (answers_500().connection(&slow_reconnect), "did not recover", "stopped contacting the peer"),
        (answers_500().connection(&[(4000, Connect), (4010, Request)]), "did not recover", "covers the handshake"),
        (retrying().ok(18_000..END), "--recover-within", "slow to use the peer again"),
        (recovered().operation(12_500, None), "not fully recover", "operations hung"),
        (recovered().with(|case| case.limits.gap = Some(ms(3000))), "--max-gap", "tried no other server"),
        (
            recovered().connection(&stuck).with(|case| case.limits.stuck = Some(ms(3000))),
            "--stuck-within",
            "this connection kept waiting",
        ),
        (recovered().with(exit), "the client exited", "exited instead of reconnecting"),
    ];
    for (case, reason, hint) in rows {
        let report = case.judge();
        assert_fails(&report, reason);
        assert_hint(&report, hint);
    }
    assert_eq!(recovered().judge().result, Passed);
}
