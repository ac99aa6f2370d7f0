//! `dead-host` is silent wherever its rules are. `timing::unplugged` compares it with the real failure.

use std::io::Write;
use std::net::SocketAddr;
use std::process::Command;
use std::thread;

use playdead::Fault;
use playdead::fault::symptoms::signature::Expect;
use testkit::counters::{matched_by_fault, without_retransmits};
use testkit::net::places::DEAD_HOST_PLACES;
use testkit::net::view::assert_met;
use testkit::net::{At, PORT, Segment, host_fault, ip, other_port, targets};
use testkit::{concurrently, tcp};

/// sts#48, chaosblade#1260, calico#2759: only new connections were cut. toxiproxy#465: healed, and still failing.
#[test]
fn a_stream_stops_within_a_round_trip_and_after_heal_a_connect_succeeds_at_once() {
    concurrently(DEAD_HOST_PLACES, |(routed, at)| {
        let segment = Segment::of(routed);
        let _server = segment.serve();
        let mut streams = targets().map(|target| segment.stream(target));
        for stream in &streams {
            stream.peek(&mut [0]).unwrap();
        }
        let fault = segment.inject(at, &host_fault(Fault::dead_host));
        matched_by_fault(&segment.netns(at), || {
            for stream in &mut streams {
                assert!(tcp::drain(stream).0 > 0, "{at:?}: earlier data is still readable");
            }
        });
        for stream in &mut streams {
            tcp::assert_no_reply(stream);
        }
        segment.heal_fault(at, fault);
        for target in targets() {
            without_retransmits(&segment.client(), || segment.connect(target));
        }
    });
}

/// Many datagrams, many pings, no error but those of a dead machine.
#[testkit::slow_test]
fn senders_of_datagrams_and_pings_hear_nothing() {
    thread::scope(|scope| {
        for (routed, at) in DEAD_HOST_PLACES {
            scope.spawn(move || {
                let segment = Segment::of(routed);
                let _fault = segment.inject(at, &host_fault(Fault::dead_host));
                for target in targets().into_iter().chain(other_port()) {
                    matched_by_fault(&segment.netns(at), || send_many(&segment, target, 300));
                }
                for target in targets() {
                    ping_in_vain(&segment, &target.ip().to_string());
                }
            });
        }
    });
}

fn send_many(segment: &Segment, target: SocketAddr, number: usize) {
    for recverr in [false, true] {
        let socket = segment.datagrams(target);
        if recverr && target.is_ipv4() {
            nix::sys::socket::setsockopt(&socket, nix::sys::socket::sockopt::Ipv4RecvErr, &true).unwrap();
        } else if recverr {
            nix::sys::socket::setsockopt(&socket, nix::sys::socket::sockopt::Ipv6RecvErr, &true).unwrap();
        }
        for i in 0..number {
            assert_eq!(socket.send(&[0; 1200]).unwrap_or_else(|error| panic!("{target} {i}: {error}")), 1200);
        }
    }
}

/// `ping` writes "Operation not permitted" on standard error if its sending fails.
fn ping_in_vain(segment: &Segment, address: &str) {
    let client = segment.name(At::Client);
    let ping = ["netns", "exec", &client, "ping", "-n", "-c", "5", "-i", "0.05", "-W", "0.2", address];
    let output = Command::new("ip").args(ping).output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.contains("5 packets transmitted, 0 received") && !said.contains("error"), "{said}");
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
}

#[test]
fn a_peer_on_loopback_is_silent_for_everyone_there() {
    let segment = Segment::new();
    let _server = segment.serve_at(At::Client);
    let loopback = ["127.0.0.1", "::1"].map(|ip| SocketAddr::new(ip.parse().unwrap(), PORT));
    assert_met(Expect::Alive, &segment.probe_responsive(&loopback));
    let fault = segment.inject(At::Client, &Fault::dead_host("127.0.0.1").and("::1"));
    let seen = segment.probe_faulty(At::Client, &loopback);
    assert_met(Expect::DeadHost, &seen);
    segment.assert_connects_time_out(loopback);
    for target in loopback {
        send_many(&segment, target, 100);
    }
    segment.heal_fault(At::Client, fault);
    assert_met(Expect::Alive, &segment.probe_responsive(&loopback));
}

/// The route moves to a device that did not exist when the fault was made.
#[test]
fn a_device_that_appears_while_the_fault_is_in_force_is_silent_too() {
    let segment = Segment::new();
    let _server = segment.serve();
    let fault = segment.inject(At::Client, &host_fault(Fault::dead_host));
    let (client, switch) = (segment.name(At::Client), segment.name(At::Switch));
    ip(&["-n", &client, "link", "add", "eth1", "type", "veth", "peer", "name", "c1", "netns", &switch]);
    ip(&["-n", &switch, "link", "set", "c1", "master", "br0", "up"]);
    ip(&["-n", &client, "link", "set", "eth0", "down"]);
    ip(&["-n", &client, "link", "set", "eth1", "up"]);
    ip(&["-n", &client, "addr", "add", "10.99.0.3/24", "dev", "eth1"]);
    ip(&["-n", &client, "addr", "add", "fd99::3/64", "dev", "eth1", "nodad"]);
    segment.pin_neighbours_on("eth1");
    let seen = segment.probe_faulty(At::Client, &targets());
    assert_met(Expect::DeadHost, &seen);
    segment.assert_connects_time_out(targets());
    for target in targets() {
        send_many(&segment, target, 100);
        ping_in_vain(&segment, &target.ip().to_string());
    }
    segment.heal_fault(At::Client, fault);
    let mut stream = segment.connect(targets()[0]);
    stream.write_all(b"GET / HTTP/1.1\r\n\r\n").unwrap();
}
