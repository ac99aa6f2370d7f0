//! A hint follows from what the client was seen to do.

use super::case::Tcp::{Both, Close, Connect, Reply, Request, Write};
use super::case::{Case, END, HTTP2_EVENT, PEER, assert_hint, steadily};
use crate::drill::spec::DrillKind::{DeadHost, DeadProcess, Forgotten, HungProcess, PowerCycle};
use crate::inject::Flow::Sent;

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
