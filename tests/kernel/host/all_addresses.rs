//! A machine that dies on its own: all of it, and not only one of its addresses.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, UdpSocket};

use nix::sys::socket::{setsockopt, sockopt};
use playdead::Fault;
use testkit::counters::matched_by_fault;
use testkit::net::view::BRIEF;
use testkit::net::{At, Segment, host_fault, ip, targets};
use testkit::{eventually, receive};

const GROUP: Ipv4Addr = Ipv4Addr::new(224, 0, 0, 18);

/// A keepalived master that seemed dead heard its backup, and took the address back.
#[test]
fn a_machine_that_is_dead_hears_nothing_that_is_sent_to_all() {
    let segment = Segment::new();
    let hearing = |port: u16| {
        let socket = segment.netns(At::Peer).run(|| UdpSocket::bind(("0.0.0.0", port))).unwrap().unwrap();
        socket.join_multicast_v4(&GROUP, &Ipv4Addr::new(10, 99, 0, 2)).unwrap();
        socket
    };
    let (group, all) = (hearing(9001), hearing(9002));
    let sender = segment.client().run(|| UdpSocket::bind("10.99.0.1:0")).unwrap().unwrap();
    sender.set_broadcast(true).unwrap();
    let hears = || {
        sender.send_to(b"group", (GROUP, 9001)).unwrap();
        sender.send_to(b"all", "10.99.0.255:9002").unwrap();
        [&group, &all].map(|socket| receive(socket, BRIEF))
    };
    assert_eq!(hears(), [Ok(5), Ok(3)]);
    let fault = segment.inject(At::Peer, &host_fault(Fault::dead_host));
    assert_eq!(matched_by_fault(&segment.netns(At::Peer), hears), [Err(ErrorKind::WouldBlock); 2]);
    segment.heal_fault(At::Peer, fault);
    assert_eq!(hears(), [Ok(5), Ok(3)]);
}

/// keepalived announces an address by a packet socket, which passes no hook for ARP.
#[test]
fn a_machine_that_is_dead_announces_no_address() {
    let segment = Segment::new();
    // An answer that nobody has asked for: the peer is at this link-layer address now.
    let announce = |last: u8| {
        let script = format!(
            "import socket; s = socket.socket(socket.AF_PACKET, socket.SOCK_RAW); s.bind(('eth0', 0)); \
             own = bytes([2, 0, 0, 0, 0, {last}]); ip = bytes([10, 99, 0, 2]); \
             s.send(b'\\xff' * 6 + own + bytes([8, 6, 0, 1, 8, 0, 6, 4, 0, 2]) + own + ip + own + ip)"
        );
        segment.inside(At::Peer, &["/usr/bin/python3", "-c", &script]);
    };
    let is_believed = |last: u8| {
        let known = ip(&["-n", &segment.name(At::Client), "neigh", "show", "10.99.0.2"]);
        known.contains(&format!("02:00:00:00:00:{last:02x}"))
    };
    // The client's own ARP requests can restore the real address.
    let announce_until_believed = |last| {
        eventually("the client has the new address", || {
            announce(last);
            is_believed(last)
        });
    };
    announce_until_believed(0x21);
    let fault = segment.inject(At::Peer, &Fault::dead_host("10.99.0.2"));
    matched_by_fault(&segment.netns(At::Peer), || announce(0x22));
    assert!(!is_believed(0x22));
    segment.heal_fault(At::Peer, fault);
    announce_until_believed(0x23);
}

#[test]
fn what_else_the_machine_has_is_named() {
    let segment = Segment::new();
    ip(&["-n", &segment.name(At::Peer), "addr", "add", "10.99.0.50/24", "dev", "eth0"]);
    segment.ping_until_answered(&["-n"], ([10, 99, 0, 50], 0).into());
    for at in [At::Client, At::Peer] {
        let said = segment.inject(at, &Fault::dead_host("10.99.0.2")).notes().concat();
        assert!(said.contains("still reachable at "), "{at:?}: {said}");
        assert!(said.contains("10.99.0.50") && said.contains("fd99::2"), "{at:?}: {said}");
        let all = host_fault(Fault::dead_host).and("10.99.0.50");
        assert!(!segment.inject(at, &all).notes().concat().contains("still reachable"));
    }
}

/// `traceroute` and `mtr` find the routers before a dead machine.
#[test]
fn routers_before_a_dead_machine_answer() {
    let segment = Segment::routed();
    // What comes back of a datagram that lives so long.
    let comes_back = |hops: u8| {
        targets().map(|target| {
            let from = if target.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
            let socket = segment.client().run(|| UdpSocket::bind(from)).unwrap().unwrap();
            if target.is_ipv4() {
                setsockopt(&socket, sockopt::Ipv4RecvErr, &true).unwrap();
                setsockopt(&socket, sockopt::Ipv4Ttl, &hops.into()).unwrap();
            } else {
                setsockopt(&socket, sockopt::Ipv6RecvErr, &true).unwrap();
                setsockopt(&socket, sockopt::Ipv6Ttl, &hops.into()).unwrap();
            }
            socket.connect(target).unwrap();
            socket.send(b"probe").unwrap();
            receive(&socket, BRIEF)
        })
    };
    let both = |hops| [comes_back(hops), comes_back(64)];
    let simulated = [At::Client, At::Router, At::Peer].map(|at| {
        let fault = segment.inject(at, &host_fault(Fault::dead_host));
        let seen = matched_by_fault(&segment.netns(at), || both(1));
        segment.heal_fault(at, fault);
        seen
    });
    segment.unplug();
    let real = both(1);
    assert_eq!(real, [[Err(ErrorKind::HostUnreachable); 2], [Err(ErrorKind::WouldBlock); 2]]);
    assert_eq!(simulated, [real; 3]);
}
