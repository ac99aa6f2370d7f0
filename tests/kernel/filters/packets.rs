//! Which packets a fault is about: `--direction`, `--with`, `--proto`, ports.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use playdead::Code;
use playdead::fault::symptoms::signature::Expect;
use playdead::probe::{Options, Outcome, Probe, look};
use testkit::counters::matched_by_fault;
use testkit::net::places::at_all;
use testkit::net::view::{BRIEF, ICMP_TIMEOUT, assert_met};
use testkit::net::{At, OTHER_PORT, PORT, Segment, ip, targets};
use testkit::{DEADLINE, net, receive};

const HOST: &str = "10.99.0.2 fd99::2";
fn client_addresses(segment: &Segment) -> [IpAddr; 2] {
    let near = ["10.99.0.1", "fd99::1"];
    let far = ["10.98.0.1", "fd98::1"];
    (if segment.has(At::Router) { far } else { near }).map(|address| address.parse().unwrap())
}

fn bind(segment: &Segment, at: At, address: IpAddr) -> UdpSocket {
    segment.netns(at).run(|| UdpSocket::bind((address, 0))).unwrap().unwrap()
}

/// Datagrams arrive, or not, that are sent to the peer, and that are sent from it. One that is to arrive has time for it.
#[track_caller]
fn assert_passes(segment: &Segment, at: At, client: IpAddr, peer: IpAddr, expected: (bool, bool), what: &str) {
    let [here, there] = [bind(segment, At::Client, client), bind(segment, At::Peer, peer)];
    let arrives = |from: &UdpSocket, to: &UdpSocket, is_expected| {
        let send = || from.send_to(b"!", to.local_addr().unwrap()).unwrap();
        if is_expected {
            send();
            receive(to, DEADLINE).is_ok()
        } else {
            matched_by_fault(&segment.netns(at), send);
            receive(to, Duration::from_millis(50)).is_ok()
        }
    };
    let seen = (arrives(&here, &there, expected.0), arrives(&there, &here, expected.1));
    assert_eq!(seen, expected, "{what}, from {client} to {peer}");
}

/// toxiproxy#121, #479; litmus#3589: directions misled users. Here they are seen from the peer.
#[testkit::slow_test]
fn one_direction_is_cut_and_the_other_is_not() {
    at_all(|segment, at| {
        for (direction, expected) in [("to", (false, true)), ("from", (true, false)), ("both", (false, false))] {
            segment.playdead(at, &format!("dead-host {HOST} --direction {direction}"));
            for (client, peer) in client_addresses(segment).into_iter().zip(targets()) {
                assert_passes(segment, at, client, peer.ip(), expected, &format!("{direction} at {at:?}"));
            }
            segment.heal(at);
        }
        // A neighbour lookup that began during the fault may still fail, and then drops the datagrams that wait for it.
        for host in [At::Client, At::Peer, At::Router].into_iter().filter(|host| segment.has(*host)) {
            segment.inside(host, &["ip", "neigh", "flush", "all"]);
        }
        for (client, peer) in client_addresses(segment).into_iter().zip(targets()) {
            assert_passes(segment, at, client, peer.ip(), (true, true), &format!("healed at {at:?}"));
        }
    });
}

/// By the prefix of its own network a host means the others.
#[test]
fn a_prefix_does_not_mean_who_is_in_it_himself() {
    const ALL: &str = "10.99.0.0/24 fd99::/64";
    let ports = format!("10.99.0.0/24:{PORT} [fd99::/64]:{PORT}");
    let segment = Segment::new();
    let (_peer, _own) = (segment.serve(), segment.serve_at(At::Client));
    let own = client_addresses(&segment).map(|ip| SocketAddr::new(ip, PORT));
    for (line, expect) in [
        (format!("dead-host {ALL}"), Expect::DeadHost),
        (format!("unreachable {ALL} --code net"), Expect::Unreachable(Some(Code::Net))),
        (format!("dead-process {ports}"), Expect::DeadProcess),
        (format!("hung-process {ports}"), Expect::HungProcess),
        (format!("rebooted {ALL}"), Expect::Alive),
    ] {
        segment.unlimited_errors();
        let made = segment.playdead(At::Client, &line);
        assert!(made.contains("10.99.0.0/24") && !made.contains("10.99.0.2"), "{made}");
        let seen = match expect {
            Expect::Alive | Expect::DeadProcess => segment.probe_responsive(&targets()),
            Expect::Unreachable(_) => segment.look(ICMP_TIMEOUT, &targets()),
            _ => segment.look(BRIEF, &targets()),
        };
        assert_met(expect, &seen);
        assert_met(Expect::Alive, &segment.probe_responsive(&own));
        segment.playdead(At::Client, "heal --no-require-hits 10.99.0.0/24 fd99::/64");
        assert_eq!(segment.listed(At::Client), "", "{line}");
    }
}

/// etcd#17737: count per direction.
#[testkit::slow_test]
fn hits_are_counted_by_direction() {
    at_all(|segment, at| {
        segment.playdead(at, &format!("dead-host {HOST} --direction to --proto udp --name to"));
        segment.playdead(at, &format!("dead-host {HOST} --direction from --proto udp --name from"));
        let before = hits(segment, at);
        for (client, peer) in client_addresses(segment).into_iter().zip(targets()) {
            assert_passes(segment, at, client, peer.ip(), (false, false), &format!("{at:?}"));
        }
        let after = hits(segment, at);
        for (way, hits) in [("to", after.0 - before.0), ("from", after.1 - before.1)] {
            assert_eq!(hits, 2, "one datagram per IP version, {way} at {at:?}");
        }
    });
}

fn hits(segment: &Segment, at: At) -> (u64, u64) {
    let status = segment.status(at);
    let of = |way: &str| {
        let fault = status.iter().find(|fault| fault["name"] == way).unwrap();
        fault["hits"][way]["packets"].as_u64().unwrap()
    };
    (of("to"), of("from"))
}

/// cockroach#92991, #94614: partial partitions are missed.
#[testkit::slow_test]
fn only_the_named_other_ends_are_cut_off() {
    at_all(|segment, at| {
        let second: [IpAddr; 2] =
            if segment.has(At::Router) { ["10.98.0.3", "fd98::3"] } else { ["10.99.0.3", "fd99::3"] }
                .map(|address| address.parse().unwrap());
        let name = segment.name(At::Client);
        for (address, bits) in second.into_iter().zip([24, 64]) {
            let flag = if address.is_ipv6() { "nodad" } else { "noprefixroute" };
            ip(&["-n", &name, "addr", "add", &format!("{address}/{bits}"), "dev", "eth0", flag]);
        }
        let first = client_addresses(segment);
        for (client, peer) in second.into_iter().zip(targets()) {
            segment.ping_until_answered(&["-I", &client.to_string()], peer);
        }
        segment.playdead(at, &format!("dead-host {HOST} --with {} {}", first[0], first[1]));
        for (family, peer) in targets().into_iter().enumerate() {
            assert_passes(segment, at, first[family], peer.ip(), (false, false), &format!("{at:?}"));
            assert_passes(segment, at, second[family], peer.ip(), (true, true), &format!("{at:?}"));
        }
    });
}

#[testkit::slow_test]
fn only_the_named_protocol_is_cut() {
    at_all(|segment, at| {
        let _server = segment.serve();
        for (proto, blocked, spared) in [("tcp", Probe::Connect, Probe::Udp), ("udp", Probe::Udp, Probe::Connect)] {
            segment.playdead(at, &format!("dead-host {HOST} --proto {proto}"));
            let other = targets().map(|target| SocketAddr::new(target.ip(), OTHER_PORT));
            let how = Options { timeout: BRIEF, probes: vec![blocked], ..Options::default() };
            for seen in matched_by_fault(&segment.netns(at), || look(&segment.client(), &other, &how).unwrap()) {
                assert_eq!(seen.outcome, Outcome::Silence, "{proto} at {at:?}: {seen:#?}");
            }
            let how = Options { timeout: DEADLINE, probes: vec![spared, Probe::Ping], ..Options::default() };
            for seen in look(&segment.client(), &other, &how).unwrap() {
                assert_eq!(seen.outcome, Outcome::Answered, "{proto} at {at:?}: {seen:#?}");
            }
            segment.heal(at);
        }
    });
}

/// chaos-mesh#2272; pumba#130, #57: ports, ranges, several targets.
#[testkit::slow_test]
fn only_the_named_ports_are_cut() {
    at_all(|segment, at| {
        let _server = segment.serve();
        let before = PORT - 1;
        segment.playdead(at, &format!("dead-host 10.99.0.2:{before}-{PORT} [fd99::2]:{PORT} 10.99.0.77:1-65535"));
        let how = |probes| Options { timeout: BRIEF, probes, ..Options::default() };
        let probe = || look(&segment.client(), &targets(), &how(vec![Probe::Connect, Probe::Udp])).unwrap();
        for seen in matched_by_fault(&segment.netns(at), probe) {
            assert_eq!(seen.outcome, Outcome::Silence, "{at:?}: {seen:#?}");
        }
        let all = Options { timeout: DEADLINE, ..how(vec![Probe::Connect, Probe::Udp, Probe::Ping]) };
        for seen in look(&segment.client(), &net::other_port(), &all).unwrap() {
            assert_eq!(seen.outcome, Outcome::Answered, "{at:?}: {seen:#?}");
        }
    });
}
