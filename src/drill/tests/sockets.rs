//! Clients whose sockets show more than their output.

use super::case::Tcp::{BareAck, Both, Close, Reply, Request, Write};
use super::case::{Case, END, OTHER, PEER, Tcp, assert_fails, assert_fails_to_recover, assert_is, ms};
use crate::drill::options::DrillKind::{self, DeadHost, DeadProcess, Forgotten, HungProcess, PowerCycle};
use crate::inject::Flow::{Delivered, Received, Sent};
use crate::record::EvidenceKind;
use crate::record::RoundResult::{Failed, Passed, Untested};

/// A thread that notices the fault and recovers, beside a connection with these steps.
fn pool(kind: DrillKind, steps: &[(u64, Tcp)]) -> Case {
    Case::reading(kind).error(3000).ok(if kind.is_healed() { 12_100..END } else { 3100..END }).connection(steps)
}

/// The same, for a connection that has served a request before.
fn used_pool(kind: DrillKind, steps: &[(u64, Tcp)]) -> Case {
    pool(kind, &[&[(100, Request), (110, Reply)], steps].concat())
}

#[test]
fn a_stuck_connection_fails_the_round_although_other_threads_succeed() {
    for (kind, step) in [(DeadHost, Write), (HungProcess, Request)] {
        let steps = [(2100, step), (12_100, Reply)];
        let report = used_pool(kind, &steps).judge();
        assert_fails(&report, "10.0.0.9:1 -> 10.0.0.1:7000 of app (pid 7) stayed stuck for at least 9.90 s");
        assert_eq!((report.stuck.len(), report.stuck[0].waited_ms), (1, 9900.0));
        assert_eq!(used_pool(kind, &[(2100, step), (7000, Close)]).judge().result, Passed);
        assert_fails(&used_pool(kind, &[(2100, step), (7300, Close)]).judge(), "stayed stuck for 5.19 s");
    }
}

#[test]
fn a_connection_that_stays_stuck_fails_the_round_under_every_limit() {
    for (kind, step) in [(Forgotten, Write), (Forgotten, Request), (PowerCycle, Request)] {
        assert_fails_to_recover(
            &used_pool(kind, &[(1900, step)]).with_loosest_limits().judge(),
            "did not fully recover",
        );
    }
}

#[test]
fn a_write_from_the_start_needs_no_reply_even_if_drill_finds_its_connection_late() {
    let found_late = |written| used_pool(Forgotten, &[(written, Request), (1500, Tcp::Found)]).judge();
    assert_eq!(found_late(200).result, Passed);
    assert_eq!(found_late(1400).result, Failed);
}

#[test]
fn a_reason_names_a_connection_and_a_time_above_the_limit() {
    let stuck = |from| [(100, Request), (110, Reply), (from, Write)];
    let report = pool(Forgotten, &stuck(2100)).connection(&stuck(2200)).with_loosest_limits().judge();
    assert_fails_to_recover(
        &report,
        "10.0.0.9:1 -> 10.0.0.1:7000 of app (pid 7) stayed stuck for at least 39.90 s with no timer, as did 1 more",
    );
    assert!(report.partial_recovery);
    let report = pool(DeadHost, &[&stuck(7100)[..], &[(12_100, Reply)]].concat()).operation(6900, Some(12_100)).judge();
    assert_fails(&report, "an operation hung for at least 5.10 s, and the connection 10.0.0.9:1");
}

#[test]
fn a_command_whose_connections_are_too_short_to_interrupt_gets_a_hint() {
    let command = || Case::reading(DeadHost).error(3000).ok(12_100..END).operation(2100, Some(3000));
    assert!(command().judge().hint.unwrap().contains("interrupted no open connection"));
    assert_eq!(command().connection(&[(1900, Request), (3000, Close)]).judge().hint, None);
}

#[test]
fn writing_again_does_not_hide_a_lost_connection() {
    let steps: Vec<_> = (2100..END).step_by(1000).map(|at| (at, Write)).collect();
    assert_fails(&used_pool(Forgotten, &steps).judge(), "did not fully recover");
}

#[test]
fn a_handshake_that_completes_after_the_reboot_leaves_an_idle_connection() {
    let connecting = |steps: &[_]| pool(PowerCycle, &[&[(11_000, Tcp::Connect)], steps].concat()).judge();
    assert_eq!(connecting(&[(13_000, Request), (13_010, Reply), (13_020, Request)]).result, Passed);
    assert_fails(&connecting(&[(11_010, Request)]), "did not fully recover");
}

#[test]
fn idle_connections_are_only_reported() {
    // The last one ends like a TLS handshake, with a write that needs no reply.
    for steps in [&[][..], &[(1900, Request), (1910, Reply)], &[(100, Reply), (110, Request)]] {
        for (kind, idle) in [(DeadHost, 0), (Forgotten, 1), (PowerCycle, 1)] {
            let report = pool(kind, steps).judge();
            assert_eq!((report.result, report.hung, report.idle_connections), (Passed, false, idle), "{report:#?}");
        }
    }
}

#[test]
fn acks_order_a_request_and_a_reply_within_one_tick() {
    let result = |steps| used_pool(HungProcess, steps).judge().result;
    assert_eq!(result(&[(1900, Both)]), Failed);
    assert_eq!(result(&[(1900, Both), (1900, BareAck)]), Passed);
    assert_eq!(result(&[(1900, Both), (2100, BareAck)]), Passed);
    // This is a keepalive probe.
    assert_eq!(result(&[(1900, Both), (3000, BareAck)]), Failed);
    assert_eq!(pool(HungProcess, &[(100, Request), (1900, Both), (1900, BareAck)]).judge().result, Failed);
}

#[test]
fn the_first_request_of_a_connection_can_be_stuck() {
    assert_is(&pool(HungProcess, &[(1900, Request)]).judge(), Failed, "stayed stuck");
}

#[test]
fn the_slowest_reply_ignores_a_write_without_one() {
    let sockets = Case::empty(DeadHost).connection(&[(100, Request), (3110, Reply), (4000, Request)]).sockets();
    assert_eq!(sockets.slowest_reply(), ms(3000));
    assert!(sockets.has_unanswered_write_by(ms(4000)) && !sockets.has_unanswered_write_by(ms(3990)));
}

#[test]
fn a_request_without_a_reply_is_never_noticed() {
    let service = |end| Case::reading(DeadHost).error(3000).ok(12_100..END).operation(2100, end);
    assert_eq!(service(Some(3000)).judge().result, Passed);
    assert_fails(&service(Some(12_100)).judge(), "an operation hung for at least 9.90 s");
    assert_fails(&service(Some(3000)).operation(12_500, None).judge(), "did not fully recover: an operation hung");
    assert_fails(&service(None).with_loosest_limits().judge(), "did not fully recover: an operation hung");
}

#[test]
fn closing_the_connection_counts_as_noticing() {
    let subscriber =
        |closed| Case::reading(DeadHost).ok(12_100..END).connection(&[(1900, Reply), (closed, Close)]).judge();
    let report = subscriber(4000);
    assert_eq!((report.result, report.closed_ms, report.hung, report.hint), (Passed, Some(2000.0), false, None));
    assert_fails(&subscriber(8000), "closed its connection after 6.00 s");
    assert_fails(&subscriber(12_050), "neither");
}

#[test]
fn a_failover_needs_data_from_another_server() {
    let logging = || Case::reading(DeadHost).lines(2000..END);
    assert_is(&logging().judge(), Untested, "--allow-offline");
    assert_is(&logging().flow(Sent, OTHER, 2000..END).judge(), Untested, "--allow-offline");
    assert_is(&logging().flow(Received, OTHER, 2000..4000).judge(), Untested, "--allow-offline");
    let report = logging().flow(Received, OTHER, 2000..END).judge();
    assert_eq!((report.result, report.failover_to), (Passed, OTHER.parse().ok()));

    let cache = || logging().with(|case| case.limits.allows_offline = true);
    let report = cache().flow(Received, PEER, 12_100..END).judge();
    assert_eq!((report.result, report.offline, report.failed_over), (Passed, true, false));
    assert_fails(&cache().judge(), "received no data");
}

#[test]
fn a_status_log_is_neither_a_failover_nor_a_recovery() {
    for kind in [DeadProcess, HungProcess, DeadHost, Forgotten, PowerCycle] {
        let logging = || Case::requesting(kind).lines(2000..END).with_loosest_limits();
        let report = logging().judge();
        assert_is(&report, Untested, "--allow-offline");
        assert!(!report.failed_over, "{report:#?}");

        for case in [logging().error(3000), logging().with(|case| case.limits.allows_offline = true)] {
            let report = case.judge();
            assert_fails(&report, "received no data");
            assert_eq!(report.recovery_ms, None);
        }
    }
}

#[test]
fn a_cache_passes_only_if_it_may_work_offline() {
    for kind in [DeadProcess, DeadHost] {
        let cache = || Case::requesting(kind).lines(2000..END).flow(Received, PEER, 12_100..END);
        assert_is(&cache().judge(), Untested, "--allow-offline");
        assert_is(&cache().operation(3000, Some(3010)).judge(), Untested, "--allow-offline");
        let report = cache().with(|case| case.limits.allows_offline = true).judge();
        assert_eq!((report.result, report.offline, report.failed_over), (Passed, true, false));
    }
}

#[test]
fn a_failover_needs_the_clients_own_traffic_with_the_peer() {
    let elsewhere = || Case::empty(DeadHost).lines(0..END).flow(Received, OTHER, 0..END);
    assert_is(&elsewhere().judge(), Untested, "matched no traffic of the client; ");
    assert_is(&elsewhere().flow(Sent, PEER, 2100..END).judge(), Untested, "did not use the peer before");
    let offline = Case::empty(DeadHost).lines(0..END).with(|case| case.limits.allows_offline = true);
    assert_is(&offline.judge(), Untested, "matched no traffic");
}

#[test]
fn traffic_on_another_port_from_before_the_fault_counts_only_after_a_return_to_the_peer() {
    let with_metrics = || Case::reading(DeadHost).lines(2000..END).flow(Received, "10.0.0.2:9090", 0..END);
    assert_is(&with_metrics().judge(), Untested, "no data from another server");
    assert_fails(&with_metrics().error(3000).judge(), "received no data");
    let replicas = with_metrics().flow(Received, PEER, 20_000..END).judge();
    assert_eq!((replicas.result, replicas.failed_over, replicas.recovery_ms), (Passed, true, Some(0.0)));
}

#[test]
fn a_silent_stream_is_stuck_beside_a_working_thread() {
    let stream = |kind, last: &[_]| pool(kind, &[&[(100, Request), (1500, Reply), (1900, Reply)], last].concat());
    for kind in [Forgotten, PowerCycle] {
        let report = stream(kind, &[]).with_loosest_limits().judge();
        assert_fails_to_recover(&report, "did not fully recover");
        assert_eq!((report.idle_connections, report.stuck.len()), (0, 1));
    }
    let report = stream(DeadProcess, &[(2100, Close)]).judge();
    assert_eq!((report.result, report.stuck.len()), (Passed, 0));
    assert_fails(&stream(DeadHost, &[(12_100, Reply)]).judge(), "stayed stuck for at least 10.00 s");
    assert_eq!(stream(PowerCycle, &[(4000, Close)]).judge().result, Passed);
    // A long reply is not a stream.
    assert_eq!(pool(Forgotten, &[(1400, Request), (1500, Reply), (1900, Reply)]).judge().result, Passed);
}

#[test]
fn a_recovery_needs_traffic() {
    let logging = || Case::reading(DeadHost).error(3000).lines(3100..END);
    assert_fails(&logging().judge(), "reported successes, but received no data");
    assert_fails(&logging().flow(Sent, PEER, 3000..END).judge(), "received no data");
    assert_fails(&logging().flow(Received, OTHER, END - 200..END).judge(), "received no data");
    assert_eq!(logging().flow(Received, OTHER, 3100..END).judge().result, Passed);
    assert_fails(&logging().flow(Received, PEER, 18_010..END).judge(), "recovered after 6.00 s");
}

#[test]
fn traffic_from_before_the_last_error_is_not_a_recovery() {
    for (kind, start) in [(Forgotten, 2200), (DeadHost, 12_100)] {
        // Other threads connect while one waits for its timeout. The last of them ends just after that error.
        let error = start + 850;
        let degraded = || Case::reading(kind).error(2050).ok(start..error + 100).error(error).lines(error + 150..END);
        assert_fails(&degraded().judge(), "reported successes, but received no data");
        assert_fails(&degraded().flow(Received, PEER, 30_000..END).judge(), "recovered after");
        assert_eq!(degraded().flow(Received, PEER, error + 150..END).judge().result, Passed);
    }
}

#[test]
fn a_client_that_only_sends_recovers_by_sending() {
    let shipper =
        || Case::empty(DeadHost).lines(0..2000).flow(Sent, PEER, 0..3000).errors(3000..12_000).lines(12_100..END);
    assert_eq!(shipper().flow(Delivered, PEER, 12_100..END).judge().result, Passed);
    // Its connections are refused.
    assert_eq!(shipper().flow(Sent, PEER, 3000..END).flow(Sent, OTHER, 3000..END).judge().result, Failed);
}

#[test]
fn a_round_without_socket_evidence_says_so() {
    for blind_spot in [None, Some("no cgroups".to_owned())] {
        let unseen = || Case::empty(DeadHost).lines(0..2000).with(|case| case.blind_spot.clone_from(&blind_spot));
        let report = unseen().error(3000).lines(12_100..END).judge();
        assert_eq!((report.result, report.evidence), (Passed, Some(EvidenceKind::Output)));
        let reason = if blind_spot.is_some() { "cannot confirm the successes" } else { "matched no traffic" };
        assert_is(&unseen().lines(2000..END).judge(), Untested, reason);
    }
    assert_eq!(Case::reading(DeadHost).error(3000).ok(12_100..END).judge().evidence, Some(EvidenceKind::Sockets));
}
