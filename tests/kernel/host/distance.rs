//! The number of routers on the way to a peer, which the rules need to forge a TTL.

use std::net::IpAddr;

use playdead::linux::netns::NetNs;
use playdead::linux::snapshot::Snapshot;
use testkit::DEADLINE;

#[test]
fn this_host_is_no_router_away() {
    let hosts: [IpAddr; 2] = ["127.0.0.1".parse().unwrap(), "::1".parse().unwrap()];
    let netns = NetNs::current().unwrap();
    let found = Snapshot::of(&netns).hop_counts(&hosts, DEADLINE).unwrap();
    assert_eq!(found, hosts.map(|host| (host, 0)).into());
}
