//! A process fault spares other programs.

use std::fs;
use std::io::{ErrorKind, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};

use playdead::{Fault, Netns};
use testkit::cgroup::{Service, forbid_moves};
use testkit::counters::matched_by_fault;
use testkit::net::{At, PORT, Segment, port_fault};
use testkit::{DEADLINE, tcp};

testkit::shell_tests!();

const PLACES: [At; 3] = [At::Client, At::Switch, At::Peer];

/// Starts another server on the client's host.
fn listen(segment: &Segment, address: &str) -> (TcpListener, SocketAddr) {
    let address = address.parse().unwrap();
    (segment.client().run(|| TcpListener::bind(address)).unwrap().unwrap(), address)
}

/// Connects from the peer's host as another program, which runs as root like the peer's process.
fn connect_as_bystander(segment: &Segment, to: SocketAddr) -> Result<TcpStream, ErrorKind> {
    segment.netns(At::Peer).run(|| TcpStream::connect_timeout(&to, DEADLINE)).unwrap().map_err(|error| error.kind())
}

#[testkit::slow_test]
fn other_programs_reach_the_same_port_on_another_host() {
    for at in PLACES {
        for fault in [port_fault(PORT, Fault::dead_process), port_fault(PORT, Fault::hung_process)] {
            let segment = Segment::new();
            let _server = segment.serve();
            let (listener, other) = listen(&segment, "10.99.0.1:2379");
            let _client = segment.connect("10.99.0.2:2379".parse().unwrap());
            let mut established = connect_as_bystander(&segment, other).unwrap();
            let (mut accepted, _) = listener.accept().unwrap();
            let _fault = segment.inject(at, &fault);
            established.write_all(b"?").unwrap();
            assert_eq!(tcp::read(&mut accepted), Ok(1), "{at:?}");
            assert_eq!(connect_as_bystander(&segment, other).err(), None, "{at:?}");
        }
    }
}

#[test]
fn without_evidence_no_outgoing_connection_is_blocked() {
    forbid_moves();
    for at in [At::Switch, At::Peer] {
        let segment = Segment::new();
        let _server = segment.serve();
        let (_listener, other) = listen(&segment, "10.99.0.1:2379");
        let fault = segment.inject(at, &port_fault(PORT, Fault::dead_process));
        assert_eq!(connect_as_bystander(&segment, other).err(), None, "{at:?}");
        assert!(at != At::Peer || fault.notes().concat().contains("add --connects-to"), "{:?}", fault.notes());
    }
}

#[test]
fn a_server_that_the_process_and_another_program_use_stays_reachable() {
    forbid_moves();
    for at in PLACES {
        let segment = Segment::new();
        let mut server = segment.serve();
        let (listener, shared) = listen(&segment, "10.99.0.1:5432");
        assert_eq!(server.tell(&format!("connect {shared}")), "Ok(0)");
        let (mut of_process, _) = listener.accept().unwrap();
        let mut bystander = connect_as_bystander(&segment, shared).unwrap();
        let (mut of_bystander, _) = listener.accept().unwrap();
        let fault = segment.inject(at, &port_fault(PORT, Fault::dead_process));
        let is_reported = |note: &String| note.contains("can still") && note.contains("5432");
        assert!(fault.notes().iter().any(is_reported), "{at:?}: {:?}", fault.notes());
        assert_eq!(tcp::read(&mut of_process), Ok(0), "{at:?}");
        bystander.write_all(b"?").unwrap();
        assert_eq!(tcp::read(&mut of_bystander), Ok(1), "{at:?}");
        assert_eq!(connect_as_bystander(&segment, shared).err(), None, "{at:?}");
    }
}

#[test]
fn a_shared_user_loses_only_the_endpoints_of_the_process_and_a_note_lists_them() {
    forbid_moves();
    let segment = Segment::new();
    let mut server = segment.serve();
    let [(_used, used), (_unused, unused)] = ["[fd99::1]:5432", "10.99.0.1:5432"].map(|at| listen(&segment, at));
    assert_eq!(server.tell(&format!("connect {used}")), "Ok(0)");
    let fault = segment.inject(At::Peer, &port_fault(PORT, Fault::dead_process));
    assert!(matches!(fault.notes(), [note] if note.contains("[fd99::1]:5432 are also")), "{:?}", fault.notes());
    assert_eq!(server.tell(&format!("connect {used}")), "Err(TimedOut)");
    assert_eq!(connect_as_bystander(&segment, unused).err(), None);
}

#[test]
fn a_rollback_restores_the_endpoints_of_a_shared_user() {
    forbid_moves();
    a_rollback_keeps_the_process_from_connecting();
}

#[test]
fn a_rollback_restores_the_cgroup_of_a_moved_process() {
    a_rollback_keeps_the_process_from_connecting();
}

fn a_rollback_keeps_the_process_from_connecting() {
    let segment = Segment::new();
    let mut server = segment.serve();
    let (_listener, used) = listen(&segment, "10.99.0.1:5432");
    assert_eq!(server.tell(&format!("connect {used}")), "Ok(0)");
    segment.playdead(At::Peer, "dead-process 10.99.0.2:2379");
    let output = segment.run(At::Peer, "hush 10.99.0.2:2379 --replace --then false");
    assert!(String::from_utf8_lossy(&output.stderr).contains("rolled back"), "{output:?}");
    assert_eq!(server.tell(&format!("connect {used}")), "Err(TimedOut)");
}

#[test]
fn a_process_with_its_own_user_cannot_connect_anywhere_while_others_can() {
    forbid_moves();
    only_the_process_cannot_connect(54321);
}

#[test]
fn a_moved_process_cannot_connect_anywhere_while_others_of_its_user_can() {
    only_the_process_cannot_connect(0);
}

fn only_the_process_cannot_connect(user: u32) {
    let segment = Segment::new();
    let mut server = segment.serve();
    assert_eq!(server.tell(&format!("setuid {user}")), "Ok(0)");
    let fault = segment.inject(At::Peer, &port_fault(PORT, Fault::dead_process));
    assert!(!fault.notes().concat().contains("connect"), "{:?}", fault.notes());
    for address in ["10.99.0.1:2379", "[fd99::1]:5432"] {
        let (_listener, to) = listen(&segment, address);
        let connect = matched_by_fault(&segment.netns(At::Peer), || server.tell(&format!("connect {to}")));
        assert_eq!(connect, "Err(TimedOut)", "{to}");
        assert_eq!(connect_as_bystander(&segment, to).err(), None, "{to}");
    }
}

#[test]
fn a_user_unit_is_not_the_system_unit_of_the_same_name() {
    let segment = Segment::new();
    let server = segment.serve();
    let manager = Service::of(server.pid());
    let unit = format!("playdead-test-nested-{}.service", fastrand::u32(..));
    let nested = manager.0.join(&unit);
    fs::create_dir(&nested).unwrap();
    fs::write(nested.join("cgroup.procs"), server.pid().to_string()).unwrap();
    let result = Fault::dead_process(format!("unit:{unit}")).inject(&Netns::named(&segment.name(At::Peer)).unwrap());
    drop(server);
    fs::remove_dir(nested).unwrap();
    assert!(result.unwrap_err().to_string().contains("is not running"));
}
