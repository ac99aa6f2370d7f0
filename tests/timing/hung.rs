//! `hung-process` against SIGSTOP. If a dropped reply carried the ACK, the client's next write draws a new one. A
//! client that is not scheduled for 200 ms retransmits instead, so this comparison runs alone.

use std::thread;

use playdead::fault::symptoms::signature::Expect;
use playdead::{Fault, Probe};
use testkit::net::places::at_all;
use testkit::net::view::{BRIEF, assert_alike, assert_met, assert_only, by};
use testkit::net::{At, PORT, Segment, other_port, port_fault};

/// kubernetes#5589, etcd#10816, #10832: a frozen leader.
#[testkit::slow_test]
fn a_hung_process_is_one_that_was_stopped() {
    // A request that crosses the fault is acknowledged only when it is sent again.
    let look = BRIEF * 2;
    let real = thread::scope(|scope| {
        [false, true]
            .map(|routed| {
                scope.spawn(move || {
                    let segment = Segment::of(routed);
                    let server = segment.serve();
                    segment.watch(look, || server.stop())
                })
            })
            .map(|thread| thread.join().unwrap())
    });
    for real in &real {
        assert_only(Expect::HungProcess, real);
    }
    at_all(|segment, at| {
        let _server = segment.serve();
        let (seen, fault) = segment.watch_fault(look, at, &port_fault(PORT, Fault::hung_process));
        assert_only(Expect::HungProcess, &seen);
        let tcp: Vec<_> =
            seen.iter().filter(|seen| !matches!(seen.probe, Probe::Udp | Probe::UdpRecverr)).cloned().collect();
        let real: Vec<_> = real[usize::from(segment.has(At::Router))]
            .iter()
            .filter(|seen| !matches!(seen.probe, Probe::Udp | Probe::UdpRecverr))
            .cloned()
            .collect();
        assert_alike(&format!("{at:?}"), &tcp, &real);
        for writing in by(&seen, Probe::Writing) {
            let tcp = writing.tcp.as_ref().unwrap();
            assert_eq!((tcp.state, tcp.unacked, tcp.retransmits), ("ESTABLISHED", 0, 0), "{at:?}: {writing:#?}");
        }
        assert_met(Expect::Alive, &segment.probe_responsive(&other_port()));
        segment.heal_fault(at, fault);
        segment.assert_alive();
    });
}
