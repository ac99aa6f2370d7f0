//! Health checks and failover on a real ZooKeeper ensemble.

use testkit::labs::Lab;

use crate::rig::zookeeper::Ensemble;

#[test]
fn a_zookeeper_ensemble_is_asked_by_its_four_letter_word() {
    let lab = Lab::up(3);
    let mut ensemble = Ensemble::start(&lab);
    let node = |number| format!("[nodes.zk{number}]\nnode = \"LAB/etcd{number}\"\ncheck = \"zookeeper\"\n");
    let file = lab.file("nodes.toml", &[1, 2, 3].map(node).concat());
    let line = format!("quorum --nodes {file}");
    let seen = lab.until(&line, "an ensemble of three", |seen| seen.through() == ["zk1", "zk2", "zk3"]);
    assert_eq!(["zk1", "zk2", "zk3"].map(|member| seen.own(member)), [["yes"; 3]; 3]);
    assert!(seen.leader().is_some_and(|leader| leader.starts_with("zk")), "{}", seen.0);

    // Whoever is cut off finds that out after a few ticks.
    let cut_off = seen.leader().unwrap().to_owned();
    lab.done(&format!("partition --nodes {file} --isolate leader --name split"));
    let seen = lab.until(&line, "a leader of the majority", |seen| {
        seen.through().len() == 2 && seen.leader().is_some_and(|leader| leader != cut_off)
    });
    assert_eq!(seen.own(&cut_off), ["yes", "no", "no"], "{}", seen.0);
    lab.done("heal --node LAB/etcd1 --node LAB/etcd2 --node LAB/etcd3 --no-require-hits split");
    lab.until(&line, "whole again", |seen| seen.through().len() == 3);

    ensemble.kill(2);
    ensemble.kill(3);
    let seen = lab.until(&line, "no quorum", |seen| seen.through().is_empty());
    assert_eq!(seen.own("zk1"), ["yes", "no", "no"], "{}", seen.0);
    assert_eq!(seen.own("zk2")[0], "no");
}

#[test]
fn a_zookeeper_leader_that_seems_dead_is_replaced() {
    let lab = Lab::up(3);
    let _ensemble = Ensemble::start(&lab);
    let node = |number| format!("[nodes.etcd{number}]\nnode = \"LAB/etcd{number}\"\ncheck = \"zookeeper\"\n");
    let file = lab.file("nodes.toml", &[1, 2, 3].map(node).concat());
    let quorum = format!("quorum --nodes {file}");
    for on_its_machine in [true, false] {
        let seen = lab.until(&quorum, "an ensemble of three", |seen| seen.through().len() == 3);
        let dead = seen.leader().unwrap().to_owned();
        lab.inject_dead_process(&dead, on_its_machine, &[2181, 2888, 3888]);
        lab.until(&quorum, "a new leader", |seen| seen.leader().is_some_and(|leader| leader != dead));
        lab.done("heal --node LAB/etcd1 --node LAB/etcd2 --node LAB/etcd3 --no-require-hits");
    }
}
