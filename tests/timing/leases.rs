//! When the kernel ends a lease.

use std::net::UdpSocket;
use std::time::{Duration, Instant};

use testkit::net::{At, Segment, other_port};
use testkit::{concurrently, eventually, receive};

/// Sends a datagram to the echo server, and returns whether it was answered.
fn is_answered(socket: &UdpSocket) -> bool {
    socket.send(b"?").is_ok() && receive(socket, Duration::from_millis(20)).is_ok()
}

/// chaosblade#702: the timeout did not fire. xk6-disruptor#295, litmus#2359, netavark#1223: the tool was gone.
#[testkit::slow_test]
fn a_lease_ends_by_itself_with_no_playdead_left() {
    concurrently(
        [(At::Client, false), (At::Peer, false), (At::Switch, false), (At::Client, true)],
        |(at, is_renewed)| {
            let segment = Segment::new();
            let _server = segment.serve();
            let inject =
                |lease| segment.playdead(at, &format!("dead-host 10.99.0.2 fd99::2 --for {lease} --name lease"));
            let start = Instant::now();
            if is_renewed {
                inject("1s");
                segment.playdead(at, "renew lease --for 2s");
            } else {
                inject("2s");
            }
            let applied = Instant::now();
            assert_eq!(segment.status(at)[0]["active"], true);
            concurrently(other_port(), |target| {
                let socket = segment.datagrams(target);
                eventually("the peer answers", || is_answered(&socket));
                assert!(start.elapsed() >= Duration::from_secs(2), "{at:?}: {:?}", start.elapsed());
                assert!(applied.elapsed() <= Duration::from_secs(3), "{at:?}: {:?}", applied.elapsed());
            });
            // Each table has its own timer, and a preempted commit starts them some jiffies apart.
            eventually("the last table has expired", || segment.status(at)[0]["active"] == false);
            assert!(applied.elapsed() <= Duration::from_secs(3), "{at:?}: {:?}", applied.elapsed());
            // chaos-mesh#1401: the status did not show whether a fault was active.
            let status = segment.status(at);
            assert_eq!((&status[0]["active"], &status[0]["left_ms"]), (&false.into(), &0.into()), "{status:?}");
            assert!(segment.playdead(at, "status").contains("expired"));
            segment.heal(at);
        },
    );
}
