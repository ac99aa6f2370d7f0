//! `playdead partition` on real etcd: who hears whom, and who has a quorum.

use std::process::Command;

use serde_json::Value;
use testkit::cli::{playdead, stdout_of};
use testkit::labs::{Lab, Seen};

const ALL: [&str; 3] = ["etcd1", "etcd2", "etcd3"];

fn is_whole(seen: &Seen) -> bool {
    seen.through() == ALL
}

/// Heals in the lab's own places only.
#[track_caller]
fn heal(lab: &Lab, name: &str) {
    let nodes: Vec<_> = ALL.iter().map(|node| format!("--node LAB/{node}")).collect();
    lab.done(&format!("heal {} --no-require-hits {name}", nodes.join(" ")));
    assert_eq!(ALL.map(|node| lab.listed(node)), ["", "", ""], "left after heal");
}

#[test]
fn an_isolated_leader_is_replaced_and_comes_back_as_a_follower() {
    // Slower elections keep the leader from changing before it is isolated.
    let lab = Lab::with_heartbeat(3, 200);
    let before = lab.wait_until_healthy();
    let old = before.leader().unwrap();
    let made = lab.json("partition --lab LAB --isolate leader --name split");
    assert_eq!(made["groups"][0][0], old, "{made}");
    assert_eq!((made["faults"].as_array().unwrap().len(), made["cuts"].as_array().unwrap().len()), (3, 4), "{made}");
    assert!(made["spread_ms"].is_number(), "{made}");

    let during = lab.quorum_until("another leader", |seen| {
        seen.through().len() == 2 && seen.leader().is_some_and(|leader| leader != old) && seen.own(old)[0] == "yes"
    });
    assert!(during.term() > before.term(), "{} {}", before.0, during.0);
    assert_eq!(during.own(old), ["yes", "no", "no"]);
    let [healthy, other] = [0, 1].map(|index| during.through()[index]);
    assert_eq!(during.own(healthy), ["yes", "yes", "yes"]);
    // A client reaches both sides.
    assert!(ALL.iter().all(|node| lab.pings("agent", node)));
    assert!(lab.pings(healthy, other) && lab.is_cut(old, healthy) && lab.is_cut(other, old));

    let nodes: Vec<_> = ALL.iter().map(|node| format!("--node LAB/{node}")).collect();
    lab.done(&format!("probe {} --fault split --timeout 300ms", nodes.join(" ")));
    heal(&lab, "split");
    let after = lab.quorum_until("whole again", is_whole);
    assert!(after.term() >= during.term());
}

#[testkit::slow_test]
fn a_majority_goes_on_and_the_same_seed_splits_in_the_same_way() {
    let lab = Lab::up(3);
    let split = "partition --lab LAB --split majority --seed 7";
    let rules = |line: &str| {
        let document = lab.json(&format!("{line} --dry-run"));
        let without_time =
            |rules: &str| rules.lines().filter(|line| !line.contains("comment \"playdead")).collect::<String>();
        let rules =
            document["dry_run"].as_array().unwrap().iter().map(|one| without_time(one["rules"].as_str().unwrap()));
        (document["groups"].clone(), rules.collect::<Vec<_>>())
    };
    assert_eq!(rules(split), rules(split));
    let groups = |seed: u32| rules(&format!("partition --lab LAB --split majority --seed {seed}")).0;
    assert!((0..10).any(|seed| groups(seed) != groups(7)), "every seed splits in the same way");
    assert_eq!(ALL.map(|node| lab.listed(node)), ["", "", ""], "a dry run writes");

    let made = lab.json(&format!("{split} --name split"));
    let group = |number: usize| -> Vec<String> { serde_json::from_value(made["groups"][number].clone()).unwrap() };
    let (majority, minority) = (group(0), group(1));
    assert_eq!((majority.len(), minority.len()), (2, 1));
    let mut expected = majority.clone();
    expected.sort();
    let seen = lab.quorum_until("a quorum of the majority", |seen| {
        seen.through() == expected && seen.own(&minority[0])[0] == "yes"
    });
    assert_eq!(seen.own(&minority[0]), ["yes", "no", "no"]);
    heal(&lab, "split");
    lab.quorum_until("whole again", is_whole);
}

#[testkit::slow_test]
fn a_bridge_hears_both_sides_and_one_way_only_one_side_is_deaf() {
    let lab = Lab::up(3);
    lab.done("partition --lab LAB etcd1,etcd2 etcd2,etcd3 --name bridge");
    assert!(lab.pings("etcd1", "etcd2") && lab.pings("etcd2", "etcd3") && lab.is_cut("etcd1", "etcd3"));
    let different = lab.run("partition --lab LAB etcd1 etcd2,etcd3 --name bridge");
    assert_eq!(different.status.code(), Some(1), "{different:?}");
    assert!(lab.pings("etcd2", "etcd1"), "something was written");

    // etcd3 hears everybody in the new one, so its rules go.
    lab.done("partition --lab LAB etcd1 etcd2 --one-way --name bridge --replace");
    assert_eq!(["etcd2", "etcd3"].map(|node| lab.listed(node)), ["", ""]);
    assert!(lab.is_cut("etcd2", "etcd1") && lab.is_cut("etcd1", "etcd2") && lab.pings("etcd1", "etcd3"));
    let hits =
        |node: &str| lab.json(&format!("status --node LAB/{node}"))["faults"][0]["hits"]["from"]["packets"].clone();
    assert!(hits("etcd1").as_u64() > Some(0));
    heal(&lab, "bridge");
}

/// IPv6 multicast comes from them.
#[test]
fn link_local_addresses_are_cut_too() {
    let lab = Lab::up(2);
    let shown = lab.inside("etcd2", "ip -6 -o address show eth0 scope link");
    let own = shown.split_whitespace().find_map(|word| word.strip_suffix("/64")).unwrap();
    let own = format!("{own}%eth0");
    assert!(lab.pings("etcd1", &own));
    lab.done("partition --lab LAB etcd1 etcd2 --name split");
    assert!(lab.is_cut("etcd1", &own));
    lab.done("heal --node LAB/etcd1 --node LAB/etcd2 --no-require-hits split");
    assert!(lab.pings("etcd1", &own));
}

#[test]
fn nodes_need_no_check_to_be_parted_and_the_heard_one_no_place() {
    let lab = Lab::up(2);
    let nodes = lab.file("plain.toml", "nodes.a.netns = \"LAB-etcd1\"\nnodes.b.netns = \"LAB-etcd2\"\n");
    lab.done(&format!("partition --nodes {nodes} --isolate a"));
    assert!(lab.is_cut("etcd1", "etcd2"));
    lab.done(&format!("heal --nodes {nodes} --no-require-hits"));
    let nodes = lab.file("half.toml", "nodes.a.netns = \"LAB-etcd1\"\nnodes.b.addresses = [\"10.77.0.12\"]\n");
    lab.done(&format!("partition --nodes {nodes} a b --one-way"));
    assert!(lab.is_cut("etcd1", "10.77.0.12"));
    lab.done(&format!("heal --nodes {nodes} --no-require-hits"));
}

/// Without answers to ARP the deaf side would soon not be heard either.
#[test]
fn who_is_deaf_goes_on_finding_the_others() {
    let lab = Lab::up(2);
    lab.done("partition --lab LAB etcd1 etcd2 --one-way --name deaf");
    lab.inside("etcd1", "ip neighbour flush all");
    for address in ["10.77.0.12", "fd77::12"] {
        assert!(lab.is_cut("etcd1", address));
        let known = lab.inside("etcd1", &format!("ip neighbour show to {address}"));
        assert!(known.contains("lladdr"), "{known}");
    }
    lab.done("heal --node LAB/etcd1 --no-require-hits deaf");
}

#[testkit::slow_test]
fn what_replaces_a_part_of_a_partition_replaces_all_of_it() {
    let lab = Lab::up(3);
    let play = |one: &str, other: &str| {
        lab.file("both.toml", &format!("[[steps]]\npartition = \"etcd1 etcd2,etcd3{one}\"\n[[steps]]\npartition = \"etcd2 etcd1,etcd3 --replace{other}\"\n[[steps]]\nexpect.command = \"ip netns exec LAB-etcd1 ping -q -c1 -W60 etcd3\"\n"))
    };
    lab.done("partition --lab LAB etcd1 etcd2,etcd3 --for 10m");
    lab.done("partition --lab LAB etcd2 etcd1,etcd3 --for 10m --replace");
    assert!(lab.is_cut("etcd1", "etcd2") && lab.is_cut("etcd3", "etcd2") && lab.pings("etcd1", "etcd3"));
    // A share where the new one has no rules goes, too.
    lab.done("partition --lab LAB etcd1 etcd2 --one-way --replace --name last");
    assert_eq!(["etcd2", "etcd3"].map(|node| lab.listed(node)), ["", ""]);
    heal(&lab, "last");
    let played = lab.run(&format!("run {} --lab LAB --privileged --no-require-hits", play(" --name a", " --name b")));
    assert!(played.status.success(), "{played:?}");
}

#[test]
fn what_replaces_one_share_says_that_the_others_stay() {
    let lab = Lab::up(3);
    lab.done("partition --lab LAB etcd1 etcd2,etcd3 --name split --for 10m");
    let replaced = lab.run("dead-host --node LAB/etcd1 10.77.0.12 --replace --name dead");
    let said = String::from_utf8_lossy(&replaced.stderr);
    assert!(replaced.status.success() && said.contains("`playdead heal split`"), "{replaced:?}");
    assert!(!lab.listed("etcd1").contains("split") && lab.listed("etcd2").contains("split"));
    heal(&lab, "split dead");
}

#[test]
fn nodes_in_one_namespace_can_be_on_one_side() {
    let lab = Lab::up(2);
    let nodes = [("a", "etcd1"), ("b", "etcd1"), ("c", "etcd2")];
    let nodes = nodes.map(|(name, host)| format!("[nodes.{name}]\nnetns = \"LAB-{host}\"\n")).concat();
    let file = lab.file("nodes.toml", &nodes);
    lab.done(&format!("partition --nodes {file} a,b c --for 10m"));
    assert!(lab.is_cut("etcd1", "etcd2") && lab.pings("etcd1", "agent"));
    lab.done("heal --node LAB/etcd1 --node LAB/etcd2 --no-require-hits");
    let refused = lab.run(&format!("partition --nodes {file} a b,c"));
    assert_eq!(refused.status.code(), Some(2), "{refused:?}");
}

#[testkit::slow_test]
fn it_lasts_as_long_as_its_lease_or_its_command_and_all_or_nothing_is_written() {
    let lab = Lab::up(3);
    let command = format!("ip netns exec {}-etcd1 ping -q -c1 -W1 etcd2", lab.name);
    let line = format!("partition --lab {} etcd1 etcd2,etcd3 --privileged --no-require-hits -- {command}", lab.name);
    let output = playdead().args(line.split(' ')).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert_eq!(ALL.map(|node| lab.listed(node)), ["", "", ""]);

    lab.done("partition --lab LAB etcd1 etcd2,etcd3 --for 1h --name leased");
    assert!(lab.is_cut("etcd1", "etcd2"));
    let nodes = "--node LAB/etcd1 --node LAB/etcd2 --node LAB/etcd3";
    let status = lab.done(&format!("status {nodes}"));
    assert!(status.contains("  kind    partition\n  peers   etcd1, etcd2, etcd3\n"), "{status}");
    lab.done(&format!("renew {nodes} leased --for 100ms"));
    lab.wait_until_reachable("etcd1", "etcd2");
    lab.done(&format!("heal {nodes} --no-require-hits"));

    let namespace = format!("{}-etcd3", lab.name);
    let foreign = ["netns", "exec", &namespace, "nft", "add", "table", "inet", "playdead-x"];
    assert!(Command::new("ip").args(foreign).status().unwrap().success());
    let refused = lab.run("partition --lab LAB etcd1 etcd2,etcd3 --name x");
    assert_eq!(refused.status.code(), Some(1), "{refused:?}");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("does not belong to playdead"), "{refused:?}");
    assert_eq!(["etcd1", "etcd2"].map(|node| lab.listed(node)), ["", ""]);
}

#[test]
fn what_cannot_be_meant_is_refused_before_anything_is_written() {
    let lab = Lab::up(1);
    let file = lab.file("nodes.toml", "[nodes.a]\nnetns = \"LAB-etcd1\"\n[nodes.b]\nnetns = \"LAB-etcd1\"\n");
    for (line, what) in [
        ("partition --lab LAB etcd1", "separates no nodes"),
        ("partition --lab LAB etcd1 etcd9", "unknown node \"etcd9\"; nodes: agent, etcd1"),
        ("partition --lab LAB --isolate etcd9", "unknown node \"etcd9\""),
        ("partition --lab LAB --isolate follower", "did you mean `--isolate a-follower`?"),
        ("partition --lab LAB etcd1, agent", "write each group without spaces"),
        ("partition --lab LAB --split ring", "needs at least 4 members"),
        ("partition --lab LAB", "required"),
        ("partition --lab LAB etcd1 agent --split halves", "cannot be used with"),
        ("partition --node LAB/agent --lab LAB etcd1 agent", "use --node NODE --inside"),
        (&format!("partition --nodes {file} a b"), "shares a network namespace"),
    ] {
        let output = lab.run(line);
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{line}: {error}");
        assert!(error.contains(what), "{line}: {error}");
        assert_eq!(lab.listed("etcd1"), "", "{line}");
    }
    let text = lab.done("partition --lab LAB etcd1 agent --one-way --dry-run");
    assert!(text.starts_with("# Connectivity (row receives from column), ignoring other faults:\n# NODE   agent  etcd1\n# agent  -      yes\n# etcd1  cut    -\n"), "{text}");
    let document: Value = lab.json("partition --lab LAB etcd1 agent --dry-run");
    assert_eq!(document["cuts"][0], serde_json::json!({ "from": "etcd1", "to": "agent" }), "{document}");
}

#[test]
fn only_the_nodes_that_it_is_about_have_to_be_there() {
    let lab = Lab::up(2);
    let file = lab.file(
        "nodes.toml",
        "[nodes.a]\nnetns = \"LAB-etcd1\"\ncheck = \"etcd\"\n[nodes.b]\nnetns = \"LAB-etcd2\"\ncheck = \"etcd\"\n\
         [nodes.gone]\nnetns = \"LAB-gone\"\n[nodes.dead]\nnetns = \"LAB-dead\"\ncheck = \"etcd\"\n",
    );
    let output = lab.run(&format!("partition --nodes {file} a b --name split"));
    let (said, noted) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success() && said.contains("in 2 namespaces"), "{output:?}");
    assert!(
        noted.contains("excluded from the partition: node gone: ")
            && noted.contains("excluded from the partition: node dead: "),
        "{noted}"
    );
    assert!(lab.is_cut("etcd1", "etcd2"));
    lab.done("heal --node LAB/etcd1 --node LAB/etcd2 --no-require-hits split");
    for (line, missing) in
        [("a gone", "node gone: "), ("--isolate a", "node dead: "), ("--split halves", "node dead: ")]
    {
        let output = lab.run(&format!("partition --nodes {file} {line}"));
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(1) && said.contains(missing), "{line}: {said}");
    }
}

#[test]
fn a_node_of_a_file_is_a_peer_of_every_kind_by_its_name() {
    let lab = Lab::up(1);
    let file = lab.file(
        "nodes.toml",
        "[nodes.db]\naddresses = [\"10.77.0.11\"]\n[nodes.me]\nnode = \"LAB/etcd1\"\n[nodes.client]\nnode = \"LAB/agent\"\n",
    );
    let on = format!("--nodes {file} --node client");
    let made = lab.json(&format!("dead-host {on} db --name x"));
    assert_eq!(made["faults"][0]["peers"][0]["name"], "db", "{made}");
    lab.done(&format!("probe {on} db:2379 --only connect --timeout 300ms --expect dead-host"));
    lab.done(&format!("probe {on} db --fault x --timeout 300ms"));
    lab.done(&format!("heal {on} --no-require-hits x"));
    lab.done(&format!("flap dead-process {on} me:2379 --up 20ms --down 20ms --cycles 1 --no-require-hits"));
    let unknown = lab.run(&format!("dead-host --nodes {file} --node nobody db"));
    assert_eq!(unknown.status.code(), Some(2), "{unknown:?}");
}

/// Who comes second writes the same again; nobody is left without.
#[testkit::slow_test]
fn of_many_at_once_with_one_name_all_succeed() {
    let lab = Lab::up(3);
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| lab.done("partition etcd1 etcd2,etcd3 --lab LAB --name same --for 10m"));
        }
    });
    for node in ["etcd1", "etcd2", "etcd3"] {
        assert!(lab.listed(node).contains("playdead-same"), "{node}");
    }
}

#[test]
fn a_partition_can_come_and_go_and_is_one_entry_of_status() {
    let lab = Lab::up(1);
    let flap = "flap partition etcd1 agent --lab LAB --up 50ms --down 300ms --cycles 3 --no-require-hits";
    let output = lab.run(flap);
    let (said, notes) = (stdout_of(&output), String::from_utf8_lossy(&output.stderr));
    let missed = (1..=3).find(|missed| notes.contains(&format!("cycles skipped: {missed}"))).unwrap_or(0);
    assert!(missed < 3 && said.contains(&format!(" was active {} time", 3 - missed)), "{output:?}");
    assert_eq!((lab.listed("etcd1"), lab.listed("agent")), (String::new(), String::new()));
    lab.done("partition etcd1 agent --lab LAB --name split");
    let status = lab.done("status --node LAB/etcd1 --node LAB/agent");
    assert_eq!(status.lines().filter(|line| line.contains("split")).count(), 1, "{status}");
    assert!(status.contains(" partition\n"), "{status}");
    lab.done("heal --node LAB/etcd1 --node LAB/agent --no-require-hits split");
}

/// Nobody would be cut by an address that is another's, or nobody's.
#[test]
fn an_address_that_a_node_does_not_have_is_refused() {
    let lab = Lab::up(1);
    let place = |addresses: &str| format!("[nodes.a]\nnetns = \"LAB-etcd1\"\naddresses = [{addresses}]\n");
    let other = "[nodes.b]\nnode = \"LAB/agent\"\n";
    let file = lab.file("wrong.toml", &(place("\"10.77.0.11\", \"10.77.0.12\"") + other));
    let output = lab.run(&format!("partition --nodes {file} a b --for 10m"));
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!((output.status.code(), said.lines().count()), (Some(2), 1), "{said}");
    assert!(
        said.contains("node a does not have ") && said.contains(&file) && said.contains("the address 10.77.0.12"),
        "{said}"
    );
    let file = lab.file("right.toml", &(place("\"10.77.0.11\"") + other));
    lab.done(&format!("partition --nodes {file} a b --for 10m"));
    assert!(lab.is_cut("agent", "etcd1"));
}
