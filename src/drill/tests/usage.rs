//! Clients that send requests, and those that read a stream.

use super::case::Tcp::{Both, Close, Connect, Exchange, Keepalive, LongReply, Reply, Request};
use super::case::{
    Case, END, HTTP2_EVENT, PEER, Tcp, assert_fails, assert_fails_to_recover, assert_hint, assert_is, ms, steadily,
};
use crate::drill::options::DrillKind::{self, DeadHost, DeadProcess, Forgotten, HungProcess, PowerCycle};
use crate::inject::Flow::Sent;
use crate::record::RoundResult::{Passed, Untested};

/// A connection that has this step until the fault, and that the client closes a second later.
fn closed_after(step: Tcp) -> Vec<(u64, Tcp)> {
    [steadily(step), vec![(3000, Close)]].concat()
}

/// A client that reports one error, and then nothing until the heal.
fn one_error(kind: DrillKind) -> Case {
    Case::requesting(kind).error(3000).ok(12_100..END)
}

#[test]
fn a_client_that_sends_requests_must_report_within_every_limit() {
    for kind in [DeadProcess, HungProcess, DeadHost, PowerCycle] {
        let report = one_error(kind).judge();
        assert_fails(&report, "reported nothing for at least 9.00 s (--notice-within 5s)");
        assert_hint(&report, "its next call blocked");
        assert_eq!(report.errors, 1);
        assert_fails(&one_error(kind).error(9000).judge(), "reported nothing for 6.00 s");
        assert_eq!(one_error(kind).error(7500).judge().result, Passed);
        assert_eq!(one_error(kind).ok(7500..12_100).judge().result, Passed);
    }
}

#[test]
fn closing_a_connection_is_no_report_of_a_failed_request() {
    let silent = || Case::requesting(DeadHost).ok(12_100..END).connection(&closed_after(Both));
    assert_fails(&silent().judge(), "reported nothing for at least 10.00 s");
    assert_fails(&silent().errors(8000..12_000).judge(), "reported nothing for 6.00 s");
    assert_eq!(silent().errors(6000..12_000).judge().result, Passed);
}

#[test]
fn a_reconnect_may_be_slow_while_the_client_keeps_reporting() {
    let connecting = &[(3100, Connect), (12_050, Reply)][..];
    let in_handshake = &[(3100, Connect), (3110, Request), (12_050, Reply)][..];
    for (kind, steps) in [(DeadHost, connecting), (DeadHost, in_handshake), (HungProcess, in_handshake)] {
        let report = one_error(kind).connection(steps).judge();
        assert_eq!(report.first_error.as_deref(), Some("error at 3000"));
        assert_fails(&report, "reported nothing");
        assert_hint(&report, "connect timeout");

        let report = one_error(kind).connection(steps).errors(4000..12_000).judge();
        assert_eq!(report.result, Passed);
        assert_hint(&report, "assumes that no operation waited");
    }
}

#[test]
fn the_heal_waits_for_the_silence_after_a_late_first_error() {
    let late = || Case::requesting(DeadHost).error(9000).with(|case| case.limits.notice = ms(8000));
    assert!(!late().would_heal_at(17_000));
    assert!(late().would_heal_at(17_001));
    assert!(!late().error(9100).would_heal_at(17_100));
    assert!(late().error(13_000).would_heal_at(13_100));
}

#[test]
fn a_pause_neither_causes_nor_hides_a_silence() {
    let reporting = || one_error(DeadHost).errors(4000..12_000);
    assert_eq!(reporting().pause(4500..7000).judge().result, Passed);
    assert_is(&reporting().pause(4500..10_000).judge(), Untested, "paused");
    assert_is(&one_error(DeadHost).error(9500).pause(2900..5000).judge(), Untested, "paused");
}

#[test]
fn a_stream_may_stay_silent_while_its_server_is_down() {
    let with_heartbeat = [steadily(Reply), vec![(1950, Exchange(14, 1)), (3000, Close)]].concat();
    for steps in [closed_after(Reply), closed_after(HTTP2_EVENT), closed_after(Exchange(59, 2)), with_heartbeat] {
        let watcher = || {
            let mut case = Case::reading(DeadProcess).error(3000).ok(12_100..END).connection(&steps);
            for (at, _) in steps.iter().filter(|(_, step)| matches!(step, Exchange(..))) {
                case = case.flow(Sent, PEER, *at..at + 1);
            }
            case
        };
        let report = watcher().judge();
        assert_eq!((report.result, report.hung), (Passed, false), "{report:#?}");
        assert!(report.closed_ms.is_some() && report.down_throughout, "{report:#?}");

        // It also sends requests, on a lasting connection or on short ones.
        assert_fails(&watcher().connection(&closed_after(Both)).judge(), "reported nothing");
        assert_fails(&watcher().flow(Sent, PEER, 50..2000).judge(), "reported nothing");
    }
}

#[test]
fn a_reply_in_several_segments_is_not_a_stream() {
    // The second is an HTTP response with its header and body in separate writes.
    for step in [LongReply(5), Exchange(78, 2)] {
        assert_fails(&one_error(DeadHost).connection(&closed_after(step)).judge(), "reported nothing");
        let pool = Case::requesting(Forgotten).error(3000).ok(3100..END).connection(&steadily(step)).judge();
        assert_eq!((pool.result, pool.idle_connections), (Passed, 1));
    }
}

#[test]
fn a_silent_http2_stream_is_stuck_beside_a_working_writer() {
    let beside_writer = |steps: &[_]| {
        let case = Case::requesting(Forgotten).error(3000).ok(3100..END).connection(steps);
        case.with_loosest_limits().with(|case| case.limits.notice = ms(15_000)).judge()
    };
    let report = beside_writer(&steadily(HTTP2_EVENT));
    assert_fails_to_recover(&report, "did not fully recover: the connection 10.0.0.9:1");
    assert_hint(&report, "pings");
    assert_eq!(report.idle_connections, 0);
    assert_eq!(
        beside_writer(&[steadily(HTTP2_EVENT), vec![(12_000, Request), (15_000, Close)]].concat()).result,
        Passed
    );
}

#[test]
fn a_power_cycle_hangs_only_briefly_for_a_client_that_relies_on_tcp() {
    let keepalive_in = |left| [steadily(Reply), vec![(END, Keepalive(END + left))]].concat();
    let client = || Case::requesting(PowerCycle);
    assert!(client().connection(&keepalive_in(3000)).relies_on_tcp_to_notice());
    assert!(Case::empty(PowerCycle).flow(Sent, PEER, 0..2000).relies_on_tcp_to_notice());

    assert!(!client().relies_on_tcp_to_notice());
    assert!(!client().connection(&keepalive_in(7_200_000)).relies_on_tcp_to_notice());
    // This timer has nearly expired, but was set for much longer.
    assert!(!client().connection(&[(1900, Reply), (1950, Keepalive(END + 1000))]).relies_on_tcp_to_notice());
    assert!(!client().connection(&keepalive_in(3000)).connection(&steadily(Both)).relies_on_tcp_to_notice());
}
