use std::time::Duration;

use super::compare::{Leak, find_leaks};
use super::counts::{Counts, SentFrames};
use super::stopped::{StoppedTraffic, checked_sockets, has_promise};
use crate::fault::{
    Code, Connections, DeadDevices, Direction, Fault, Kind, Lifetime, NetnsFacts, OpenConnections, PartitionExtent,
    ResolvedPeer, ResolvedScope,
};
use crate::id::ProcessId;
use crate::inject::block_inbound;
use crate::inject::netns::processes::target;
use crate::linux::netlink::sockets::Socket;
use crate::linux::snapshot::description::{Description, ends};

const SERVER: ProcessId = ProcessId(7);
const CLIENT: ProcessId = ProcessId(8);
const DEAD_PROCESS: Kind = Kind::DeadProcess(OpenConnections::Fin);
const ELAPSED: Duration = Duration::from_secs(1);

/// The bytes that a socket has written, had acknowledged and received.
type Progress = [u64; 3];
const IDLE: Progress = [0, 0, 0];
const DELIVERED: Progress = [9, 9, 0];
const RECEIVED: Progress = [0, 0, 9];

fn fault(kind: Kind, peer: &str) -> Fault {
    let peer = match peer.parse::<std::net::SocketAddr>() {
        Ok(at) => target(at.ip(), at.port(), "db"),
        Err(_) => ResolvedPeer { net: peer.parse::<std::net::IpAddr>().unwrap().into(), ports: None, label: None },
    };
    Fault { kind, direction: Direction::Both, ..block_inbound(vec![peer], Lifetime::Open) }
}

/// The counts of a host whose sockets are idle, except for `connection`.
fn counts(host: &Description, connection: &str, [written, acknowledged, received]: Progress) -> Counts {
    let mut counts = Counts::default();
    for &idle in host.snapshot().tcp_sockets().unwrap() {
        let key = idle.ends();
        let is_busy = key == ends(connection);
        counts.sockets.insert(key, if is_busy { Socket { written, acknowledged, received, ..idle } } else { idle });
        counts.ends.insert(key);
    }
    counts
}

fn facts_for(host: &Description, fault: &Fault) -> NetnsFacts {
    let own = host.snapshot().ips().unwrap();
    let here = fault.peers.iter().map(|peer| peer.net).filter(|net| own.contains(&net.addr())).collect();
    NetnsFacts { here, ..NetnsFacts::default() }
}

fn has_leak(host: &Description, fault: &Fault, connection: &str, before: Progress, after: Progress) -> bool {
    let facts = facts_for(host, fault);
    let pids: &[ProcessId] = if fault.kind.needs_port() && !facts.here.is_empty() { &[SERVER] } else { &[] };
    let stopped = StoppedTraffic::here(&host.snapshot(), fault, &facts, pids).unwrap();
    let leaks = find_leaks(&stopped, &counts(host, connection, before), &counts(host, connection, after), ELAPSED);

    // The holder keeps the counts of only these sockets.
    let snapshot = host.snapshot();
    let checked = Counts::of(checked_sockets(&snapshot, fault, &facts, pids).unwrap()).ends;
    let [before, after] = [before, after].map(|progress| {
        let mut counts = counts(host, connection, progress);
        counts.sockets.retain(|ends, _| checked.contains(ends));
        counts.ends.retain(|ends| checked.contains(ends));
        counts
    });
    assert_eq!(find_leaks(&stopped, &before, &after, ELAPSED), leaks);

    has_promise(fault, &facts) && !leaks.is_empty()
}

const TO_OTHER_MEMBER: &str = "127.0.0.1:40000>127.0.0.1:22380";
const TO_ITSELF: &str = "127.0.0.1:40001>127.0.0.1:2379";
const OF_BYSTANDER: &str = "127.0.0.1:40002>127.0.0.1:22380";
const SERVED: &str = "10.0.0.100:80>10.0.0.3:40000";

fn cluster_on_localhost() -> Description {
    Description::host("10.0.0.1/24")
        .listener(SERVER, "127.0.0.1:2379")
        .connection(SERVER, TO_OTHER_MEMBER)
        .connection(CLIENT, "127.0.0.1:22380>127.0.0.1:40000")
        .connection(SERVER, TO_ITSELF)
        .connection(SERVER, "127.0.0.1:2379>127.0.0.1:40001")
        .connection(CLIENT, OF_BYSTANDER)
}

#[test]
fn only_new_data_of_a_local_process_to_another_program_is_a_leak() {
    let host = cluster_on_localhost();
    for kind in [DEAD_PROCESS, Kind::HungProcess(None)] {
        let fault = fault(kind, "127.0.0.1:2379");
        for (case, connection, before, after, expected) in [
            ("new data", TO_OTHER_MEMBER, IDLE, DELIVERED, true),
            ("dropped data", TO_OTHER_MEMBER, IDLE, [9, 0, 0], false),
            ("data in flight", TO_OTHER_MEMBER, [9, 0, 0], [20, 9, 0], false),
            ("more than was in flight", TO_OTHER_MEMBER, [9, 0, 0], [20, 10, 0], true),
            ("a request that it still reads", TO_OTHER_MEMBER, IDLE, RECEIVED, false),
            ("to itself", TO_ITSELF, IDLE, DELIVERED, false),
            ("another program", OF_BYSTANDER, IDLE, DELIVERED, false),
        ] {
            assert_eq!(has_leak(&host, &fault, connection, before, after), expected, "{kind}: {case}");
        }
    }
}

#[test]
fn a_client_sees_the_leaks_of_the_kinds_and_directions_that_promise_silence() {
    const CONNECTION: &str = "10.0.0.1:40000>10.0.0.2:80";
    let host = Description::host("10.0.0.1/24").connection(CLIENT, CONNECTION);
    // The columns are data from the peer and data to it.
    for (kind, direction, expected) in [
        (Kind::DeadHost, Direction::Both, [true, true]),
        (Kind::DeadHost, Direction::From, [true, false]),
        (Kind::DeadHost, Direction::To, [false, true]),
        (Kind::Unreachable(Code::Host), Direction::Both, [true, true]),
        (DEAD_PROCESS, Direction::Both, [true, false]),
        (Kind::HungProcess(None), Direction::Both, [true, false]),
        (Kind::HungProcess(None), Direction::To, [false, false]),
        (Kind::Hush, Direction::Both, [false, false]),
        (Kind::Rebooted, Direction::Both, [false, false]),
    ] {
        let fault = Fault { direction, ..fault(kind, "10.0.0.2:80") };
        let found = [RECEIVED, DELIVERED].map(|after| has_leak(&host, &fault, CONNECTION, IDLE, after));
        assert_eq!(found, expected, "{kind} {direction:?}");
    }
}

#[test]
fn traffic_that_a_filter_spares_is_no_leak() {
    const CONNECTION: &str = "[fd00::1]:40000>[fd00::2]:80";
    let host = Description::host("fd00::1/64").connection(CLIENT, CONNECTION);
    let plain = || fault(Kind::DeadHost, "fd00::2");
    let except = |peer| Fault { except: fault(Kind::DeadHost, peer).peers, ..plain() };
    let with = |net: &str| Fault { with: vec![net.parse().unwrap()], ..plain() };
    let scope = ResolvedScope { program: "pid:9".parse().unwrap(), id: 1 };
    for (case, fault, expected) in [
        ("no filter", plain(), true),
        ("another peer", fault(Kind::DeadHost, "fd00::3"), false),
        ("another port", fault(Kind::DeadHost, "[fd00::2]:81"), false),
        ("excepted port", except("[fd00::2]:80"), false),
        ("excepted client", except("fd00::1"), false),
        ("another exception", except("[fd00::2]:22"), true),
        ("with the client", with("fd00::1/128"), true),
        ("with another client", with("fd00::9/128"), false),
        ("only new connections", Fault { connections: Connections::New, ..plain() }, false),
        ("another program", Fault { scope: Some(scope), ..plain() }, false),
    ] {
        assert_eq!(has_leak(&host, &fault, CONNECTION, IDLE, RECEIVED), expected, "{case}");
    }
}

#[test]
fn data_that_arrived_right_after_the_baseline_was_in_flight() {
    const CONNECTION: &str = "10.0.0.1:40000>10.0.0.2:80";
    let host = Description::host("10.0.0.1/24").connection(CLIENT, CONNECTION);
    let fault = fault(Kind::DeadHost, "10.0.0.2");
    let stopped = StoppedTraffic::here(&host.snapshot(), &fault, &NetnsFacts::default(), &[]).unwrap();
    for (ms_since_received, leaks) in [(5000, 0), (960, 0), (940, 1)] {
        let mut after = counts(&host, CONNECTION, RECEIVED);
        for socket in after.sockets.values_mut() {
            socket.ms_since_received = ms_since_received;
        }
        // The socket was still waiting for `accept` at the baseline.
        assert_eq!(find_leaks(&stopped, &Counts::default(), &after, ELAPSED).len(), leaks, "{ms_since_received}");
    }
}

#[test]
fn an_address_belongs_to_the_side_of_a_partition_that_has_it_now() {
    const CONNECTION: &str = "10.0.0.1:40000>10.0.0.100:80";
    let share = Fault {
        direction: Direction::From,
        partition: Some(PartitionExtent::Local(2)),
        ..fault(Kind::DeadHost, "10.0.0.100")
    };
    let client = Description::host("10.0.0.1/24").neighbour("10.0.0.100").connection(CLIENT, CONNECTION);
    assert!(has_leak(&client, &share, CONNECTION, IDLE, RECEIVED));

    let mut with_new_owner = share.clone();
    with_new_owner.macs.connected.insert([0; 6]);
    assert!(!has_leak(&client, &with_new_owner, CONNECTION, IDLE, RECEIVED));

    let new_owner = Description::host("10.0.0.1/24 10.0.0.100/32").connection(SERVER, SERVED);
    assert!(!has_leak(&new_owner, &share, SERVED, IDLE, DELIVERED));
}

#[test]
fn a_dead_host_must_be_silent_at_a_later_address_and_send_no_frames() {
    let host = Description::host("10.0.0.2/24 10.0.0.100/32").connection(SERVER, SERVED);
    let fault = fault(Kind::DeadHost, "10.0.0.2");
    let facts = NetnsFacts { dead_devices: DeadDevices::All, ..facts_for(&host, &fault) };
    let stopped = StoppedTraffic::here(&host.snapshot(), &fault, &facts, &[]).unwrap();
    let served = find_leaks(&stopped, &Counts::default(), &counts(&host, SERVED, DELIVERED), ELAPSED);
    let described: Vec<_> = served.iter().map(|leak| leak.describe(&|_| "nginx".into())).collect();
    assert_eq!(described, ["nginx delivered 9 bytes from 10.0.0.100:80 to 10.0.0.3:40000 despite the fault"]);

    let sent =
        |count| Counts { frames: [(2, SentFrames { device: "eth0".into(), count })].into(), ..Counts::default() };
    assert_eq!(find_leaks(&stopped, &sent(5), &sent(6), ELAPSED), []);
    assert_eq!(find_leaks(&stopped, &sent(5), &sent(15), ELAPSED), [Leak::Frames { device: "eth0".into(), count: 10 }]);
}
