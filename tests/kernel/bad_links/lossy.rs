//! `lossy`: how many packets, or which connections, are lost.

use std::collections::BTreeSet;
use std::net::{SocketAddr, UdpSocket};
use std::thread;
use std::time::Duration;

use playdead::{Fault, Kind, Loss, LossScope};
use testkit::counters::matched_packets;
use testkit::eventually;
use testkit::net::places::at_all;
use testkit::net::server::roomy;
use testkit::net::{At, OTHER_PORT, Segment, at_port, host_fault};

/// etcd#17737: count per direction. comcast#67: a loss that the sender is told of is none.
#[test]
fn a_fifth_of_the_packets_is_lost_each_way_and_no_sender_hears_of_it() {
    at_all(|segment, at| {
        let _server = segment.serve();
        segment.freeze_neighbours();
        let _fault = segment.inject(at, &host_fault(|peer| Fault::lossy(peer, 20.0)));
        for target in at_port(OTHER_PORT) {
            let sent = 2000;
            let (arrived, back) = exchange(segment, at, target, sent);
            // Five standard deviations of 2000 packets of which 80 % arrive are 90.
            assert!((1510..=1690).contains(&arrived), "{at:?} {target}: {arrived} of {sent} arrived");
            let expected = arrived * 8 / 10;
            assert!(back.abs_diff(expected) < 90, "{at:?} {target}: {back} of {arrived} came back");
        }
    });
}

/// Sends datagrams that are sent back with their count; gives how many arrived at least, and how many came back.
fn exchange(segment: &Segment, at: At, target: SocketAddr, number: u32) -> (u32, u32) {
    let socket = segment.datagrams(target);
    roomy(&socket);
    socket.set_nonblocking(true).unwrap();
    let netns = segment.netns(at);
    let dropped_before = matched_packets(&netns);
    let (mut first, mut last, mut back) = (u32::MAX, 0, 0);
    let mut receive = || {
        let mut buffer = [0; 64];
        while let Ok(length) = socket.recv(&mut buffer) {
            assert_eq!(length, 8);
            let count = u32::from_be_bytes(buffer[..4].try_into().unwrap());
            (first, last, back) = (first.min(count), last.max(count), back + 1);
        }
        u64::from(back)
    };
    for i in 0..number {
        socket.send(&i.to_be_bytes()).unwrap();
        if i % 20 == 0 {
            receive();
            thread::sleep(Duration::from_millis(1));
        }
    }
    eventually("each datagram was answered or dropped", || {
        matched_packets(&netns) - dropped_before + receive() >= u64::from(number)
    });
    (last + 1 - first, back)
}

/// xk6-disruptor#154: whole connections are lost, for as long as they live. scylla-cluster-tests#2191: and again.
#[testkit::slow_test]
fn the_same_seed_loses_the_same_connections_everywhere_and_for_their_whole_life() {
    let lost: Vec<_> = thread::scope(|scope| {
        let run = |at| scope.spawn(move || lost_ports(at, 7));
        let threads = [At::Client, At::Peer, At::Switch, At::Client].map(run);
        threads.map(|thread| thread.join().unwrap()).into()
    });
    assert!((5..=45).contains(&lost[0].len()), "{:?} of 50", lost[0]);
    assert!(lost.iter().all(|other| *other == lost[0]), "{lost:?}");
    assert_ne!(lost_ports(At::Client, 8), lost[0], "another seed");
}

/// Of fifty sockets those whose every datagram is lost; the others must lose none.
fn lost_ports(at: At, seed: u32) -> BTreeSet<u16> {
    let segment = Segment::new();
    let _server = segment.serve();
    segment.freeze_neighbours();
    let half = Kind::Lossy(Loss { per_myriad: 5000, scope: LossScope::Connection { seed } });
    let _fault = segment.inject(at, &host_fault(|peer| Fault::new(half, peer)));
    let ask = |port: u16| {
        let socket = segment.client().run(|| UdpSocket::bind(("10.99.0.1", port))).unwrap().unwrap();
        socket.connect(at_port(OTHER_PORT)[0]).unwrap();
        for _ in 0..5 {
            assert_eq!(socket.send(b"?").unwrap(), 1);
        }
        socket.set_nonblocking(true).unwrap();
        socket
    };
    let ports = 40_000..40_050;
    let sockets: Vec<_> = ports.clone().map(ask).collect();
    let mut answers = vec![0; sockets.len()];
    eventually("each datagram was answered or dropped", || {
        for (socket, count) in sockets.iter().zip(&mut answers) {
            while socket.recv(&mut [0; 64]).is_ok() {
                *count += 1;
            }
        }
        answers.iter().sum::<u64>() + matched_packets(&segment.netns(at)) >= 250
    });
    assert!(answers.iter().all(|count| [0, 5].contains(count)), "answers per port: {answers:?}");
    ports.zip(answers).filter(|(_, count)| *count == 0).map(|(port, _)| port).collect()
}
