//! What `probe` sees of real failures, in real namespaces. `timing::probe` has the probes that depend on kernel timers.

use std::time::Duration;

use playdead::fault::symptoms::signature::{Code, Expect};
use playdead::fault::symptoms::verdict::judge;
use playdead::probe::{Observation, Options, Outcome, Probe, Request, Watch, look};
use testkit::net::Segment;
use testkit::net::view::{ANSWER_TIMEOUT, BRIEF, ICMP_TIMEOUT, assert_met, assert_only, by, everything};
use testkit::{DEADLINE, eventually, net};

#[test]
fn a_healthy_peer_answers_in_every_way() {
    let segment = Segment::new();
    let _server = segment.serve();
    let seen = segment.watch(ANSWER_TIMEOUT, || {});
    assert_eq!(seen.len(), 12);
    assert_only(Expect::Alive, &seen);
    for observation in by(&seen, Probe::Connect) {
        assert_eq!(observation.first_line.as_deref(), Some("HTTP/1.1 200 OK"));
    }
    for observation in by(&seen, Probe::Writing) {
        assert_eq!(observation.tcp.as_ref().unwrap().state, "ESTABLISHED");
        assert!(observation.sent >= 4, "{observation:#?}");
    }
    for observation in by(&seen, Probe::UdpRecverr) {
        let v6 = observation.target.is_ipv6();
        let error = &observation.errors[0];
        assert_eq!((error.kind, error.code), if v6 { (1, 4) } else { (3, 3) });
        assert_eq!(error.origin, if v6 { "icmp6" } else { "icmp" });
        assert_eq!(error.from, Some(observation.target.ip()));
    }
}

#[test]
fn a_killed_process_refuses_at_once_and_closes_what_was_open() {
    let segment = Segment::new();
    let server = segment.serve();
    let seen = segment.watch(BRIEF, || drop(server));
    assert_only(Expect::DeadProcess, &seen);
    for observation in by(&seen, Probe::Connect).chain(by(&seen, Probe::Udp)) {
        assert_eq!(observation.outcome, Outcome::errno("ECONNREFUSED"));
    }
    for observation in by(&seen, Probe::Idle) {
        assert_eq!(observation.outcome, Outcome::EndOfFile);
        assert_eq!(observation.tcp.as_ref().unwrap().state, "CLOSE_WAIT");
        assert!(observation.took_ms >= 0.0, "{observation:#?}");
    }
    for observation in by(&seen, Probe::Writing) {
        let what: Vec<_> = observation.steps.iter().map(|step| format!("{:?}", step.what)).collect();
        assert_eq!(what, ["Connected", "EndOfFile", "Sent", "SendFailed { errno: \"EPIPE\" }"], "{observation:#?}");
    }
}

#[test]
fn a_stopped_process_is_acknowledged_by_its_kernel_and_never_answers() {
    let segment = Segment::new();
    let server = segment.serve();
    let seen = segment.watch(BRIEF, || server.stop());
    assert_only(Expect::HungProcess, &seen);
    for observation in by(&seen, Probe::Writing) {
        let tcp = observation.tcp.as_ref().unwrap();
        assert_eq!((tcp.state, tcp.unacked, tcp.retransmits), ("ESTABLISHED", 0, 0));
        assert!(tcp.bytes_acked > 100, "{observation:#?}");
    }
}

#[test]
fn an_unplugged_peer_is_silent_and_open_connections_retransmit() {
    let segment = Segment::new();
    let _server = segment.serve();
    let seen = segment.watch(BRIEF, || segment.unplug());
    assert_only(Expect::DeadHost, &seen);
    for observation in by(&seen, Probe::Connect).chain(by(&seen, Probe::Idle)).chain(by(&seen, Probe::Ping)) {
        assert_eq!(observation.outcome, Outcome::Silence);
        assert!(observation.took_ms >= 580.0, "{observation:#?}");
    }
    for observation in by(&seen, Probe::Writing) {
        let tcp = observation.tcp.as_ref().unwrap();
        assert_eq!((tcp.state, tcp.bytes_acked), ("ESTABLISHED", 1));
        assert!(tcp.unacked > 0 && tcp.retransmits > 0, "{observation:#?}");
    }
}

#[test]
fn a_rebooted_machine_resets_what_was_open_once_something_is_sent() {
    let segment = Segment::new();
    let server = segment.serve();
    let mut again = None;
    let seen = segment.watch(ANSWER_TIMEOUT, || again = Some(segment.reboot(server)));
    assert_only(Expect::Rebooted, &seen);
    for observation in by(&seen, Probe::Idle) {
        assert_eq!(observation.outcome, Outcome::Silence, "{observation:#?}");
    }
    for observation in by(&seen, Probe::Writing) {
        assert_eq!(observation.outcome, Outcome::errno("ECONNRESET"), "{observation:#?}");
    }
}

#[test]
fn a_process_whose_refusals_are_filtered_is_silent_while_its_machine_answers_pings() {
    let segment = Segment::new();
    let server = segment.serve();
    segment.drop_refusals_on_peer();
    let seen = segment.watch(BRIEF, || drop(server));
    assert_only(Expect::Hush, &seen);
}

#[test]
fn each_code_of_a_refusal_is_told_from_the_others() {
    let codes = [
        ("host", "host-unreachable", "addr-unreachable"),
        ("net", "net-unreachable", "no-route"),
        ("port", "port-unreachable", "port-unreachable"),
        ("host-prohibited", "host-prohibited", "admin-prohibited"),
        ("net-prohibited", "net-prohibited", "admin-prohibited"),
        ("admin-prohibited", "admin-prohibited", "admin-prohibited"),
    ];
    std::thread::scope(|scope| {
        for (code, v4, v6) in codes {
            scope.spawn(move || assert_refusal(code, v4, v6));
        }
    });
}

fn assert_refusal(code: &str, v4: &str, v6: &str) {
    let segment = Segment::new();
    segment.reject_on_peer(v4, v6);
    let how = Options { timeout: ICMP_TIMEOUT, ..Options::default() };
    let seen = look(&segment.client(), &net::targets(), &how).unwrap();
    assert_met(format!("unreachable:{code}").parse().unwrap(), &seen);
    for other in ["host", "net", "port", "admin-prohibited"].into_iter().filter(|other| *other != code) {
        assert!(!judge(format!("unreachable:{other}").parse().unwrap(), &seen).met, "{code} taken for {other}");
    }
}

#[test]
fn a_connect_to_an_unplugged_warm_neighbour_times_out_in_the_kernels_time() {
    let segment = Segment::new();
    segment.pin_neighbours();
    segment.unplug();
    segment.assert_connects_time_out(net::targets());
}

#[test]
fn a_router_that_refuses_is_known_by_its_code() {
    let segment = Segment::new();
    segment.refuse_by_route("prohibit");
    let seen = look(&segment.client(), &net::targets(), &everything(BRIEF)).unwrap();
    assert!(!judge(Expect::DeadHost, &by_family(&seen, true)).met);
    for observation in by(&seen, Probe::Connect) {
        assert_eq!(observation.outcome, Outcome::errno("EACCES"), "{observation:#?}");
    }
    for observation in by(&seen, Probe::Idle) {
        assert!(matches!(observation.outcome, Outcome::Untried { .. }), "{observation:#?}");
    }
    let code = Expect::Unreachable(Some(Code::AdminProhibited));
    let attempts: Vec<_> = by(&seen, Probe::Connect).filter(|seen| seen.target.is_ipv6()).cloned().collect();
    assert_met(code, &attempts);
}

#[test]
fn a_peer_that_closes_without_an_answer_is_not_taken_for_one_that_answers() {
    let segment = Segment::new();
    let _server = segment.serve();
    let how = Options {
        timeout: DEADLINE,
        probes: vec![Probe::Connect],
        request: Request::Bytes(b"BYE\r\n\r\n".to_vec()),
        ..Options::default()
    };
    for observation in look(&segment.client(), &net::targets(), &how).unwrap() {
        assert_eq!(observation.outcome, Outcome::EndOfFile);
        assert_eq!(observation.summary(), "connected, end of file");
    }
}

#[test]
fn without_a_question_a_connection_is_all_that_is_seen() {
    let segment = Segment::new();
    let server = segment.serve();
    server.stop();
    let how =
        Options { timeout: DEADLINE, probes: vec![Probe::Connect], request: Request::Nothing, ..Options::default() };
    for observation in look(&segment.client(), &net::targets(), &how).unwrap() {
        assert_eq!(observation.outcome, Outcome::Connected);
    }
}

#[test]
fn pings_of_several_probes_at_once_do_not_hear_each_other() {
    let segment = Segment::new();
    let [v4, v6] = net::targets();
    let how = Options { timeout: BRIEF, probes: vec![Probe::Ping], ..Options::default() };
    let seen = look(&segment.client(), &[v4, v6, net::nobody()], &how).unwrap();
    let outcomes: Vec<_> = seen.iter().map(|observation| observation.outcome.clone()).collect();
    assert_eq!(outcomes, [Outcome::Answered, Outcome::Answered, Outcome::Silence]);
}

#[test]
fn a_watch_that_is_given_up_leaves_no_connection_open() {
    let segment = Segment::new();
    let _server = segment.serve();
    let ns = segment.client();
    let given_up = Watch::open(&ns, &net::targets(), &everything(BRIEF)).unwrap();
    assert_eq!(segment.established(), 4);
    drop(given_up);
    eventually("the connections are closed", || segment.established() == 0);
}

fn by_family(seen: &[Observation], v6: bool) -> Vec<Observation> {
    seen.iter().filter(|observation| observation.target.is_ipv6() == v6).cloned().collect()
}

#[test]
fn loopback_is_looked_at_without_hearing_oneself() {
    let segment = Segment::new();
    let ns = segment.client();
    let targets = ["127.0.0.1:1".parse().unwrap(), "[::1]:1".parse().unwrap()];
    let seen = look(&ns, &targets, &Options { timeout: ANSWER_TIMEOUT, ..Options::default() }).unwrap();
    assert_met(Expect::DeadProcess, &seen);
}

#[test]
fn the_connection_that_sends_does_so_in_any_timeout() {
    let segment = Segment::new();
    let _server = segment.serve();
    let how = Options { timeout: Duration::from_millis(20), probes: vec![Probe::Writing], ..Options::default() };
    for observation in look(&segment.client(), &net::targets(), &how).unwrap() {
        assert!(observation.sent > 0, "{observation:#?}");
    }
}
