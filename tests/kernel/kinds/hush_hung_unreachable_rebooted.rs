//! `hush`, `hung-process`, `unreachable` and `rebooted`, beside the real thing where there is one.

use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use playdead::fault::symptoms::signature::Expect;
use playdead::{Code, Fault, Kind, Loss, LossScope, Outcome, Probe};
use socket2::{Domain, SockRef, Socket, TcpKeepalive, Type};
use testkit::cli::{playdead, stdout_of};
use testkit::counters::{matched_by_fault, without_retransmits};
use testkit::net::places::at_all;
use testkit::net::view::{ANSWER_TIMEOUT, BRIEF, ICMP_TIMEOUT, assert_met, assert_only, by};
use testkit::net::{At, OTHER_PORT, PORT, Segment, at_port, host_fault, nobody, other_port, port_fault, targets};
use testkit::{DEADLINE, eventually, net, tcp};

fn hush(peer: SocketAddr) -> Fault {
    Fault::new(Kind::Hush, peer)
}

/// flux-core#4086: a power-off is not noticed where a kill is. Here the kill looks like a power-off on its port alone.
#[test]
fn a_hushed_process_that_is_killed_looks_like_a_gone_machine_on_its_port_only() {
    at_all(|segment, at| {
        let server = segment.serve();
        segment.unlimited_errors();
        let mut hushed = None;
        let seen = segment.watch(BRIEF, || {
            hushed = Some(segment.inject(at, &port_fault(PORT, hush)));
            drop(server);
        });
        assert_only(Expect::Hush, &seen);
        matched_by_fault(&segment.netns(at), || segment.assert_connects_time_out(targets()));
        // The other port of that machine refuses, since its process is gone: that is not filtered.
        assert_met(Expect::DeadProcess, &segment.probe_responsive(&other_port()));
        segment.heal_fault(at, hushed.unwrap());
        assert_met(Expect::DeadProcess, &segment.probe_responsive(&targets()));
    });
}

#[test]
fn hush_lets_a_living_process_talk() {
    at_all(|segment, at| {
        let _server = segment.serve();
        let _fault = segment.inject(at, &port_fault(PORT, hush));
        let seen = segment.watch(ANSWER_TIMEOUT, || {});
        for probe in [Probe::Connect, Probe::Writing, Probe::Ping] {
            for seen in by(&seen, probe) {
                assert_eq!(seen.outcome, Outcome::Answered, "{at:?}: {seen:#?}");
            }
        }
    });
}

#[test]
fn hush_runs_what_stops_the_process_once_it_is_armed_and_tells_when_that_fails() {
    let segment = Segment::new();
    let server = segment.serve();
    let seen = segment.watch(BRIEF, || {
        let mut command = testkit::cli::playdead();
        command.args(["hush", "--netns", &segment.name(At::Client), "10.99.0.2:2379", "[fd99::2]:2379", "--then"]);
        let output = command.arg(format!("kill -9 {}", server.pid())).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        // `kill` returns before a process is gone; this waits for it.
        drop(server);
    });
    assert_only(Expect::Hush, &seen);
    segment.heal(At::Client);
    let output = segment.run(At::Client, "hush 10.99.0.2:2379 --then false");
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert_eq!(segment.listed(At::Client), "", "nothing stays of what failed");
}

/// The process here goes on to accept; stopped, it would let them wait, and its kernel would drop further SYNs.
#[testkit::slow_test]
fn a_hung_process_takes_no_more_connections_than_wait_for_accept() {
    const BUSY: u16 = 4444;
    at_all(|segment, at| {
        let listener: TcpListener = segment.netns(At::Peer).run(|| listen(BUSY, 1)).unwrap().into();
        thread::spawn(move || listener.incoming().collect::<Vec<_>>());
        // On the peer the socket is asked.
        let backlog = (at != At::Peer).then_some(1);
        let hung = Kind::HungProcess(backlog);
        let _fault = segment.inject(at, &port_fault(BUSY, |peer| Fault::new(hung, peer)));
        for target in at_port(BUSY) {
            let _queued = connect_one_by_one(segment, target, 2);
            segment.assert_connect_is_silent(at, target);
        }
    });
}

#[test]
fn sockets_that_share_a_port_take_as_many_connections_as_all_of_them() {
    const SHARED: u16 = 4447;
    let segment = Segment::new();
    let listeners = segment.netns(At::Peer).run(|| [listen(SHARED, 1), listen(SHARED, 2)]).unwrap();
    for listener in listeners.map(TcpListener::from) {
        thread::spawn(move || listener.incoming().collect::<Vec<_>>());
    }
    let _fault = segment.inject(At::Peer, &port_fault(SHARED, Fault::hung_process));
    // Each socket queues one more than its backlog.
    let [target, _] = at_port(SHARED);
    let _queued = connect_one_by_one(&segment, target, 5);
    segment.assert_connect_is_silent(At::Peer, target);
}

/// Lets the server accept each connection before the next one, so that only the simulated queue fills up.
fn connect_one_by_one(segment: &Segment, target: SocketAddr, count: usize) -> Vec<TcpStream> {
    let connect = |_| {
        let stream = without_retransmits(&segment.client(), || segment.connect(target));
        segment.wait_until_accepted();
        stream
    };
    (0..count).map(connect).collect()
}

fn listen(port: u16, backlog: i32) -> Socket {
    let socket = Socket::new(Domain::IPV6, Type::STREAM, None).unwrap();
    socket.set_reuse_port(true).unwrap();
    socket.bind(&SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)).into()).unwrap();
    socket.listen(backlog).unwrap();
    socket
}

/// The port of the server below.
const ECHO: u16 = 4445;
/// The kernel's default.
const NEVER: Duration = Duration::from_secs(7200);

/// Serves echoes, each so late that the kernel has acknowledged by itself. After so long a silence the kernel asks
/// whether the client is there.
fn echo(segment: &Segment, keepalive: Duration) {
    let listener: TcpListener = segment.netns(At::Peer).run(|| listen(ECHO, 8)).unwrap().into();
    thread::spawn(move || {
        let alive = TcpKeepalive::new().with_time(keepalive).with_interval(keepalive);
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            SockRef::from(&stream).set_tcp_keepalive(&alive).unwrap();
            thread::spawn(move || {
                let mut buffer = [0; 64];
                while let Ok(bytes @ 1..) = stream.read(&mut buffer) {
                    thread::sleep(Duration::from_millis(100));
                    let _ = stream.write_all(&buffer[..bytes]);
                }
            });
        }
    });
}

/// What `ss` prints about the client's or the peer's end of a connection.
fn socket_info(segment: &Segment, end: At, stream: &TcpStream) -> String {
    let side = if end == At::Client { "src" } else { "dst" };
    segment.inside(end, &["ss", "-tinH", side, &stream.local_addr().unwrap().to_string()])
}

/// A number that `ss` prints about the peer's end of a connection. It omits those that are 0.
fn peer_statistic(segment: &Segment, stream: &TcpStream, name: &str) -> u64 {
    let info = socket_info(segment, At::Peer, stream);
    let value = info.split_whitespace().find_map(|field| field.strip_prefix(name)?.strip_prefix(':'));
    value.map_or(0, |value| value.parse().unwrap())
}

/// Sends a request, which must be acknowledged but not answered. Returns what `ss` prints about the client's end.
fn after_a_request(segment: &Segment, stream: &mut TcpStream) -> String {
    stream.write_all(b"?").unwrap();
    tcp::assert_no_reply(stream);
    eventually("the request is acknowledged", || {
        let info = socket_info(segment, At::Client, stream);
        if info.starts_with("ESTAB") && !info.contains("unacked:") { Ok(info) } else { Err(info) }
    })
}

/// It has an acknowledgement of all that was sent, and had it before it sent anything again.
#[track_caller]
fn is_acknowledged(segment: &Segment, at: At, stream: &mut TcpStream) {
    let told = after_a_request(segment, stream);
    assert!(!told.contains("retrans:"), "{at:?}: {told}");
}

#[testkit::slow_test]
fn a_hung_process_acknowledges_with_the_number_that_it_stood_at() {
    at_all(|segment, at| {
        echo(segment, NEVER);
        let mut streams = at_port(ECHO).map(|target| segment.connect(target));
        let fault = segment.inject(at, &port_fault(ECHO, Fault::hung_process));
        let learn = |set: &str| format!("tcp sport {ECHO} meta nfproto ip{set} add @{set} {{ tcp sequence }};");
        let sets = ["v4", "v6"].map(|set| format!("set {set} {{ typeof tcp sequence; flags dynamic; }};")).concat();
        let rules = ["v4", "v6"].map(learn).concat();
        let hook = "type filter hook prerouting priority -299;";
        segment.nft(At::Client, &format!("table inet seen {{ {sets} chain c {{ {hook} {rules} }}; }}"));
        for _ in 0..3 {
            for stream in &mut streams {
                is_acknowledged(segment, at, stream);
            }
        }
        for set in ["v4", "v6"] {
            let seen = segment.inside(At::Client, &["nft", "list", "set", "inet", "seen", set]);
            let (_, elements) = seen.split_once("elements = {").unwrap();
            assert_eq!(elements.split(',').count(), 1, "{at:?}: {seen}");
        }
        segment.nft(At::Client, "delete table inet seen");
        segment.heal_fault(at, fault);
        for stream in &mut streams {
            stream.set_read_timeout(Some(DEADLINE)).unwrap();
            stream.read_exact(&mut [0; 3]).unwrap();
        }
    });
}

/// A keepalive has the number before, which the client would not take with an acknowledgement.
#[testkit::slow_test]
fn a_hung_process_whose_kernel_asks_first_still_acknowledges() {
    at_all(|segment, at| {
        echo(segment, Duration::from_secs(1));
        let mut streams = at_port(ECHO).map(|target| segment.connect(target));
        let _fault = segment.inject(at, &port_fault(ECHO, Fault::hung_process));
        for stream in &streams {
            let before = peer_statistic(segment, stream, "segs_out");
            eventually("the peer has sent a keepalive", || peer_statistic(segment, stream, "segs_out") > before);
        }
        for _ in 0..2 {
            for stream in &mut streams {
                is_acknowledged(segment, at, stream);
            }
        }
    });
}

/// What was learned then is a number that the client is beyond.
#[testkit::slow_test]
fn a_hung_process_that_sends_again_what_the_client_has_still_acknowledges() {
    at_all(|segment, at| {
        echo(segment, NEVER);
        let mut streams = at_port(ECHO).map(|target| segment.connect(target));
        // Bare acknowledgements are lost, also those that select: 20 or 40 bytes, then TCP's 32 or 44.
        let mute = "chain c { type filter hook output priority 0; meta length { 52, 64, 72, 84 } drop; };";
        segment.nft(At::Client, &format!("table inet mute {{ {mute} }}"));
        for stream in &mut streams {
            stream.write_all(b"?").unwrap();
            stream.read_exact(&mut [0]).unwrap();
        }
        let _fault = segment.inject(at, &port_fault(ECHO, Fault::hung_process));
        for stream in &streams {
            let before = peer_statistic(segment, stream, "bytes_retrans");
            eventually("the peer has retransmitted", || peer_statistic(segment, stream, "bytes_retrans") > before);
        }
        segment.nft(At::Client, "delete table inet mute");
        for _ in 0..2 {
            for stream in &mut streams {
                after_a_request(segment, stream);
            }
        }
    });
}

#[test]
fn a_hung_process_takes_a_new_connection_by_the_ports_of_an_old_one() {
    at_all(|segment, at| {
        echo(segment, NEVER);
        let _fault = segment.inject(at, &port_fault(ECHO, Fault::hung_process));
        for target in at_port(ECHO) {
            for _ in 0..2 {
                let mut stream = connect_by_port(segment, 5555, target);
                is_acknowledged(segment, at, &mut stream);
                // Closed by RST, it leaves nothing behind.
                SockRef::from(&stream).set_linger(Some(Duration::ZERO)).unwrap();
            }
        }
    });
}

/// From this port, once it is free: a process that is just being started holds sockets of this one open.
fn connect_by_port(segment: &Segment, port: u16, target: SocketAddr) -> TcpStream {
    let any: IpAddr = if target.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let connect = || {
        let socket = Socket::new(Domain::for_address(target), Type::STREAM, None).unwrap();
        socket.set_reuse_address(true).unwrap();
        socket.bind(&SocketAddr::from((any, port)).into()).unwrap();
        socket.connect(&target.into()).map(|()| socket.into())
    };
    eventually(&format!("port {port} is free"), || match segment.client().run(connect).unwrap() {
        Err(error) if error.kind() == ErrorKind::AddrNotAvailable => None,
        connected => Some(connected.unwrap()),
    })
}

#[test]
fn what_a_place_cannot_show_is_said_there_and_only_there() {
    const UNASKED: &str = "time out instead of receiving ICMP host unreachable";
    // The switch is connected to the peer's namespace, which knows its own.
    const UNLISTED: &str = "cannot list forwarded connections";
    let segment = Segment::routed();
    for (fault, note, places) in [
        (host_fault(Fault::dead_host), UNASKED, &[At::Client][..]),
        (port_fault(PORT, Fault::dead_process), UNLISTED, &[At::Router]),
        (Fault::dead_process(nobody()), UNLISTED, &[At::Router, At::Switch]),
    ] {
        for at in [At::Client, At::Peer, At::Router, At::Switch] {
            let said = segment.inject(at, &fault).notes().concat();
            assert_eq!(said.contains(note), places.contains(&at), "{fault:?} at {at:?}: {said}");
        }
    }
}

#[test]
fn hung_process_prints_only_its_main_caveat_and_explain_has_the_others() {
    let explanation = stdout_of(&playdead().args(["explain", "hung-process"]).output().unwrap());
    for caveat in ["acknowledged only after the client retransmits", "TCP receive window"] {
        assert!(explanation.contains(caveat), "{explanation}");
    }
    at_all(|segment, at| {
        let _server = segment.serve();
        let output = segment.run(at, &format!("hung-process {}", targets()[0]));
        let notes = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && notes.contains("still executes requests"), "{at:?}: {output:?}");
        let about_outgoing = match at {
            At::Router => Some("cannot see the peer's process"),
            At::Client | At::Switch | At::Peer => None,
        };
        assert!(about_outgoing.is_none_or(|note| notes.contains(note)), "{at:?}: {output:?}");
        let lines = [1, 1 + usize::from(about_outgoing.is_some())];
        assert_eq!([stdout_of(&output).lines().count(), notes.lines().count()], lines, "{at:?}: {output:?}");
    });
}

#[testkit::slow_test]
fn every_code_is_seen_as_its_errno_wherever_the_rule_is() {
    at_all(|segment, at| {
        let _server = segment.serve();
        segment.unlimited_errors();
        let unreachable = |code| port_fault(port_of(code), |peer| Fault::new(Kind::Unreachable(code), peer));
        let faults = Code::ALL.map(|code| segment.inject(at, &unreachable(code)));
        let all: Vec<_> = Code::ALL.into_iter().flat_map(|code| at_port(port_of(code))).collect();
        // Over IPv6 an error that comes while the client is inside of connect() is forgotten: the next attempts draw others.
        let seen = segment.look(ICMP_TIMEOUT, &all);
        for code in Code::ALL {
            let of_code = seen.iter().filter(|seen| seen.target.port() == port_of(code));
            let of_code: Vec<_> = of_code.cloned().collect();
            assert_met(format!("unreachable:{}", code.name()).parse().unwrap(), &of_code);
            for datagram in by(&of_code, Probe::UdpRecverr) {
                let errno = Outcome::errno(errno(code, datagram.target.is_ipv6()));
                assert_eq!(datagram.outcome, errno, "{at:?} {}: {datagram:#?}", code.name());
            }
        }
        for ping in by(&seen, Probe::Ping) {
            assert_eq!(ping.outcome, Outcome::Answered, "{at:?}: only ports are refused");
        }
        drop(faults);
        assert_eq!(segment.listed(at), "");
        segment.assert_alive();
    });
}

/// Where a closed port would say the same, one that is open.
fn port_of(code: Code) -> u16 {
    match code {
        Code::Port => PORT,
        Code::Protocol => OTHER_PORT,
        Code::Net => 9001,
        Code::Host => 9002,
        Code::NetProhibited => 9003,
        Code::HostProhibited => 9004,
        Code::AdminProhibited => 9005,
    }
}

/// `icmp_err_convert` of the kernel, and its `icmpv6_err_convert`.
fn errno(code: Code, v6: bool) -> &'static str {
    match (code, v6) {
        (Code::Port, _) | (Code::Protocol, true) => "ECONNREFUSED",
        (Code::Protocol, false) => "ENOPROTOOPT",
        (Code::Net, _) | (Code::NetProhibited, false) => "ENETUNREACH",
        (Code::HostProhibited | Code::AdminProhibited | Code::NetProhibited, true) => "EACCES",
        (Code::Host | Code::HostProhibited | Code::AdminProhibited, _) => "EHOSTUNREACH",
    }
}

/// The machine lives for its neighbours, whatever becomes of its packets: IPv6 finds it by packets of its own address.
#[test]
fn a_neighbour_that_is_not_known_yet_is_found_all_the_same() {
    let lost = Loss { per_myriad: 10_000, scope: LossScope::Connection { seed: 1 } };
    for kind in [Kind::Unreachable(Code::AdminProhibited), Kind::Lossy(lost)] {
        for at in [At::Client, At::Peer, At::Switch] {
            let segment = Segment::new();
            let _fault = segment.inject(at, &host_fault(|peer| Fault::new(kind, peer)));
            segment.forget_neighbours();
            let seen = segment.look(Duration::from_millis(400), &targets());
            if kind.refuses() {
                for (datagram, errno) in by(&seen, Probe::UdpRecverr).zip(["EHOSTUNREACH", "EACCES"]) {
                    assert_eq!(datagram.outcome, Outcome::errno(errno), "{at:?}: {datagram:#?}");
                }
            }
            let client = segment.name(At::Client);
            let known = net::ip(&["-n", &client, "neigh", "show", "dev", "eth0"]);
            for target in targets() {
                let entry = known.lines().find(|line| line.starts_with(&format!("{} ", target.ip())));
                assert!(entry.is_some_and(|line| line.contains("lladdr")), "{kind} at {at:?}: {known}");
            }
        }
    }
}

#[test]
fn open_connections_survive_an_icmp_error() {
    at_all(|segment, at| {
        let _server = segment.serve();
        let (seen, _fault) = segment.watch_fault(BRIEF, at, &host_fault(Fault::unreachable));
        for writing in by(&seen, Probe::Writing) {
            assert_eq!(writing.outcome, Outcome::Unacknowledged, "{at:?}: {writing:#?}");
            assert_eq!(writing.tcp.as_ref().unwrap().state, "ESTABLISHED");
        }
    });
}

#[test]
fn a_rebooted_machine_resets_who_sends_and_talks_to_who_is_new() {
    let real = {
        let segment = Segment::new();
        let server = segment.serve();
        let mut again = None;
        segment.watch(ANSWER_TIMEOUT, || again = Some(segment.reboot(server)))
    };
    assert_only(Expect::Rebooted, &real);
    at_all(|segment, at| {
        let _server = segment.serve();
        let (seen, _fault) = segment.watch_fault(ANSWER_TIMEOUT, at, &host_fault(Fault::rebooted));
        assert_only(Expect::Rebooted, &seen);
        for (seen, real) in seen.iter().zip(&real) {
            assert_eq!(seen.outcome, real.outcome, "{at:?}: {seen:#?}\n{real:#?}");
        }
        // What was made since stays good.
        assert_met(Expect::Alive, &segment.watch(ANSWER_TIMEOUT, || {}));
    });
}

/// As after SIGCONT, and not when the peer's kernel happens to send its answer again: that time doubles with each attempt.
#[testkit::slow_test]
fn a_hung_process_that_goes_on_answers_at_once() {
    at_all(|segment, at| {
        echo(segment, NEVER);
        let targets = [at_port(ECHO), at_port(ECHO)].concat();
        let mut streams: Vec<_> = targets.into_iter().map(|target| segment.connect(target)).collect();
        let fault = segment.inject(at, &port_fault(ECHO, Fault::hung_process));
        for stream in &mut streams {
            stream.write_all(b"ask").unwrap();
        }
        // For these the process has closed its side, too, once it has answered.
        for stream in &streams[..2] {
            stream.shutdown(Shutdown::Write).unwrap();
        }
        // After the fourth retransmit, the next one is more than 3 s away.
        for stream in &streams {
            eventually("the peer has backed off", || peer_statistic(segment, stream, "backoff") >= 4);
        }
        segment.heal_fault(at, fault);
        for (number, stream) in streams.iter_mut().enumerate() {
            assert!(
                peer_statistic(segment, stream, "backoff") < 4,
                "{at:?}, connection {number}: heal did not reset the backoff"
            );
            assert_eq!(tcp::read(stream), Ok(3), "{at:?}, connection {number}");
        }
    });
}
