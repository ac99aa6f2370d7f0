//! `slow` through the command line, sudo, remote nodes, sessions, scenarios, storms, probes and the library.

use std::net::UdpSocket;
use std::time::{Duration, Instant};

use playdead::{ErrorKind, Fault, Netns, SlowLink};
use testkit::eventually;
use testkit::net::{At, Segment};

testkit::shell_tests!();

#[test]
fn the_library_delays_packets_and_counts_drops() {
    let segment = Segment::new();
    let (_server, client) = (segment.serve(), Netns::named(&segment.name(At::Client)).unwrap());
    let (peer, delay) = ("10.99.0.2:2379".parse().unwrap(), Duration::from_millis(50));
    let link = SlowLink::new().delay(delay).mtu(500);
    for invalid in [SlowLink::new(), link.corrupt(101.0), link.reorder(f64::NAN), link.rate(0), link.mtu(1)] {
        assert_eq!(Fault::slow(peer, invalid).inject(&client).unwrap_err().kind(), ErrorKind::Usage, "{invalid:?}");
    }
    let fault = Fault::slow(peer, link).lease(Duration::from_secs(60)).require_hits(false).inject(&client).unwrap();
    fault.renew(Duration::from_secs(3600)).unwrap();
    let start = Instant::now();
    let _connection = segment.connect(peer);
    assert!(start.elapsed() >= 2 * delay);
    client.run(|| UdpSocket::bind("0.0.0.0:0")?.send_to(&[0; 1000], peer)).unwrap().unwrap();
    eventually("the oversized packet is dropped", || fault.dropped() == 1);
    assert!(fault.counters().unwrap().from_peer.packets > 0);
    drop(fault);
    assert_eq!(segment.listed(At::Client), "");
}
