//! What the probes report of real failures, and when, where kernel timers decide.

use std::time::Duration;

use playdead::fault::symptoms::signature::Expect;
use playdead::fault::symptoms::verdict::judge;
use playdead::probe::{Observation, Options, Outcome, Probe, Watch, What, look};
use testkit::concurrently;
use testkit::net::view::{BRIEF, assert_met, assert_only, by};
use testkit::net::{self, Segment};

/// The probes that `playdead probe` runs only on request.
const UNUSUAL: [Probe; 4] = [Probe::PollConnect, Probe::UserTimeout, Probe::Keepalive, Probe::RawPing];

/// nextest runs each timing test alone, so these cases, which mostly wait, run concurrently in one test.
#[testkit::slow_test]
fn probes_report_the_kernel_timers_of_real_failures() {
    let cases: [fn(); 10] = [
        the_times_of_an_event_that_takes_long_count_from_its_start,
        a_cold_neighbour_that_is_unplugged_is_a_host_unreachable_after_its_three_solicitations,
        a_raw_socket_hears_that_a_cold_neighbour_does_not_answer,
        the_unusual_probes_know_a_healthy_peer,
        the_unusual_probes_know_a_stopped_peer,
        the_unusual_probes_know_a_killed_process,
        a_rebooted_machine_resets_a_connection_when_its_keepalive_asks,
        an_unplugged_peer_is_given_up_by_keepalive_and_user_timeout,
        a_hushed_peer_is_given_up_by_timers_and_answers_a_raw_ping,
        the_unusual_probes_tell_the_codes_of_a_refusal_apart,
    ];
    concurrently(cases, |case| case());
}

/// Looks at a failure by the unusual probes.
fn unusual(segment: &Segment, event: impl FnOnce()) -> Vec<Observation> {
    let how = Options { probes: UNUSUAL.to_vec(), ..Options::default() };
    let ns = segment.client();
    let mut watch = Watch::open(&ns, &net::targets(), &how).unwrap();
    segment.wait_until_accepted();
    watch.event();
    event();
    watch.finish().unwrap()
}

/// An unusual probe of each family ended so, in this span of milliseconds.
#[track_caller]
fn assert_ends(seen: &[Observation], probe: Probe, outcome: &Outcome, took: std::ops::Range<f64>) {
    for observation in by(seen, probe) {
        assert_eq!(&observation.outcome, outcome, "{observation:#?}");
        // The keepalive timer runs from the handshake, which was before the event.
        let timer_start = if probe == Probe::Keepalive { observation.started_ms } else { 0.0 };
        assert!(took.contains(&(observation.took_ms - timer_start)), "{observation:#?}");
    }
}

fn polled(observation: &Observation) -> Option<&str> {
    observation.steps.iter().find_map(|step| match &step.what {
        What::Polled { events } => Some(events.as_str()),
        _ => None,
    })
}

fn the_times_of_an_event_that_takes_long_count_from_its_start() {
    let segment = Segment::new();
    let server = segment.serve();
    let seen = segment.watch(BRIEF, || {
        std::thread::sleep(Duration::from_millis(300));
        drop(server);
        std::thread::sleep(Duration::from_millis(300));
    });
    assert_met(Expect::DeadProcess, &seen);
    for observation in by(&seen, Probe::Idle) {
        assert!((300.0..490.0).contains(&observation.took_ms), "{observation:#?}");
        assert!(observation.started_ms < 0.0);
    }
    for observation in by(&seen, Probe::Connect) {
        assert!(observation.started_ms >= 600.0 && observation.took_ms < 600.0, "{observation:#?}");
    }
}

fn a_cold_neighbour_that_is_unplugged_is_a_host_unreachable_after_its_three_solicitations() {
    let segment = Segment::new();
    segment.unplug();
    segment.forget_neighbours();
    let how = Options { timeout: Duration::from_millis(4500), ..Options::default() };
    let seen = look(&segment.client(), &net::targets(), &how).unwrap();
    assert_met(Expect::DeadHost, &seen);
    for observation in by(&seen, Probe::Connect) {
        assert_eq!(observation.outcome, Outcome::errno("EHOSTUNREACH"));
        assert!((1900.0..4000.0).contains(&observation.took_ms), "{observation:#?}");
    }
    for observation in by(&seen, Probe::UdpRecverr) {
        assert_eq!(observation.outcome, Outcome::errno("EHOSTUNREACH"), "{observation:#?}");
    }
}

/// The host's own stack says so, to a raw socket as to everybody.
fn a_raw_socket_hears_that_a_cold_neighbour_does_not_answer() {
    let segment = Segment::new();
    segment.unplug();
    segment.forget_neighbours();
    let how = Options { timeout: Duration::from_millis(4500), probes: vec![Probe::RawPing], ..Options::default() };
    let seen = look(&segment.client(), &net::targets(), &how).unwrap();
    assert_met(Expect::DeadHost, &seen);
    for observation in &seen {
        assert!(matches!(observation.outcome, Outcome::IcmpError { .. }), "{observation:#?}");
        assert!((1900.0..4000.0).contains(&observation.took_ms), "{observation:#?}");
    }
}

fn the_unusual_probes_know_a_healthy_peer() {
    let segment = Segment::new();
    let _server = segment.serve();
    assert_met(Expect::Alive, &unusual(&segment, || {}));
}

fn the_unusual_probes_know_a_stopped_peer() {
    let segment = Segment::new();
    let server = segment.serve();
    let seen = unusual(&segment, || server.stop());
    assert_met(Expect::HungProcess, &seen);
    assert!(by(&seen, Probe::PollConnect).all(|seen| polled(seen) == Some("POLLOUT")), "{seen:#?}");
    assert_ends(&seen, Probe::UserTimeout, &Outcome::Acknowledged, 2000.0..3500.0);
    assert_ends(&seen, Probe::Keepalive, &Outcome::Silence, 2400.0..3500.0);
}

fn the_unusual_probes_know_a_killed_process() {
    let segment = Segment::new();
    let server = segment.serve();
    let seen = unusual(&segment, || drop(server));
    assert_only(Expect::DeadProcess, &seen);
    for connect in by(&seen, Probe::PollConnect) {
        assert_eq!(polled(connect), Some("POLLIN|POLLOUT|POLLERR|POLLHUP"), "{connect:#?}");
    }
}

fn a_rebooted_machine_resets_a_connection_when_its_keepalive_asks() {
    let segment = Segment::new();
    let server = segment.serve();
    let mut again = None;
    let seen = unusual(&segment, || again = Some(segment.reboot(server)));
    assert_only(Expect::Rebooted, &seen);
    assert_ends(&seen, Probe::Keepalive, &Outcome::errno("ECONNRESET"), 900.0..1300.0);
}

fn an_unplugged_peer_is_given_up_by_keepalive_and_user_timeout() {
    let segment = Segment::new();
    let _server = segment.serve();
    let seen = unusual(&segment, || segment.unplug());
    assert_only(Expect::DeadHost, &seen);
    assert_ends(&seen, Probe::UserTimeout, &Outcome::errno("ETIMEDOUT"), 1000.0..2000.0);
    assert_ends(&seen, Probe::Keepalive, &Outcome::errno("ETIMEDOUT"), 1900.0..2400.0);
    assert_ends(&seen, Probe::RawPing, &Outcome::Silence, 1900.0..2500.0);
}

fn a_hushed_peer_is_given_up_by_timers_and_answers_a_raw_ping() {
    let segment = Segment::new();
    let server = segment.serve();
    segment.drop_refusals_on_peer();
    assert_only(Expect::Hush, &unusual(&segment, || drop(server)));
}

/// What ends an open connection after its user timeout is the errno of the last ICMP error; a keepalive's question is
/// about a byte before the window, so the error about it is not believed.
fn the_unusual_probes_tell_the_codes_of_a_refusal_apart() {
    let codes = [
        ("host", "host-unreachable", "addr-unreachable"),
        ("net", "net-unreachable", "no-route"),
        ("port", "port-unreachable", "port-unreachable"),
        ("protocol", "prot-unreachable", "port-unreachable"),
        ("admin-prohibited", "admin-prohibited", "admin-prohibited"),
    ];
    std::thread::scope(|scope| {
        for (code, v4, v6) in codes {
            scope.spawn(move || assert_unusual_refusal(code, v4, v6));
        }
    });
}

fn assert_unusual_refusal(code: &str, v4: &str, v6: &str) {
    let segment = Segment::new();
    let _server = segment.serve();
    let seen = unusual(&segment, || segment.reject_on_peer(v4, v6));
    assert_met(format!("unreachable:{code}").parse().unwrap(), &seen);
    assert_met(Expect::Unreachable(None), &seen);
    for other in ["host", "net", "port", "protocol", "admin-prohibited"].into_iter().filter(|other| *other != code) {
        assert!(!judge(format!("unreachable:{other}").parse().unwrap(), &seen).met, "{code} taken for {other}");
    }
    for other in ["alive", "dead-host", "dead-process", "hush", "hung-process", "rebooted"] {
        assert!(!judge(other.parse().unwrap(), &seen).met, "{code} taken for {other}: {seen:#?}");
    }
    assert_ends(&seen, Probe::Keepalive, &Outcome::errno("ETIMEDOUT"), 1900.0..2400.0);
}
