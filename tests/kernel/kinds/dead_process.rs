//! `dead-process` beside a process that is really killed, from wherever the rule is written.

use std::io::ErrorKind;
use std::thread;

use playdead::fault::symptoms::signature::Expect;
use playdead::probe::{Observation, Outcome, Probe, What};
use playdead::{Fault, Kind, OpenConnections};
use testkit::net::capture::Capture;
use testkit::net::places::at_all;
use testkit::net::view::{BRIEF, assert_alike, assert_met, assert_only, by};
use testkit::net::{At, PORT, Segment, other_port, port_fault, targets};
use testkit::{eventually, tcp};

testkit::shell_tests!();

fn observe_kill(routed: bool) -> Vec<Observation> {
    let segment = Segment::of(routed);
    let server = segment.serve();
    segment.watch(BRIEF, || drop(server))
}

/// coreos/fleet#715, #1501, #1628: a stopped etcd and a dead machine are different things to the client.
#[testkit::slow_test]
fn to_the_client_it_is_kill_9_wherever_the_rules_are() {
    for routed in [false, true] {
        let real = observe_kill(routed);
        assert_only(Expect::DeadProcess, &real);
        for at in [At::Client, At::Peer, At::Switch, At::Router] {
            let segment = Segment::of(routed);
            if !segment.has(at) {
                continue;
            }
            let _server = segment.serve();
            let (seen, fault) = segment.watch_fault(BRIEF, at, &port_fault(PORT, Fault::dead_process));
            assert_only(Expect::DeadProcess, &seen);
            assert_alike(&format!("routed {routed}, at {at:?}"), &seen, &real);
            for (seen, real) in by(&seen, Probe::Writing).zip(by(&real, Probe::Writing)) {
                assert_eq!(read_and_written(seen), read_and_written(real), "{at:?}");
            }
            for seen in by(&seen, Probe::Connect).chain(by(&seen, Probe::Udp)).chain(by(&seen, Probe::UdpRecverr)) {
                assert_eq!(seen.outcome, Outcome::errno("ECONNREFUSED"));
            }
            assert_met(Expect::Alive, &segment.probe_responsive(&other_port()));
            segment.heal_fault(at, fault);
            segment.assert_alive();
        }
    }
}

/// What a connection saw in each direction. Whether the end is read before or after the next write is chance.
fn read_and_written(seen: &Observation) -> (Vec<&What>, Vec<&What>) {
    let written = |what: &&What| matches!(what, What::Connected | What::Sent | What::SendFailed { .. });
    seen.steps.iter().map(|step| &step.what).partition(written)
}

/// etcd's watch: an idle client must hear of it, and one in the middle of a stream.
#[test]
fn open_connections_end_at_once_idle_or_busy() {
    for at in [At::Client, At::Peer, At::Switch] {
        let segment = Segment::new();
        let _server = segment.serve();
        let idle = targets().map(|target| segment.connect(target));
        let busy = targets().map(|target| segment.stream(target));
        segment.wait_until_accepted();
        let _fault = segment.inject(at, &port_fault(PORT, Fault::dead_process));
        if at == At::Peer {
            // The server's kernel first retransmits what the rules have dropped since the commit.
            for stream in &busy {
                eventually("the EOF arrives", || tcp::drain(&mut stream.try_clone().unwrap()).1 == Ok(()));
            }
        }
        let mut all: Vec<_> = idle.into_iter().chain(busy).collect();
        for (number, stream) in all.iter_mut().enumerate() {
            // The EOF is there when `inject` returns. A killed process that has read everything closes, too.
            assert_eq!(tcp::drain(stream).1, Ok(()), "{at:?}, connection {number}");
            assert_eq!(tcp::write_after_eof(stream), ErrorKind::BrokenPipe, "{at:?}, connection {number}");
        }
    }
}

#[test]
fn open_connections_are_reset_if_told() {
    let reset = port_fault(PORT, |peer| Fault::new(Kind::DeadProcess(OpenConnections::Reset), peer));
    for at in [At::Client, At::Peer, At::Switch] {
        let segment = Segment::new();
        let _server = segment.serve();
        let (seen, _fault) = segment.watch_fault(BRIEF, at, &reset);
        for open in by(&seen, Probe::Idle).chain(by(&seen, Probe::Writing)) {
            assert_eq!(open.outcome, Outcome::errno("ECONNRESET"), "{at:?}: {open:#?}");
        }
    }
}

/// The refusal is on the wire what a closed port says, up to the last bit that is not random.
#[test]
fn the_rst_is_that_of_a_closed_port() {
    let real = rst_of(None);
    assert_eq!(real.len(), 2);
    for at in [At::Client, At::Peer, At::Switch] {
        assert_eq!(rst_of(Some(at)), real, "{at:?}");
    }
}

fn rst_of(at: Option<At>) -> Vec<String> {
    let segment = Segment::new();
    // With a rule there is a process that would have answered.
    let _alive = at.map(|at| (segment.inject(at, &port_fault(PORT, Fault::dead_process)), segment.serve()));
    let capture = Capture::start(&segment.client());
    for target in targets() {
        segment.assert_connect_is_refused(target);
    }
    capture.resets()
}

/// The peer has answered it already, and the answer comes after the process's death. Its own SYN comes no more here.
#[test]
fn who_is_connecting_when_the_process_dies_is_refused() {
    at_all(|segment, at| {
        let _server = segment.serve();
        let lose = |name: &str, hook: &str, flags: &str| {
            let chain = format!(
                "chain c {{ type filter hook {hook} priority -400; tcp flags & (syn | ack) == {flags} drop; }}"
            );
            segment.nft(At::Client, &format!("table inet {name} {{ {chain}; }}"));
        };
        lose("answers", "prerouting", "syn | ack");
        thread::scope(|scope| {
            let connecting = targets().map(|target| scope.spawn(move || segment.try_connect(target)));
            let half_open = || segment.inside(At::Peer, &["ss", "-Htn", "state", "syn-recv"]).lines().count();
            eventually("the peer has answered both SYNs", || half_open() == 2);
            lose("attempts", "output", "syn");
            let _fault = segment.inject(at, &port_fault(PORT, Fault::dead_process));
            segment.nft(At::Client, "delete table inet answers");
            for connect in connecting {
                assert_eq!(connect.join().unwrap().unwrap_err().kind(), ErrorKind::ConnectionRefused, "{at:?}");
            }
        });
    });
}

/// Only its old connections are gone.
#[test]
fn a_rebooted_client_is_refused_where_nobody_listens() {
    let segment = Segment::new();
    let client = Fault::rebooted("10.99.0.1").and("fd99::1");
    let _fault = segment.inject(At::Peer, &client);
    for target in targets() {
        segment.assert_connect_is_refused(target);
    }
}

/// FIDELITY: an ICMP refusal of TCP is slow; back to back, RSTs never are.
#[testkit::slow_test]
fn two_hundred_connects_in_a_row_are_each_refused_at_once() {
    for at in [At::Client, At::Peer, At::Switch] {
        let segment = Segment::new();
        let _fault = segment.inject(at, &port_fault(PORT, Fault::dead_process));
        for _ in 0..100 {
            for target in targets() {
                segment.assert_connect_is_refused(target);
            }
        }
    }
}
