//! `Connections::Open` and `New`: a NAT, load balancer or firewall that forgot its connections, and one that takes no more.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::thread;

use playdead::{Connections, Fault};
use socket2::{Domain, Type};
use testkit::net::view::BRIEF;
use testkit::net::{At, PORT, Segment, at_port, host_fault, port_fault, targets};

const EVERYWHERE: [At; 3] = [At::Client, At::Peer, At::Switch];

/// Asks once; gives how many bytes came, or what went wrong.
fn ask(stream: &mut TcpStream) -> Result<usize, ErrorKind> {
    stream.set_read_timeout(Some(BRIEF)).unwrap();
    stream.write_all(b"GET / HTTP/1.1\r\n\r\n").map_err(|error| error.kind())?;
    stream.read(&mut [0; 256]).map_err(|error| error.kind())
}

/// A connection that is opened now, and asked.
fn ask_anew(segment: &Segment, target: std::net::SocketAddr) -> Result<usize, ErrorKind> {
    let connect = || TcpStream::connect_timeout(&target, BRIEF);
    ask(&mut segment.client().run(connect).unwrap().map_err(|error| error.kind())?)
}

/// What becomes of a connection that was open when the fault began, and of one that is opened then.
fn old_and_new(at: At, fault: &Fault) -> Vec<[Result<usize, ErrorKind>; 2]> {
    let segment = Segment::new();
    let _server = segment.serve();
    let mut open = targets().map(|target| segment.connect(target));
    for stream in &mut open {
        assert!(ask(stream).is_ok_and(|bytes| bytes > 0));
    }
    let fault = segment.inject(at, fault);
    let seen = targets().iter().zip(&mut open).map(|(target, open)| [ask(open), ask_anew(&segment, *target)]).collect();
    segment.heal_fault(at, fault);
    segment.assert_alive();
    seen
}

fn for_each_place(check: impl Fn(At) + Sync) {
    let check = &check;
    thread::scope(|scope| {
        for at in EVERYWHERE {
            scope.spawn(move || check(at));
        }
    });
}

#[test]
fn only_open_connections_are_forgotten() {
    for_each_place(|at| {
        for fault in [host_fault(Fault::dead_host), port_fault(PORT, Fault::hung_process)] {
            for [old, new] in old_and_new(at, &fault.clone().connections(Connections::Open)) {
                assert_eq!(old, Err(ErrorKind::WouldBlock), "{at:?} {fault:?}");
                assert!(new.is_ok_and(|bytes| bytes > 0), "{at:?} {fault:?}: {new:?}");
            }
        }
        for [old, new] in old_and_new(at, &port_fault(PORT, Fault::dead_process).connections(Connections::Open)) {
            assert_eq!(old, Ok(0), "{at:?}");
            assert!(new.is_ok_and(|bytes| bytes > 0), "{at:?}: {new:?}");
        }
    });
}

#[test]
fn only_new_connections_fail() {
    for_each_place(|at| {
        for (fault, fails) in [
            (host_fault(Fault::dead_host), ErrorKind::TimedOut),
            (port_fault(PORT, Fault::hung_process), ErrorKind::WouldBlock),
            (port_fault(PORT, Fault::dead_process), ErrorKind::ConnectionRefused),
        ] {
            for [old, new] in old_and_new(at, &fault.clone().connections(Connections::New)) {
                assert!(old.is_ok_and(|bytes| bytes > 0), "{at:?} {fault:?}: {old:?}");
                assert_eq!(new, Err(fails), "{at:?} {fault:?}");
            }
        }
    });
}

/// Go's servers listen by MPTCP where they can, and BGP's use TCP-MD5.
#[test]
fn a_connection_that_only_its_ends_can_end_is_not_said_to_have_ended() {
    const MPTCP: i32 = 262;
    let segment = Segment::new();
    let [target, _] = at_port(4444);
    let open = || socket2::Socket::new(Domain::IPV4, Type::STREAM, Some(MPTCP.into())).unwrap();
    let listener = segment.netns(At::Peer).run(open).unwrap();
    listener.bind(&target.into()).unwrap();
    listener.listen(1).unwrap();
    let mut client = segment.client().run(open).unwrap();
    client.connect(&target.into()).unwrap();
    let _accepted = listener.accept().unwrap();
    for at in [At::Client, At::Peer] {
        let output = segment.run(at, &format!("dead-process {target}"));
        let (said, noted) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        assert!(!said.contains("ended"), "{at:?}: {said}");
        assert!(noted.contains("open connections that do not end: 1 (MPTCP or TCP-MD5"), "{at:?}: {noted}");
        client.set_read_timeout(Some(BRIEF)).unwrap();
        assert_eq!(client.read(&mut [0; 9]).map_err(|error| error.kind()), Err(ErrorKind::WouldBlock), "{at:?}");
        segment.heal(at);
    }
    // Beside a server without it MPTCP is plain TCP.
    let _server = segment.serve();
    let [target, _] = targets();
    let mut client = segment.client().run(open).unwrap();
    client.connect(&target.into()).unwrap();
    let said = segment.playdead(At::Client, &format!("dead-process {target}"));
    assert!(said.contains("1 open connection ended"), "{said}");
    assert_eq!(client.read(&mut [0; 9]).unwrap(), 0);
}
