//! A process is more than the port that it listens on: it has connections that it opened itself, and its own side of all.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{fs, thread};

use playdead::{Fault, Flap, Kind, Netns};
use testkit::cgroup::Service;
use testkit::cli::program;
use testkit::counters::matched_by_fault;
use testkit::net::server::{DATAGRAM_PORT, Server};
use testkit::net::{At, PORT, Segment, at_port, host_fault, port_fault, targets};
use testkit::{DEADLINE, eventually, receive, tcp};

/// The client's addresses, at the port on which the peer listens as well: they are members of one cluster.
fn members() -> [SocketAddr; 2] {
    ["10.99.0.1", "fd99::1"].map(|address| SocketAddr::new(address.parse().unwrap(), PORT))
}

/// The client's end of a connection that the peer's process opens.
fn opened_by_peer(segment: &Segment, server: &mut Server, to: SocketAddr) -> TcpStream {
    let listener = segment.client().run(|| TcpListener::bind(to)).unwrap().unwrap();
    assert_eq!(server.tell(&format!("connect {to}")), "Ok(0)");
    listener.accept().unwrap().0
}

/// How the client's end of it ends: what it reads, and what becomes of what it writes then.
fn end(client: &mut TcpStream) -> (Result<usize, ErrorKind>, ErrorKind) {
    (tcp::read(client), tcp::write_after_eof(client))
}

/// An etcd follower that is "dead" received all 20 later writes, by the stream that it had opened to its leader.
#[test]
fn connections_that_a_dead_process_opened_end_as_by_kill_9_and_it_opens_no_new_ones() {
    let real = {
        let segment = Segment::new();
        let mut server = segment.serve();
        let mut client = opened_by_peer(&segment, &mut server, members()[0]);
        drop(server);
        end(&mut client)
    };
    assert_eq!(real, (Ok(0), ErrorKind::BrokenPipe));
    for (at, is_service) in [(At::Client, false), (At::Peer, false), (At::Peer, true), (At::Switch, false)] {
        let segment = Segment::new();
        let mut server = segment.serve();
        let _service = if is_service { Some(Service::of(server.pid())) } else { None };
        for member in members() {
            let mut client = opened_by_peer(&segment, &mut server, member);
            let fault = segment.inject(at, &port_fault(PORT, Fault::dead_process));
            assert_eq!(end(&mut client), real, "{at:?}");
            // The process is not left with a connection that nobody else has.
            assert_eq!(server.tell("read"), "Err(ConnectionReset)", "{at:?}");
            let _listener = segment.client().run(|| TcpListener::bind(member)).unwrap().unwrap();
            let connect = matched_by_fault(&segment.netns(at), || server.tell(&format!("connect {member}")));
            assert_eq!(connect, "Err(TimedOut)", "{at:?}");
            segment.heal_fault(at, fault);
            assert_eq!(server.tell(&format!("connect {member}")), "Ok(0)", "{at:?}");
        }
    }
}

/// Once data has flowed, the client delays its ACK of the FIN. A kernel without the socket answers that with an RST.
#[test]
fn a_used_connection_that_a_dead_process_opened_is_not_reset_until_the_client_writes() {
    let end_of = |at: Option<At>, member: SocketAddr| {
        let segment = Segment::new();
        let mut server = segment.serve();
        let mut client = opened_by_peer(&segment, &mut server, member);
        assert_eq!(server.tell("write"), "Ok(1)");
        assert_eq!(tcp::read(&mut client), Ok(1));
        let _fault = at.map(|at| segment.inject(at, &port_fault(PORT, Fault::dead_process)));
        if at.is_none() {
            drop(server);
        }
        assert_eq!(tcp::read(&mut client), Ok(0), "{at:?}");
        thread::sleep(Duration::from_millis(250));
        assert!(client.peer_addr().is_ok(), "{at:?}: the connection was reset");
        tcp::write_after_eof(&mut client)
    };
    for member in members() {
        for at in [None, Some(At::Client), Some(At::Switch), Some(At::Peer)] {
            assert_eq!(end_of(at, member), ErrorKind::BrokenPipe, "{at:?}");
        }
    }
}

#[test]
fn a_close_that_outlasts_a_flaps_active_phase_spares_later_connections() {
    let segment = Segment::new();
    let mut server = segment.serve();
    let mut silent = opened_by_peer(&segment, &mut server, SocketAddr::new(members()[0].ip(), 7000));
    let no_acks = "table inet silent { chain out { type filter hook output priority 0; tcp sport 7000 drop; }; }";
    segment.inside(At::Client, &["nft", no_acks]);

    let flap = Flap::new().down(Duration::from_millis(100)).up(Duration::from_secs(600));
    let fault = port_fault(PORT, Fault::dead_process).flap(flap);
    let (_fault, mut later) = thread::scope(|scope| {
        let injection = scope.spawn(|| segment.inject(At::Peer, &fault));
        assert_eq!(tcp::read(&mut silent), Ok(0));
        let mut later = None;
        eventually("the active phase ends", || {
            later = segment.try_connect(targets()[0]).ok();
            later.is_some()
        });
        (injection.join().unwrap(), later.unwrap())
    });
    tcp::assert_no_reply(&mut later);
}

#[test]
fn connections_that_a_process_opened_hang_with_it_and_are_hushed_with_it() {
    let to = SocketAddr::new(members()[0].ip(), 7000);
    for kind in [Kind::HungProcess(None), Kind::Hush] {
        let segment = Segment::new();
        let mut server = segment.serve();
        let mut client = opened_by_peer(&segment, &mut server, to);
        let _fault = segment.inject(At::Peer, &Fault::new(kind, format!("pid:{}", server.pid())));
        let _alive = matched_by_fault(&segment.netns(At::Peer), || {
            if kind == Kind::Hush {
                drop(server);
                return None;
            }
            assert_eq!(server.tell("write"), "Ok(1)");
            Some(server)
        });
        tcp::assert_no_reply(&mut client);
    }
}

/// What a process had written before it died is in its kernel, and still comes.
#[testkit::slow_test]
fn a_slow_reader_gets_all_that_a_dead_process_had_written() {
    let read = |is_killed: bool, is_service: bool, target: SocketAddr| {
        let segment = Segment::new();
        let mut server = segment.serve();
        let _service = if is_service { Some(Service::of(server.pid())) } else { None };
        let mut client = segment.connect(target);
        client.set_read_timeout(Some(DEADLINE)).unwrap();
        client.write_all(b"MEGABYTE").unwrap();
        server.wait_until_written();
        let (_server, _fault) = if is_killed {
            drop(server);
            (None, None)
        } else {
            (Some(server), Some(segment.inject(At::Peer, &port_fault(PORT, Fault::dead_process))))
        };
        // The reader is slow: the peer has time to probe its closed window.
        thread::sleep(Duration::from_millis(300));
        let mut all = Vec::new();
        let end = client.read_to_end(&mut all).map_err(|error| error.kind());
        assert_eq!(segment.try_connect(target).unwrap_err().kind(), ErrorKind::ConnectionRefused);
        (end, all.len(), tcp::write_after_eof(&mut client))
    };
    for target in targets() {
        let killed = read(true, false, target);
        assert_eq!(killed, (Ok(1 << 20), 1 << 20, ErrorKind::BrokenPipe));
        for is_service in [false, true] {
            assert_eq!(read(false, is_service, target), killed, "{target}, as a service: {is_service}");
        }
    }
}

#[testkit::slow_test]
fn a_connection_that_is_newer_than_the_plan_also_gets_all_that_was_written() {
    let segment = Segment::new();
    let mut server = segment.serve();
    let at = (jiff::Timestamp::now() + Duration::from_secs(5)).to_string();
    let mut command = testkit::cli::playdead();
    command.args(["-v", "dead-process", "--netns", &segment.name(At::Peer), "10.99.0.2:2379", "--at", &at]);
    let mut playdead = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut log = BufReader::new(playdead.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(log.any(|line| line.contains("passed the safety checks")));
    let mut client = segment.connect(targets()[0]);
    client.set_read_timeout(Some(DEADLINE)).unwrap();
    client.write_all(b"MEGABYTE").unwrap();
    server.wait_until_written();
    assert!(playdead.wait().unwrap().success());
    assert_eq!(client.read_to_end(&mut Vec::new()).unwrap(), 1 << 20);
}

/// What a stopped process had not read when it was killed resets the connection.
#[test]
fn who_asked_a_process_that_hung_and_then_died_is_reset_and_who_did_not_reads_the_end() {
    let end_of = |at: Option<At>| {
        let segment = Segment::new();
        let server = segment.serve();
        let mut clients = [segment.connect(targets()[0]), segment.connect(targets()[0])];
        segment.wait_until_accepted();
        match at {
            None => server.stop(),
            Some(at) => drop(segment.playdead(at, "hung-process 10.99.0.2:2379 --name hung")),
        }
        let peer = segment.netns(At::Peer);
        let mut ask = || clients[0].write_all(b"?").unwrap();
        if let Some(at) = at {
            matched_by_fault(&segment.netns(at), ask);
        } else {
            ask();
            eventually("the request is unread", || tcp::connections(&peer).iter().any(|socket| socket.unread > 0));
        }
        let _alive = match at {
            None => {
                drop(server);
                None
            }
            Some(at) => {
                segment.playdead(at, "dead-process 10.99.0.2:2379 --replace");
                Some(server)
            }
        };
        clients.each_mut().map(tcp::read)
    };
    let killed = end_of(None);
    assert_eq!(killed, [Err(ErrorKind::ConnectionReset), Ok(0)]);
    for at in [At::Client, At::Peer] {
        assert_eq!(end_of(Some(at)), killed, "{at:?}");
    }
}

/// A watchdog ends what hangs.
#[test]
fn a_process_that_is_really_killed_while_it_seems_to_hang_refuses_new_connections() {
    for at in [At::Client, At::Switch, At::Peer] {
        let segment = Segment::new();
        let server = segment.serve();
        let fault = segment.inject(at, &port_fault(PORT, Fault::hung_process));
        drop(server);
        for target in targets() {
            let refused = segment.try_connect(target).unwrap_err();
            assert_eq!(refused.kind(), ErrorKind::ConnectionRefused, "{at:?} {target}");
        }
        segment.heal_fault(at, fault);
    }
}

/// Patroni's lock is in etcd: a "dead" primary that renews it is never replaced.
#[test]
fn a_dead_process_connects_to_no_other_service_either() {
    let segment = Segment::new();
    let mut server = segment.serve();
    let elsewhere: SocketAddr = "10.99.0.1:12379".parse().unwrap();
    let listener = segment.client().run(|| TcpListener::bind(elsewhere)).unwrap().unwrap();
    let connect = format!("connect {elsewhere}");
    let dead = port_fault(PORT, Fault::dead_process);
    for (at, is_service) in [(At::Client, false), (At::Switch, false), (At::Peer, false), (At::Peer, true)] {
        let _service = if is_service { Some(Service::of(server.pid())) } else { None };
        assert_eq!(server.tell(&connect), "Ok(0)");
        let (mut client, _) = listener.accept().unwrap();
        let fault = segment.inject(at, &dead);
        assert_eq!(end(&mut client), (Ok(0), ErrorKind::BrokenPipe), "{at:?}");
        assert_eq!(matched_by_fault(&segment.netns(at), || server.tell(&connect)), "Err(TimedOut)", "{at:?}");
        segment.heal_fault(at, fault);
        assert_eq!(server.tell(&connect), "Ok(0)", "{at:?}");
        listener.accept().unwrap();
    }
}

/// As between Erlang nodes, which share one connection that either of them can open.
#[test]
fn a_dead_process_cannot_connect_back_to_a_member_that_had_connected_to_it() {
    for at in [At::Client, At::Switch] {
        let segment = Segment::new();
        let mut server = segment.serve();
        let _listener = segment.client().run(|| TcpListener::bind(members()[0])).unwrap().unwrap();
        let _client = segment.connect(targets()[0]);
        segment.wait_until_accepted();
        let fault = segment.inject(at, &port_fault(PORT, Fault::dead_process));
        assert!(fault.notes().concat().contains("port 2379 are also affected"), "{at:?}: {:?}", fault.notes());
        for member in members() {
            let connect = matched_by_fault(&segment.netns(at), || server.tell(&format!("connect {member}")));
            assert_eq!(connect, "Err(TimedOut)", "{at:?}");
        }
    }
}

/// The first injection closes the connection that showed where the process connects to.
#[testkit::slow_test]
fn repeating_a_fault_keeps_its_name_and_the_process_still_cannot_reconnect() {
    let to = SocketAddr::new(members()[0].ip(), 7000);
    for at in [At::Client, At::Switch, At::Peer] {
        let segment = Segment::new();
        let mut server = segment.serve();
        let inject = || {
            segment.playdead(at, "dead-process 10.99.0.2:2379");
            segment.status(at).iter().map(|fault| fault["name"].clone()).collect::<Vec<_>>()
        };
        let without_connection = inject();
        segment.heal(at);
        let mut client = opened_by_peer(&segment, &mut server, to);
        let _listener = segment.client().run(|| TcpListener::bind(to)).unwrap().unwrap();
        assert_eq!(inject(), without_connection, "{at:?}");
        assert_eq!(tcp::read(&mut client), Ok(0), "{at:?}");
        assert_eq!(server.tell("read"), "Err(ConnectionReset)", "{at:?}");
        assert_eq!(inject(), without_connection, "{at:?}");
        let connect = matched_by_fault(&segment.netns(at), || server.tell(&format!("connect {to}")));
        assert_eq!(connect, "Err(TimedOut)", "{at:?}");
    }
}

/// In its own PID namespace, playdead sees as little of the process as it would of one in a VM.
#[test]
fn an_invisible_process_is_assumed_to_connect_to_its_own_port_unless_others_are_given() {
    for at in [At::Client, At::Switch, At::Peer] {
        let segment = Segment::new();
        let mut server = segment.serve();
        let inject = |options: &[&str]| {
            let mut command = Command::new("unshare");
            command.args(["--pid", "--fork", "--mount-proc", program(), "dead-process", "--netns", &segment.name(at)]);
            let output = command.args(["10.99.0.2:2379", "--replace"]).args(options).output().unwrap();
            assert!(output.status.success(), "{output:?}");
            String::from_utf8(output.stderr).unwrap()
        };
        let ends = [members()[0], SocketAddr::new(members()[0].ip(), 7000)];
        let mut client = opened_by_peer(&segment, &mut server, ends[1]);
        let _listeners = ends.map(|end| segment.client().run(|| TcpListener::bind(end)).unwrap().unwrap());
        let notes = inject(&[]);
        assert!(notes.contains("all connections from its host to port 2379"), "{at:?}: {notes}");
        assert_eq!(server.tell(&format!("connect {}", ends[0])), "Err(TimedOut)", "{at:?}");
        if at == At::Client {
            assert!(notes.contains("add --connects-to 7000"), "{notes}");
            assert!(segment.playdead(at, "probe --timeout 300ms").contains("still connected to local port 7000"));
        }
        assert_eq!(inject(&["[fd99::2]:2379", "--connects-to", "7000"]), "", "{at:?}");
        assert_eq!(tcp::read(&mut client), Ok(0), "{at:?}");
        assert_eq!(server.tell(&format!("connect {}", ends[1])), "Err(TimedOut)", "{at:?}");
        assert_eq!(server.tell(&format!("connect {}", ends[0])), "Ok(0)", "{at:?}");
    }
}

/// A server that takes so many clients only, and has never heard that those it has are gone, turns new ones away.
#[testkit::slow_test]
fn after_it_has_seemed_dead_the_process_has_no_stale_connection() {
    for at in [At::Client, At::Peer, At::Switch] {
        let segment = Segment::new();
        let _server = segment.serve();
        let there =
            || segment.inside(At::Peer, &["ss", "-Htn", "state", "established", "sport = :2379"]).lines().count();
        for _ in 0..2 {
            let pool: Vec<_> = (0..20).map(|_| segment.connect(targets()[0])).collect();
            segment.wait_until_accepted();
            assert!(there() >= 20);
            let fault = segment.inject(at, &port_fault(PORT, Fault::dead_process));
            assert_eq!(there(), 0, "{at:?}");
            segment.heal_fault(at, fault);
            drop(pool);
        }
        // Neither after a restart, of which an idle client hears nothing.
        let mut idle = segment.connect(targets()[0]);
        segment.wait_until_accepted();
        let fault = segment.inject(at, &host_fault(Fault::rebooted));
        assert_eq!(there(), 0, "{at:?}");
        segment.heal_fault(at, fault);
        idle.set_nonblocking(true).unwrap();
        assert_eq!(idle.read(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock, "{at:?}");
        idle.write_all(b"?").unwrap();
        idle.set_nonblocking(false).unwrap();
        assert_eq!(idle.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset, "{at:?}");
        segment.assert_alive();
    }
}

/// What a stopped process has open stays open, and is as silent as its port.
#[testkit::slow_test]
fn connections_that_a_hung_process_opened_are_silent_and_live_again() {
    let places = [(At::Client, false), (At::Switch, false), (At::Peer, false), (At::Peer, true)];
    for ((at, is_service), port) in places.into_iter().flat_map(|place| [(place, PORT), (place, 7000)]) {
        let segment = Segment::new();
        let mut server = segment.serve();
        let _service = if is_service { Some(Service::of(server.pid())) } else { None };
        let member = SocketAddr::new(members()[0].ip(), port);
        let mut client = opened_by_peer(&segment, &mut server, member);
        let fault = segment.inject(at, &port_fault(PORT, Fault::hung_process));
        client.write_all(b"?").unwrap();
        assert_eq!(matched_by_fault(&segment.netns(at), || server.tell("write")), "Ok(1)", "{at:?}");
        tcp::assert_no_reply(&mut client);
        let _listener = segment.client().run(|| TcpListener::bind(member)).unwrap().unwrap();
        segment.heal_fault(at, fault);
        assert_eq!(tcp::read(&mut client), Ok(1), "{at:?}");
    }
}

fn ask_by_datagram(segment: &Segment, target: SocketAddr) -> Result<(), ErrorKind> {
    let socket = segment.datagrams(target);
    socket.send(b"?").unwrap();
    receive(&socket, DEADLINE).map(drop)
}

#[test]
fn a_process_is_named_by_its_id_or_its_service() {
    let segment = Segment::new();
    let server = segment.serve();
    let service = Service::of(server.pid());
    let unit = service.0.file_name().unwrap().to_str().unwrap();
    for name in
        [format!("pid:{}", server.pid()), format!("unit:{unit}"), format!("unit:{}", unit.trim_end_matches(".service"))]
    {
        let fault = segment.inject(At::Peer, &Fault::dead_process(&name));
        for target in targets() {
            assert_eq!(segment.try_connect(target).unwrap_err().kind(), ErrorKind::ConnectionRefused, "{name}");
        }
        let own = segment.netns(At::Peer).run(|| TcpStream::connect(("127.0.0.1", PORT))).unwrap();
        assert_eq!(own.unwrap_err().kind(), ErrorKind::ConnectionRefused, "{name}");
        for target in at_port(DATAGRAM_PORT) {
            assert_eq!(ask_by_datagram(&segment, target), Err(ErrorKind::ConnectionRefused), "{name}");
        }
        segment.heal_fault(At::Peer, fault);
        for target in at_port(DATAGRAM_PORT) {
            assert_eq!(ask_by_datagram(&segment, target), Ok(()), "{name}");
        }
    }
    for (name, says) in [
        (format!("pid:{}", std::process::id()), "process is in another network namespace"),
        ("unit:nothing-of-this-name".into(), "nothing-of-this-name.service is not running on this host"),
        ("unit:nothing.scope".into(), "nothing.scope is not running on this host"),
        ("pid:x".into(), "invalid process ID"),
        ("unit:../x".into(), "invalid systemd unit name"),
    ] {
        let peer = Netns::named(&segment.name(At::Peer)).unwrap();
        let said = Fault::dead_process(&name).inject(&peer).unwrap_err().to_string();
        assert!(said.contains(says) && said.lines().count() == 1, "{name}: {said}");
    }
}

/// What runs in a session or a job of a service of systemd shares the control group with all else there, also with who looks.
#[test]
fn others_of_the_same_service_live_on_unless_all_of_it_is_named() {
    let segment = Segment::new();
    let server = segment.serve();
    let service = Service::of(server.pid());
    let unit = service.0.file_name().unwrap().to_str().unwrap();
    for (peer, is_answered) in [("10.99.0.2:2379".to_owned(), true), (format!("unit:{unit}"), false)] {
        let timeout = if is_answered { 60 } else { 1 };
        let script = format!("read -r go; exec ping -q -c 1 -W {timeout} 10.99.0.1");
        let mut other = Command::new("ip");
        other.args(["netns", "exec", &segment.name(At::Peer), "sh", "-c", &script]);
        let mut other = other.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
        fs::write(service.0.join("cgroup.procs"), other.id().to_string()).unwrap();
        let fault = segment.inject(At::Peer, &Fault::dead_process(&peer));
        assert_eq!(
            fault.notes().concat().contains(&format!("use the peer unit:{unit}")),
            is_answered,
            "{:?}",
            fault.notes()
        );
        other.stdin.take().unwrap().write_all(b"go\n").unwrap();
        assert_eq!(other.wait().unwrap().success(), is_answered, "{peer}");
        segment.heal_fault(At::Peer, fault);
    }
}

/// Also where nobody has named it: at its other addresses it is as dead.
#[test]
fn on_its_own_machine_a_process_is_dead_at_every_address_and_healed_by_the_one_that_was_named() {
    let segment = Segment::new();
    let server = segment.serve();
    let _service = Service::of(server.pid());
    let from_itself = |to: &str| {
        let connect = || TcpStream::connect_timeout(&to.parse().unwrap(), DEADLINE).map(drop);
        segment.netns(At::Peer).run(connect).unwrap().map_err(|error| error.kind())
    };
    segment.playdead(At::Peer, "dead-process 10.99.0.2:2379");
    for address in ["127.0.0.1:2379", "[::1]:2379", "[fd99::2]:2379", "10.99.0.2:2379"] {
        assert_eq!(from_itself(address), Err(ErrorKind::ConnectionRefused), "{address}");
    }
    assert_eq!(from_itself("127.0.0.1:2380"), Ok(()), "another process");
    segment.playdead(At::Peer, "dead-process 10.99.0.2:2379");
    assert_eq!(segment.status(At::Peer).len(), 1, "the same fault again");
    segment.playdead(At::Peer, "heal --no-require-hits 10.99.0.2:2379");
    assert_eq!(from_itself("127.0.0.1:2379"), Ok(()));
    // What it asks by another protocol is none of the fault's business.
    segment.playdead(At::Peer, "dead-process 10.99.0.2:2379 --proto udp");
    assert_eq!(from_itself("127.0.0.1:2379"), Ok(()));
}
