//! `Connections::Open` and `New`: a NAT, load balancer or firewall that forgot its connections, and one that takes no more.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use playdead::{Connections, Fault};
use socket2::{Domain, SockRef, Type};
use testkit::counters::{matched_by_fault, without_retransmits};
use testkit::net::view::BRIEF;
use testkit::net::{At, PORT, Segment, at_port, host_fault, port_fault, targets};
use testkit::{concurrently, receive, tcp};

const EVERYWHERE: [At; 3] = [At::Client, At::Peer, At::Switch];

/// What a client observes when it sends a request.
#[derive(Debug, Clone, Copy)]
enum Reply {
    Answer,
    Eof,
    Silence,
    ConnectRefused,
    ConnectSilent,
}

/// Sends a request on `open`, or else on a new connection, and asserts the reply.
fn assert_reply(segment: &Segment, at: At, target: SocketAddr, open: Option<TcpStream>, expected: Reply) {
    let request = || {
        let mut stream = open.unwrap_or_else(|| without_retransmits(&segment.client(), || segment.connect(target)));
        stream.write_all(b"GET / HTTP/1.1\r\n\r\n").unwrap();
        // Without this, its retransmits would count for the next request.
        SockRef::from(&stream).set_linger(Some(Duration::ZERO)).unwrap();
        stream
    };
    match expected {
        Reply::Answer => assert!(tcp::read(&mut request()).unwrap() > 0, "{at:?} {target}"),
        Reply::Eof => assert_eq!(tcp::read(&mut request()), Ok(0), "{at:?} {target}"),
        Reply::Silence => tcp::assert_no_reply(&mut matched_by_fault(&segment.netns(at), request)),
        Reply::ConnectRefused => segment.assert_connect_is_refused(target),
        Reply::ConnectSilent => segment.assert_connect_is_silent(at, target),
    }
}

/// Asserts the replies on a connection that was open before the fault, and on a new one.
fn assert_old_and_new(fault: &Fault, old: Reply, new: Reply) {
    println!("{fault:?}");
    concurrently(EVERYWHERE, |at| {
        let segment = Segment::new();
        let _server = segment.serve();
        let mut open = targets().map(|target| segment.connect(target));
        for stream in &mut open {
            stream.write_all(b"?").unwrap();
            assert!(tcp::read(stream).unwrap() > 0);
        }
        let fault = segment.inject(at, fault);
        for (target, open) in targets().into_iter().zip(open) {
            assert_reply(&segment, at, target, Some(open), old);
            assert_reply(&segment, at, target, None, new);
        }
        segment.heal_fault(at, fault);
        segment.assert_alive();
    });
}

#[testkit::slow_test]
fn only_open_connections_are_forgotten() {
    for (fault, old) in [
        (host_fault(Fault::dead_host), Reply::Silence),
        (port_fault(PORT, Fault::hung_process), Reply::Silence),
        (port_fault(PORT, Fault::dead_process), Reply::Eof),
    ] {
        assert_old_and_new(&fault.connections(Connections::Open), old, Reply::Answer);
    }
}

#[testkit::slow_test]
fn only_new_connections_fail() {
    for (fault, new) in [
        (host_fault(Fault::dead_host), Reply::ConnectSilent),
        (port_fault(PORT, Fault::hung_process), Reply::Silence),
        (port_fault(PORT, Fault::dead_process), Reply::ConnectRefused),
    ] {
        assert_old_and_new(&fault.connections(Connections::New), Reply::Answer, new);
    }
}

/// Go's servers listen by MPTCP where they can, and BGP's use TCP-MD5.
#[test]
fn a_connection_that_only_its_ends_can_end_is_not_said_to_have_ended() {
    const MPTCP: i32 = 262;
    let segment = Segment::new();
    // Some kernels start a namespace with MPTCP off.
    for at in [At::Client, At::Peer] {
        segment.sysctl(at, "net.mptcp.enabled=1");
    }
    let [target, _] = at_port(4444);
    let open = || socket2::Socket::new(Domain::IPV4, Type::STREAM, Some(MPTCP.into())).unwrap();
    let listener = segment.netns(At::Peer).run(open).unwrap();
    listener.bind(&target.into()).unwrap();
    listener.listen(1).unwrap();
    let client = segment.client().run(open).unwrap();
    client.connect(&target.into()).unwrap();
    let _accepted = listener.accept().unwrap();
    for at in [At::Client, At::Peer] {
        let output = segment.run(at, &format!("dead-process {target}"));
        let (said, noted) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        assert!(!said.contains("closed"), "{at:?}: {said}");
        assert!(noted.contains("cannot close 1 connection using MPTCP or TCP-MD5"), "{at:?}: {noted}");
        assert_eq!(receive(&client, BRIEF), Err(ErrorKind::WouldBlock), "{at:?}");
        segment.heal(at);
    }
    // Beside a server without it MPTCP is plain TCP.
    let _server = segment.serve();
    let [target, _] = targets();
    let mut client = segment.client().run(open).unwrap();
    client.connect(&target.into()).unwrap();
    segment.wait_until_accepted();
    let said = segment.playdead(At::Client, &format!("dead-process {target}"));
    assert!(said.contains("1 open connection closed"), "{said}");
    assert_eq!(client.read(&mut [0; 9]).unwrap(), 0);
}
