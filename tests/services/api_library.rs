//! Docker containers and real etcd through the Rust library.

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use playdead::{ErrorKind, Fault, Itself, Netns, Partition, Quorum};
use testkit::cli::{stdout_of, tool, words};
use testkit::{DEADLINE, eventually};

use crate::rig::engines::Machine;

#[testkit::extra_test]
fn the_library_injects_in_containers_and_waits_for_their_quorum() {
    let machine = Machine::with(&["docker"]);
    machine.start_cluster("docker");
    machine.start("docker", "whole", "--network host", "sleep infinity");
    let mut suite = machine.command(std::env::current_exe().unwrap().to_str().unwrap());
    suite.args(["--exact", "--ignored", "--nocapture", "api_library::suite"]);
    suite.env("PROJECT", machine.directory()).env("ETCD2", format!("{}:2379", machine.address("docker", "etcd2")));
    assert!(stdout_of(&suite.output().unwrap()).contains("1 passed"));
}

fn docker(line: &str) {
    stdout_of(&tool("docker").args(words(line)).output().unwrap());
}

#[test]
#[ignore = "a helper process that runs inside the machine"]
fn suite() {
    let [a, b, c] = ["etcd1", "etcd2", "etcd3"].map(|name| Netns::of_container(name).unwrap());
    let quorum = Quorum::of([&a, &b, &c]);
    assert!(quorum.wait(DEADLINE).unwrap().leader().unwrap().starts_with("etcd"));

    let partition = Partition::new().group([&a]).group([&b, &c]).require_hits(false).inject().unwrap();
    eventually("only the majority has a quorum", || {
        let status = quorum.status().unwrap();
        status.through() == ["etcd2", "etcd3"] && status.without_quorum() == ["etcd1"]
    });
    let timeout = quorum.wait(Duration::from_millis(1)).unwrap_err();
    assert!(timeout.kind() == ErrorKind::Failed && timeout.to_string().contains("etcd1: "), "{timeout}");
    partition.heal().unwrap();
    let project = Quorum::of_nodes(std::env::var("PROJECT").unwrap());
    assert_eq!(project.wait(DEADLINE).unwrap().through(), ["member1", "member2", "member3"]);
    // This handle must keep its namespace on other threads.
    let opened_inside = b.run(Netns::current).unwrap().unwrap();
    assert_eq!(Quorum::of([&opened_inside]).wait(DEADLINE).unwrap().through(), ["here"]);
    assert_eq!(quorum.clone().check("no-such").status().unwrap_err().kind(), ErrorKind::Usage);

    let etcd2: SocketAddr = std::env::var("ETCD2").unwrap().parse().unwrap();
    let connect = || a.run(|| TcpStream::connect(etcd2).map(drop).map_err(|error| error.kind())).unwrap();
    for fault in [Fault::dead_process(Itself), Fault::dead_process(":2379")] {
        let fault = fault.clone().require_hits(false).inject(&b).unwrap();
        assert_eq!(connect(), Err(std::io::ErrorKind::ConnectionRefused));
        fault.heal().unwrap();
        assert_eq!(connect(), Ok(()));
    }

    let (whole, client) = (Netns::of_container("whole").unwrap(), Netns::named("client").unwrap());
    let (fault, partition) = (Fault::dead_host("192.0.2.1"), Partition::new().group([&whole]).group([&client]));
    for error in [fault.inject(&whole).unwrap_err(), partition.inject().unwrap_err()] {
        assert!(error.kind() == ErrorKind::Usage && error.to_string().contains("uses the host network"), "{error}");
    }
    fault.allow_host_network().require_hits(false).inject(&whole).unwrap().heal().unwrap();
    partition.allow_host_network().require_hits(false).inject().unwrap().heal().unwrap();

    let fault = Fault::dead_process("etcd2:2379");
    let before_restart = fault.clone().require_hits(false).inject(&a).unwrap();
    docker("restart -t 0 etcd1");
    assert_eq!(connect(), Ok(()));
    assert_eq!(before_restart.early_ends(), ["container etcd1 restarted with a new network namespace"]);
    before_restart.counters().unwrap();
    assert!(before_restart.heal().unwrap_err().to_string().contains("ended early"));
    quorum.wait(DEADLINE).unwrap();

    // The handle has followed the container.
    let before_stop = fault.clone().require_hits(false).inject(&a).unwrap();
    assert_eq!(connect(), Err(std::io::ErrorKind::ConnectionRefused));
    docker("kill etcd1");
    assert!(before_stop.counters().unwrap().to_peer.packets > 0);
    before_stop.heal().unwrap();
    assert!(fault.inject(&a).unwrap_err().to_string().contains("is not running"));
    assert!(quorum.status().unwrap().without_quorum().contains(&"etcd1"));
}
