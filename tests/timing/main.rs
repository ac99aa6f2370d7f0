//! Tests that measure kernel timers or packet rates. Each one runs alone.

testkit::require_isolation!();

mod edges;
mod hung;
mod icmp_rate;
mod leases;
mod probe;
mod unplugged;

#[test]
#[ignore = "not a test: the server process that `Segment::serve` starts"]
fn peer_process() {
    testkit::net::server::run();
}
