//! Devices that came, went or were renamed since the fault was made, and datagrams that do not fit through one.

use std::io::ErrorKind;
use std::net::{SocketAddr, UdpSocket};

use playdead::fault::symptoms::signature::Expect;
use playdead::{Fault, Outcome, Probe};
use testkit::net::view::{ANSWER_TIMEOUT, BRIEF, ICMP_TIMEOUT, assert_alike, assert_met, assert_only, by};
use testkit::net::{At, PORT, Segment, host_fault, ip, port_fault, targets};
use testkit::process::Background;
use testkit::{concurrently, eventually, net, receive};

/// What happens to the device by which the client reaches the peer.
#[derive(Debug, Clone, Copy)]
enum Change {
    Renamed,
    MadeAgain,
    Other,
}

const CHANGES: [Change; 3] = [Change::Renamed, Change::MadeAgain, Change::Other];

impl Change {
    fn happen(self, segment: &Segment) {
        let (client, switch) = (segment.name(At::Client), segment.name(At::Switch));
        let plug_in = |device: &str, port: &str| {
            // The peer knows its neighbour by this address.
            let made = ["link", "add", device, "address", "02:00:00:00:00:01", "type", "veth", "peer", "name", port];
            ip(&[&["-n", &client][..], &made, &["netns", &switch]].concat());
            ip(&["-n", &switch, "link", "set", port, "master", "br0", "up"]);
            ip(&["-n", &client, "link", "set", device, "up"]);
            ip(&["-n", &client, "addr", "add", "10.99.0.1/24", "dev", device]);
            ip(&["-n", &client, "addr", "add", "fd99::1/64", "dev", device, "nodad"]);
            segment.pin_neighbours_on(device);
            net::wait_until_up(&client, device);
            net::wait_until_up(&switch, port);
        };
        match self {
            Self::Renamed => segment.rename("eth0", "wan0"),
            Self::MadeAgain => {
                ip(&["-n", &client, "link", "del", "eth0"]);
                plug_in("eth0", "c");
            }
            Self::Other => {
                ip(&["-n", &client, "link", "del", "eth0"]);
                plug_in("eth7", "c7");
            }
        }
    }
}

fn for_each_change(run: impl Fn(&Segment, Change) + Sync) {
    concurrently(CHANGES, |change| run(&Segment::new(), change));
}

#[test]
fn a_dead_host_stays_silent_whatever_becomes_of_the_device() {
    for_each_change(|segment, change| {
        let _server = segment.serve();
        let _fault = segment.inject(At::Client, &host_fault(Fault::dead_host));
        let late = || segment.status(At::Client)[0]["late_devices"].as_array().unwrap().len();
        assert_eq!(late(), 0);
        change.happen(segment);
        assert_eq!(late(), 1, "{change:?}");
        assert!(segment.playdead(At::Client, "status").contains("inject it again to cover new interfaces"));
        let seen = segment.probe_faulty(At::Client, &targets());
        assert_met(Expect::DeadHost, &seen);
        for seen in &seen {
            assert_eq!(seen.outcome, Outcome::Silence, "{change:?}: {seen:#?}");
        }
    });
}

#[test]
fn a_dead_process_refuses_by_the_same_errors_whatever_becomes_of_the_device() {
    let real = {
        let segment = Segment::new();
        segment.probe_responsive(&targets())
    };
    assert_met(Expect::DeadProcess, &real);
    for_each_change(|segment, change| {
        let _server = segment.serve();
        let _fault = segment.inject(At::Client, &port_fault(PORT, Fault::dead_process));
        change.happen(segment);
        let seen = segment.probe_responsive(&targets());
        assert_alike(&format!("{change:?}"), &seen, &real);
        for (seen, real) in seen.iter().zip(&real) {
            // Type, code, and whom the error comes from.
            assert_eq!(format!("{:?}", seen.errors), format!("{:?}", real.errors), "{change:?}: {seen:#?}");
        }
    });
}

/// The device is renamed between the end of the connections and what is written then.
#[test]
fn connections_over_a_device_that_is_renamed_end_as_by_kill_9() {
    let segment = Segment::new();
    let _server = segment.serve();
    let seen = segment.watch(BRIEF, || {
        let fault = segment.inject(At::Client, &port_fault(PORT, Fault::dead_process));
        Change::Renamed.happen(&segment);
        fault
    });
    assert_only(Expect::DeadProcess, &seen);
}

#[test]
fn a_router_that_says_no_is_heard_whatever_becomes_of_the_device() {
    for_each_change(|segment, change| {
        let _server = segment.serve();
        let _fault = segment.inject(At::Client, &host_fault(Fault::unreachable));
        change.happen(segment);
        let seen = segment.look(ICMP_TIMEOUT, &targets());
        assert_met("unreachable:host".parse().unwrap(), &seen);
        for datagram in by(&seen, Probe::UdpRecverr) {
            assert_eq!(datagram.outcome, Outcome::errno("EHOSTUNREACH"), "{change:?}: {datagram:#?}");
        }
    });
}

/// How a datagram of so many bytes ends for its sender; a refusal comes with the next call.
fn fate_of_datagram(segment: &Segment, target: SocketAddr, length: usize) -> Result<usize, ErrorKind> {
    let socket = segment.datagrams(target);
    assert_eq!(socket.send(&vec![0; length]).unwrap(), length);
    receive(&socket, BRIEF)
}

/// A killed process's kernel refuses a datagram once its fragments are together again.
#[test]
fn datagrams_in_fragments_are_refused_as_by_the_kernel_of_a_killed_process() {
    let lengths = [1000, 1252, 1253, 1472, 1473, 4000, 60_000];
    let fates = |segment: &Segment| {
        segment.unlimited_errors();
        let each = |target| lengths.map(|length| fate_of_datagram(segment, target, length));
        targets().map(each)
    };
    concurrently([(false, At::Client), (false, At::Peer), (false, At::Switch), (true, At::Router)], |(routed, at)| {
        let segment = Segment::of(routed);
        let real = fates(&segment);
        assert!(real.iter().flatten().all(|fate| *fate == Err(ErrorKind::ConnectionRefused)), "{real:?}");
        // Somebody listens there, so a datagram that came through would be seen to.
        let _listeners = targets()
            .map(|target| segment.netns(At::Peer).run(|| UdpSocket::bind((target.ip(), PORT)).unwrap()).unwrap());
        let _fault = segment.inject(at, &port_fault(PORT, Fault::dead_process));
        // The limit of ICMP errors of this kind allows six at once.
        assert_eq!(fates(&segment).map(|fates| fates[..6].to_vec()), real.map(|fates| fates[..6].to_vec()), "{at:?}");
        for target in targets() {
            let is_refused = || fate_of_datagram(&segment, target, 60_000) == Err(ErrorKind::ConnectionRefused);
            eventually(&format!("the rate limit at {at:?} allows another error from {target}"), is_refused);
        }
    });
}

/// The kernel refuses a chain that is hooked to 256 devices (`NFT_NETDEVICE_MAX`).
#[testkit::slow_test]
fn three_hundred_devices_and_ports_are_hooked_all() {
    let segment = Segment::new();
    let _server = segment.serve();
    // Behind the first of each pair there is nobody; the second is a port of a bridge.
    // Names of the maximum length make the kernel's description of a chain larger than a page.
    let link = |i| format!("link add a{i:014} type veth peer name b{i}\nlink set b{i} master br9\n");
    let links: Vec<_> = (0..300).map(link).collect();
    let client = segment.name(At::Client);
    let batch = format!("link add br9 type bridge\n{}", links.concat());
    net::ip_batch(&client, &batch);
    for (fault, expect) in
        [(host_fault(Fault::dead_host), Expect::DeadHost), (port_fault(PORT, Fault::dead_process), Expect::DeadProcess)]
    {
        let fault = segment.inject(At::Client, &fault);
        assert_met(expect, &segment.probe_faulty(At::Client, &targets()));
        let listed = segment.listed(At::Client);
        for i in 0..300 {
            assert!(listed.contains(&format!("\"a{i:014}\"")), "{expect}: a{i}");
        }
        segment.heal_fault(At::Client, fault);
    }
}

/// nft cannot quote such a name, so no rule can be about the device.
#[test]
fn a_device_whose_name_nft_cannot_write_is_judged_like_one_that_came_later() {
    let segment = Segment::new();
    let _server = segment.serve();
    for name in ["a\"b", "a*"] {
        segment.rename("eth0", name);
        // Nobody listens for UDP there, with or without a process.
        let killed = "dead-process 10.99.0.2:2379 [fd99::2]:2379 --proto tcp";
        for (kind, expect) in [("dead-host 10.99.0.2 fd99::2", Expect::DeadHost), (killed, Expect::DeadProcess)] {
            let dry = segment.run(At::Client, &format!("{kind} --dry-run"));
            let said = String::from_utf8_lossy(&dry.stderr);
            assert!(said.contains(&format!("note: nft cannot express these device names: {name};")), "{said}");
            segment.nft(At::Client, &String::from_utf8(dry.stdout).unwrap());
            assert_met(expect, &segment.probe_faulty(At::Client, &targets()));
            segment.heal(At::Client);
        }
        segment.rename(name, "eth0");
    }
}

/// A router between two machines is never asked about what one of them sends to itself.
#[test]
fn a_machine_that_a_router_calls_unreachable_still_reaches_itself() {
    let segment = Segment::new();
    let _server = segment.serve();
    let _fault = segment.inject(At::Peer, &host_fault(Fault::unreachable));
    let options = playdead::probe::Options { timeout: ANSWER_TIMEOUT, ..Default::default() };
    assert_met(Expect::Alive, &playdead::probe::look(&segment.netns(At::Peer), &targets(), &options).unwrap());
    let seen = segment.look(ICMP_TIMEOUT, &targets());
    assert_met("unreachable:host".parse().unwrap(), &seen);
}

/// Rules name devices; one that goes between the planning and the writing is no reason to fail.
#[testkit::slow_test]
fn devices_that_come_and_go_meanwhile_are_no_reason_to_fail() {
    let segment = Segment::new();
    let script = "while :; do ip link add d9 type veth peer name d8; ip link del d9; done";
    let _churn = Background::start(&segment.client(), script);
    for _ in 0..30 {
        segment.playdead(At::Client, "dead-host 10.99.0.2 fd99::2 --replace --name again");
    }
}
