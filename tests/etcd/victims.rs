//! Replication between real etcd members under `dead-process`.

use testkit::eventually;
use testkit::labs::Lab;

fn etcdctl(lab: &Lab, from: &str, words: &str) -> String {
    lab.done(&format!("lab exec LAB/{from} -- etcdctl {words}")).trim().to_owned()
}

/// A follower gets what is written by a stream that it has opened itself to the leader.
#[testkit::slow_test]
fn an_etcd_follower_that_seems_dead_gets_none_of_the_later_writes() {
    let lab = Lab::up(3);
    let seen = lab.wait_until_healthy();
    let leader = seen.leader().unwrap();
    let follower = if leader == "etcd1" { "etcd2" } else { "etcd1" };
    let own = || etcdctl(&lab, follower, "--endpoints 127.0.0.1:2379 get k --consistency=s --print-value-only");
    let put = |value: &str| etcdctl(&lab, leader, &format!("--endpoints 127.0.0.1:2379 put k {value}"));
    for on_its_machine in [true, false] {
        put("before");
        eventually("the follower has it", || own() == "before");
        lab.inject_dead_process(follower, on_its_machine, &[2379, 2380]);
        for number in 0..20 {
            put(&number.to_string());
        }
        assert_eq!(own(), "before", "written on its own machine: {on_its_machine}");
        lab.done("heal --node LAB/etcd1 --node LAB/etcd2 --node LAB/etcd3 --no-require-hits");
        eventually("it catches up", || own() == "19");
    }
}
