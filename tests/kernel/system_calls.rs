//! Readings of the `linux` module that need privileges or a network namespace of their own.

use std::net::{IpAddr, TcpListener};
use std::sync::atomic::{AtomicBool, Ordering};

use playdead::linux::netlink::nft::Nft;
use playdead::linux::netns::NetNs;
use playdead::linux::process::netfilter_socket;
use playdead::linux::snapshot::Snapshot;
use testkit::DEADLINE;

#[test]
fn this_host_is_no_router_away() {
    let hosts: [IpAddr; 2] = ["127.0.0.1".parse().unwrap(), "::1".parse().unwrap()];
    let netns = NetNs::current().unwrap();
    let found = Snapshot::of(&netns).hop_counts(&hosts, DEADLINE).unwrap();
    assert_eq!(found, hosts.map(|host| (host, 0)).into());
}

#[test]
fn a_part_of_a_snapshot_is_read_on_first_use_and_not_again() {
    let ns = NetNs::current().unwrap();
    let snapshot = Snapshot::of(&ns);
    let listener = TcpListener::bind("0.0.0.0:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    assert!(snapshot.listening_ports().unwrap().contains(&port));

    drop(listener);
    assert!(snapshot.listening_ports().unwrap().contains(&port));
    assert!(!Snapshot::of(&ns).listening_ports().unwrap().contains(&port));
}

#[test]
fn a_netfilter_socket_is_found_while_others_open_and_close() {
    let open = || Nft::open(&NetNs::current().unwrap()).unwrap();
    let ns = NetNs::current().unwrap();
    let kept = [(); 16].map(|()| open());
    let is_done = AtomicBool::new(false);
    let missed = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                drop([(); 16].map(|()| open()));
            }
        });
        let ids = kept.iter().map(|nft| nft.socket_id().unwrap()).cycle().take(3000);
        let missed = ids.filter(|(port, inode)| netfilter_socket(&ns, *port).ok() != Some(Some(*inode))).count();
        is_done.store(true, Ordering::Relaxed);
        missed
    });
    assert_eq!(missed, 0);
}
