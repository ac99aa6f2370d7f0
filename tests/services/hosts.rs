//! Nodes on other hosts: each is a network namespace with an sshd of its own, on one segment with whoever plays the
//! controller. A session is in the namespace of its sshd. Host b has a monotonic clock of its own, a day ahead.
//!
//! `spread_ms` is the time from the first host's commit to the last. Over ten partitions of three namespaces on two
//! busy cores, its median is 0.8 ms and its maximum 7.5 ms. The tests assert no bound on it.
//!
//! `scripts/vagrant-hosts` tests remote faults on real VMs, but CI does not run it.

use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use nix::sys::signal::Signal;
use testkit::cli::{line_with, program};
use testkit::eventually;

use crate::rig::hosts::{Hosts, ip, stderr_of};

const THREE: [&str; 3] = ["a", "b", "c"];

#[test]
fn a_partition_cuts_three_hosts_at_one_instant_and_heals_by_itself() {
    let hosts = Hosts::up();
    let _listening = hosts.listen(&THREE);
    let nodes = hosts.nodes("");
    assert!(hosts.connects("a", "b").is_ok() && hosts.connects("c", "a").is_ok());
    let made = hosts.json("x", &format!("partition --nodes {nodes} a b,c --name split --for 20s"));
    for (from, to) in [("a", "b"), ("b", "a"), ("a", "c"), ("c", "a")] {
        assert!(hosts.is_cut(from, to), "{from} {to}");
    }
    assert!(hosts.connects("b", "c").is_ok());
    assert_eq!((made["name"].as_str(), made["faults"].as_array().unwrap().len()), (Some("split"), 3), "{made}");
    assert_eq!(made["faults"][0]["peers"][0]["name"], "b", "{made}");
    let spread = made["spread_ms"].as_f64().unwrap();
    for host in made["hosts"].as_array().unwrap() {
        let (after, uncertain) = (host["committed_ms"].as_f64().unwrap(), host["uncertain_ms"].as_f64().unwrap());
        assert!(after > -uncertain && uncertain > 0.0, "{made}");
    }
    let commits = || made["hosts"].as_array().unwrap().iter().map(|host| host["committed_ms"].as_f64().unwrap());
    let first_to_last = commits().reduce(f64::max).unwrap() - commits().reduce(f64::min).unwrap();
    assert!((spread - first_to_last).abs() < 0.01, "{made}");
    eventually("the lease has ended", || hosts.connects("a", "b").is_ok());
}

#[test]
fn what_replaces_a_part_of_a_partition_replaces_all_of_it_on_other_hosts_too() {
    let hosts = Hosts::up();
    let _listening = hosts.listen(&THREE);
    let nodes = hosts.nodes("");
    hosts.done("x", &format!("partition --nodes {nodes} a b,c --for 60s"));
    hosts.done("x", &format!("partition --nodes {nodes} b a,c --for 60s --replace"));
    assert!(hosts.connects("a", "c").is_ok() && hosts.connects("c", "a").is_ok());
    assert!(hosts.is_cut("b", "c") && hosts.is_cut("a", "b"));
    // A host that hears everybody now has nothing left.
    hosts.done("x", &format!("partition --nodes {nodes} a b --one-way --for 60s --replace"));
    assert!(hosts.connects("b", "c").is_ok() && hosts.is_cut("a", "b"));
}

#[test]
fn nodes_of_one_namespace_have_one_fault_and_cannot_be_parted() {
    let hosts = Hosts::up();
    let _listening = hosts.listen(&THREE);
    ip(&format!("-n {} addr add 10.97.0.11/24 dev eth0", hosts.ns("a")));
    let node = |name: &str, host: &str, addresses: &str| {
        format!("[nodes.{name}]\nvia = \"ssh -F CONFIG root@{host}\"\naddresses = [\"{addresses}\"]\n")
    };
    let text = node("a", "a", "10.97.0.1") + &node("b", "b", "10.97.0.2") + &node("c", "c", "10.97.0.3");
    let nodes = hosts.write("twins.toml", &(text + &node("twin", "a", "10.97.0.11")));
    let line = |line: &str| format!("{line} --nodes {nodes} --for 60s");
    for parted in ["partition a twin,b", "partition a,twin b,twin c"] {
        let output = hosts.run("x", &line(parted));
        let said = stderr_of(&output);
        assert!(output.status.code() == Some(2) && said.contains("share a network namespace"), "{parted}: {said}");
    }
    let made = hosts.json("x", &line("partition a,twin b --name split"));
    assert_eq!(made["faults"].as_array().unwrap().len(), 2, "{made}");
    assert!(hosts.is_cut("a", "b") && hosts.is_cut("b", "a"));
    hosts.heal(&["a", "b"]);
    let made = hosts.json("x", &line("dead-host --node a --node twin 10.97.0.3 --name gone"));
    assert_eq!(made["faults"].as_array().unwrap().len(), 1, "{made}");
    assert!(hosts.is_cut("a", "c"));
}

#[test]
fn a_controller_that_is_cut_off_says_so_and_the_lease_heals() {
    let hosts = Hosts::up();
    let _listening = hosts.listen(&THREE);
    let nodes = hosts.nodes(&format!("[nodes.x]\nnetns = \"{}\"\n", hosts.ns("x")));
    let output = hosts.run("x", &format!("partition --nodes {nodes} x,a b,c --for 20s --allow-lockout"));
    let (said, text) = (stderr_of(&output), String::from_utf8_lossy(&output.stdout).into_owned());
    assert_eq!(output.status.code(), Some(0), "{said}");
    // One that is a moment earlier than this host may still be heard.
    let unheard = |node: &&&str| said.contains(&format!("no reply from {node} after the commit; its fault expires at"));
    let heard = 4 - ["b", "c"].iter().filter(unheard).count();
    let told = if heard == 4 { "applied within".to_owned() } else { format!("the {heard} that replied within") };
    assert!(text.contains(&told), "{text}{said}");
    assert!(hosts.is_cut("x", "b") && hosts.is_cut("a", "c"));
    assert!(hosts.connects("x", "a").is_ok());
    eventually("the lease has ended", || hosts.connects("x", "b").is_ok() && hosts.connects("a", "c").is_ok());
}

#[test]
fn whoever_cannot_take_part_is_named_and_nothing_changes_anywhere() {
    let hosts = Hosts::up();
    hosts.pretend("c", &format!("{} \"$@\" | sed -u 's/\"version\":\"[^\"]*/\"version\":\"9.1.0/'\n", program()));
    let more = "[nodes.gone]\nvia = \"ssh -F CONFIG gone\"\naddresses = [\"10.97.0.8\"]\n\
                [nodes.plain]\nvia = \"ssh -F CONFIG plain@b\"\naddresses = [\"10.97.0.7\"]\n";
    let nodes = hosts.nodes(more);
    let line = |groups: &str| format!("partition --nodes {nodes} {groups} --for 20s");

    let output = hosts.run("x", &line("a b,gone"));
    let said = stderr_of(&output);
    assert_eq!((output.status.code(), said.lines().count()), (Some(1), 2), "{said}");
    assert!(said.contains("gone: ssh: connect to host"), "{said}");
    assert!(said.contains("1 of 3 nodes failed (gone); nothing was changed"), "{said}");

    let output = hosts.run("x", &line("a b,c,gone,plain"));
    let said = stderr_of(&output);
    assert_eq!((output.status.code(), said.lines().count()), (Some(4), 4), "{said}");
    assert!(said.contains("c: the remote host runs playdead 9.1.0"), "{said}");
    assert!(said.contains("plain: writing nftables rules needs root or CAP_NET_ADMIN"), "{said}");
    assert!(said.contains("plain ALL=(root) NOPASSWD: "), "{said}");
    assert_eq!(THREE.map(|host| hosts.listed(host)), ["", "", ""]);
}

#[test]
fn an_address_that_a_host_does_not_have_is_refused() {
    let hosts = Hosts::up();
    let node = |name: &str, address: &str| {
        format!("[nodes.{name}]\nvia = \"ssh -F CONFIG root@{name}\"\naddresses = [\"{address}\"]\n")
    };
    let nodes = hosts.write("wrong.toml", &(node("a", "10.97.0.1") + &node("b", "10.97.0.3")));
    let output = hosts.run("x", &format!("partition --nodes {nodes} a b --for 20s"));
    let said = stderr_of(&output);
    assert_eq!(output.status.code(), Some(2), "{said}");
    assert!(
        said.contains(&format!("{nodes}: node b does not have the address 10.97.0.3; its addresses: 10.97.0.2")),
        "{said}"
    );
    assert_eq!(THREE.map(|host| hosts.listed(host)), ["", "", ""]);
}

#[test]
fn killed_before_the_instant_or_after_it_nothing_is_left_but_leases() {
    let hosts = Hosts::up();
    let _listening = hosts.listen(&THREE);
    let nodes = hosts.nodes("");
    let line = format!("partition --nodes {nodes} a b,c --for 4s");
    // Before the first part is compiled, somewhere in between, and about when it is active.
    for after in [100, 400, 700, 1000] {
        let controller = hosts.start("x", &line);
        std::thread::sleep(Duration::from_millis(after));
        controller.end(Signal::SIGKILL);
        // The instant may have been told already, and be still to come.
        hosts.wait_for_parts();
        eventually("the lease has ended", || hosts.connects("a", "b").is_ok() && hosts.connects("c", "a").is_ok());
        for host in THREE {
            let status = hosts.json("x", &format!("status --netns {}", hosts.ns(host)));
            assert!(status["faults"].as_array().unwrap().iter().all(|fault| fault["left_ms"].is_u64()), "{status}");
        }
    }
}

#[test]
fn a_login_that_hangs_is_given_up_and_ends_with_who_waits_for_it() {
    let hosts = Hosts::up();
    hosts.hang("b");
    let nodes = hosts.nodes("");
    let lines = ["status --node b", "heal --node b", "dead-host --node a --node b 10.97.0.9 --for 9s"];
    let waiting = lines.map(|line| hosts.start("x", &format!("{line} --nodes {nodes}")));
    for (line, waiting) in lines.iter().zip(waiting) {
        let output = waiting.ends();
        let said = stderr_of(&output);
        assert_eq!(output.status.code(), Some(1), "{line}: {said}");
        assert!(said.contains("b: no response within 30 s\n"), "{line}: {said}");
    }
    let text = THREE
        .map(|host| format!("[nodes.{host}]\nvia = \"ssh -F CONFIG root@{host}\"\ncheck = \"tcp\"\nclient-port = 9\n"));
    let nodes = hosts.write("checked.toml", &text.concat());
    for signal in [Signal::SIGTERM, Signal::SIGINT, Signal::SIGKILL] {
        for line in
            ["status --node b", "partition a b --for 9s", "partition --isolate a --for 9s", "quorum --timeout 9s"]
        {
            let waiting = hosts.start("x", &format!("{line} --nodes {nodes}"));
            eventually(&format!("`{line}` starts ssh"), || hosts.has_ssh("x"));
            let output = waiting.end(signal);
            assert_eq!(output.status.signal(), Some(signal as i32), "{line}: {output:?}");
            eventually(&format!("ssh exits after {signal} to `{line}`"), || !hosts.has_ssh("x"));
        }
    }
}

/// What runs there is in nobody's hand: a disk that hangs, say.
#[test]
fn a_playdead_that_hangs_on_a_host_is_given_up_and_holds_up_no_other() {
    let hosts = Hosts::up();
    hosts.pretend("a", "exec sleep 4326\n");
    let nodes = hosts.nodes("");
    hosts.done("x", &format!("dead-host --nodes {nodes} --node c 10.97.0.9 --for 5m"));
    let verbs = ["status --node a --node c", "heal --node a --node c --wait 1s", "renew --node a --node c x --for 1m"];
    for (line, waiting) in verbs.map(|line| (line, hosts.start("x", &format!("{line} --nodes {nodes}")))) {
        let output = waiting.ends();
        let said = stderr_of(&output);
        assert_eq!(output.status.code(), Some(1), "{line}: {said}");
        assert!(said.contains("a: no response within 3"), "{line}: {said}");
    }
    assert_eq!(hosts.listed("c"), "");
}

#[test]
fn a_result_that_cannot_be_written_leaves_nothing_in_force() {
    let hosts = Hosts::up();
    let nodes = hosts.nodes("");
    for line in [
        "partition a b,c --for 60s",
        "--json partition a b --for 60s",
        "dead-host --node a --node b 10.97.0.9 --for 60s",
    ] {
        let mut command = hosts.playdead("x", &format!("{line} --nodes {nodes}"));
        let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
        let output = command.stdout(full).output().unwrap();
        let said = stderr_of(&output);
        assert_eq!(output.status.code(), Some(1), "{line}: {said}");
        assert!(said.contains("No space left on device") && said.contains("; rolled back on a, b"), "{line}: {said}");
        assert_eq!(THREE.map(|host| hosts.listed(host)), ["", "", ""], "{line}: {said}");
    }
}

#[test]
fn what_a_host_prints_does_nothing_to_a_terminal() {
    let hosts = Hosts::up();
    let nodes = hosts.nodes("");
    hosts.pretend(
        "a",
        &r#"for greeting in capabilities hello; do read -r request; echo "$request" | PLAYDEAD session; done
        read -r ask
        printf '%s\n' '{"ok":{"text":"","document":{"healed":[{"name":"x","place":"a\u001b[31mb"}]},"notes":["c\u001b[31md"],"code":0}}'
        "#.replace("PLAYDEAD", program()),
    );
    let output = hosts.run("x", &format!("heal --nodes {nodes} --node a --no-require-hits"));
    assert!(output.status.success(), "{output:?}");
    let [said, noted] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text).into_owned());
    assert_eq!((&*said, &*noted), ("healed x in a\u{fffd}[31mb\n", "playdead: note: a: c\u{fffd}[31md\n"));
}

#[test]
fn interrupted_it_heals_what_it_reaches() {
    let hosts = Hosts::up();
    let nodes = hosts.nodes("");
    let line = format!("partition --nodes {nodes} a b,c --for 60s");
    for after in [200, 500, 800] {
        let controller = hosts.start("x", &line);
        std::thread::sleep(Duration::from_millis(after));
        let output = controller.end(Signal::SIGINT);
        let said = stderr_of(&output);
        if output.status.success() {
            // It was done before the signal came.
            hosts.heal(&THREE);
        } else {
            // Before all were ready it just ends.
            assert!(said.contains("interrupted") || output.status.signal() == Some(Signal::SIGINT as i32), "{said}");
            hosts.wait_for_parts();
        }
        assert_eq!(THREE.map(|host| hosts.listed(host)), ["", "", ""], "after {after} ms: {said}");
    }
}

/// By exactly the words that it may say with sudo.
#[test]
fn a_user_with_sudo_takes_part_and_an_address_that_all_have_is_nobodys() {
    let hosts = Hosts::up();
    hosts.share_address("172.17.0.1");
    let more = "[nodes.able]\nvia = \"ssh -F CONFIG able@b\"\n";
    let nodes = hosts.nodes(more);
    let made = hosts.json("x", &format!("partition --nodes {nodes} a able --for 60s --name split"));
    let peers = |index: usize| -> Vec<&str> {
        let all = made["faults"][index]["peers"].as_array().unwrap().iter().map(|peer| peer["peer"].as_str().unwrap());
        all.map(|peer| if peer.starts_with("fe80:") { "link-local" } else { peer }).collect()
    };
    assert_eq!([peers(0), peers(1)], [["10.97.0.2", "link-local"], ["10.97.0.1", "link-local"]], "{made}");
    assert!(hosts.done("x", &format!("heal --nodes {nodes} --node able --no-require-hits")).contains("healed split"));
    assert_eq!(hosts.listed("b"), "");
    hosts.heal(&THREE);
}

/// Without a directory that is its user's alone, nothing is shared.
#[test]
fn a_controller_needs_no_rights() {
    let hosts = Hosts::up();
    let nodes = hosts.nodes_for_nobody();
    let line = format!("partition --nodes {nodes} a b,c --for 60s");
    let output = hosts.run_as_nobody("x", &line);
    assert!(output.status.success(), "{output:?}");
    assert!(THREE.iter().all(|host| !hosts.listed(host).is_empty()));
    let output =
        hosts.run_as_nobody("x", &format!("heal --nodes {nodes} --node a --node b --node c --no-require-hits"));
    assert!(output.status.success(), "{output:?}");
    assert_eq!(THREE.map(|host| hosts.listed(host)), ["", "", ""]);
}

#[test]
fn what_needs_a_lease_or_cannot_be_parted_is_wrong_usage() {
    let hosts = Hosts::up();
    let nodes = hosts.nodes("[nodes.twin]\nvia = \"ssh -F CONFIG a\"\n");
    for (line, what) in [
        ("partition a b", "--for DURATION"),
        ("partition a twin --for 9s", "share a network namespace"),
        ("partition a nobody --for 9s", "unknown node \"nobody\""),
    ] {
        let output = hosts.run("x", &format!("{line} --nodes {nodes}"));
        let said = stderr_of(&output);
        assert_eq!(output.status.code(), Some(2), "{line}: {said}");
        assert!(said.contains(what), "{line}: {said}");
    }
    let dry = hosts.done("x", &format!("partition --nodes {nodes} a b --for 9s --dry-run"));
    assert!(
        dry.starts_with("# Connectivity (row") && dry.contains(" in a\ntable") && dry.contains("10.97.0.2"),
        "{dry}"
    );
    assert_eq!(THREE.map(|host| hosts.listed(host)), ["", "", ""]);
}

#[test]
fn verbs_are_done_on_the_hosts_of_their_nodes() {
    let hosts = Hosts::up();
    let _listening = hosts.listen(&THREE);
    let nodes = hosts.nodes("");
    let at = |line: &str| line_with(&format!("--nodes {nodes} --node a --node b"), line);
    let made = hosts.json("x", &at("dead-host 10.97.0.3 --name gone --for 60s"));
    assert_eq!([0, 1].map(|index| made["faults"][index]["place"].as_str()), [Some("a"), Some("b")], "{made}");
    assert!(hosts.is_cut("a", "c") && hosts.is_cut("b", "c"));
    assert!(hosts.connects("x", "c").is_ok() && hosts.connects("a", "b").is_ok());
    let status = hosts.json("x", &at("status"));
    assert_eq!([0, 1].map(|index| status["faults"][index]["place"].as_str()), [Some("a"), Some("b")], "{status}");
    assert!(status["faults"][0]["hits"]["to"]["packets"].as_u64() > Some(0), "{status}");

    let probe = |node: &str, expect: &str| {
        hosts.run("x", &format!("probe --nodes {nodes} --node {node} 10.97.0.3:7000 --only connect --expect {expect}"))
    };
    // Also while the connections above have just asked for the neighbour.
    assert_eq!(probe("a", "dead-host").status.code(), Some(0));
    let line = format!("probe --nodes {nodes} --node a 10.97.0.3:7000 --only connect --expect dead-host");
    assert_eq!(hosts.json("x", &line)["verdict"]["met"], true);
    let verified = hosts.json("x", &at("probe --fault gone"));
    let as_expected = [0, 1].map(|index| verified["faults"][index]["as_expected"].as_bool());
    assert_eq!(as_expected, [Some(true), Some(true)], "{verified}");
    let unlike = probe("c", "dead-host");
    assert_eq!(unlike.status.code(), Some(3), "{unlike:?}");
    assert!(hosts.done("x", &at("renew gone --for 90s")).contains("renewed gone in b"));
    let healed = hosts.done("x", &at("heal --no-require-hits gone"));
    assert_eq!(healed, "healed gone in a\nhealed gone in b\n");
    assert!(hosts.connects("a", "c").is_ok() && hosts.connects("b", "c").is_ok());

    // On one it is refused, so it is made on none.
    let foreign = ["netns", "exec", &hosts.ns("b"), "nft", "add", "table", "inet", "playdead-taken"];
    assert!(std::process::Command::new("ip").args(foreign).status().unwrap().success());
    let output = hosts.run("x", &at("dead-host 10.97.0.3 --name taken --for 60s"));
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(stderr_of(&output).contains("does not belong to playdead"), "{output:?}");
    assert_eq!(hosts.listed("a"), "");

    for (line, code, what) in [
        ("dead-host 10.97.0.3", 2, "--for DURATION"),
        // The renewals need the connection to the controller.
        ("dead-host 10.97.0.4 -- true", 2, "would cut off the SSH connection"),
        ("dead-process 10.97.0.3 --for 9s", 2, "needs a port"),
        ("hush 10.97.0.3:1 --for 9s --then true", 2, "--then"),
        ("flap dead-host 10.97.0.3 --up 1s --down 1s", 2, "flapping is not supported on a remote node"),
        ("probe 10.97.0.3:7000 -- true", 2, "-- COMMAND is not supported on a remote node"),
        ("probe 10.97.0.3:7000", 2, "needs exactly one target"),
        ("status --netns x", 2, "combined only with --node"),
        ("renew nothing --for 9s", 1, "no fault named nothing"),
        ("renew nothing", 2, "--for"),
    ] {
        let output = hosts.run("x", &at(line));
        let said = stderr_of(&output);
        assert_eq!(output.status.code(), Some(code), "{line}: {said}");
        assert!(said.contains(what), "{line}: {said}");
    }
}

#[test]
fn a_partition_between_hosts_is_one_entry_and_each_side_is_judged() {
    let hosts = Hosts::up();
    let nodes = hosts.nodes("");
    hosts.done("x", &format!("partition --nodes {nodes} a b,c --for 60s --name split"));
    let status = hosts.done("x", &format!("status --nodes {nodes}"));
    assert_eq!(status.lines().filter(|line| line.contains("split")).count(), 1, "{status}");
    assert!(status.contains("a, b, c") && status.contains("  kind    partition\n"), "{status}");
    let judged = hosts.json("x", &format!("probe --nodes {nodes} --timeout 500ms"));
    let judged: Vec<_> = judged["faults"].as_array().unwrap().iter().map(|fault| &fault["as_expected"]).collect();
    assert_eq!(judged, [true, true, true]);
    hosts.heal(&THREE);
}

#[test]
fn a_host_that_has_no_share_of_what_is_healed_does_not_say_so() {
    let hosts = Hosts::up();
    let nodes = hosts.nodes("");
    for line in ["partition a b --name split", "dead-host --node c 10.97.0.9"] {
        hosts.done("x", &format!("{line} --nodes {nodes} --for 60s"));
    }
    let heal = |what: &str| {
        let output = hosts.run("x", &format!("heal --nodes {nodes} --no-require-hits {what}"));
        (output.status.code(), stderr_of(&output), String::from_utf8_lossy(&output.stdout).lines().count())
    };
    let mistyped = "playdead: note: no fault named splat, but other faults are active; see `playdead status`\n";
    assert_eq!(heal("splat"), (Some(3), mistyped.into(), 0));
    assert_eq!(heal("split 10.97.0.9"), (Some(0), String::new(), 3));
    assert_eq!(hosts.done("x", &format!("heal --nodes {nodes} --no-require-hits")), "nothing to heal\n");
}

#[test]
fn what_a_script_reads_is_not_read_by_the_session() {
    let hosts = Hosts::up();
    let nodes = hosts.nodes("");
    let script = format!("{} status --nodes {nodes} --node a >&2; cat", program());
    let mut command = Command::new("ip");
    command.args(["netns", "exec", &hosts.ns("x"), "sh", "-c", &script]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut script = command.spawn().unwrap();
    std::io::Write::write_all(&mut script.stdin.take().unwrap(), b"one\ntwo\n").unwrap();
    assert_eq!(String::from_utf8_lossy(&script.wait_with_output().unwrap().stdout), "one\ntwo\n");
}

#[test]
fn the_leader_of_a_cluster_on_three_hosts_is_found_and_isolated() {
    let hosts = Hosts::up();
    let _etcd = hosts.etcd();
    let text: String =
        THREE.map(|host| format!("[nodes.{host}]\nvia = \"ssh -F CONFIG {host}\"\ncheck = \"etcd\"\n")).concat();
    let nodes = hosts.write("cluster.toml", &text);
    let quorum = || hosts.json("x", &format!("quorum --nodes {nodes}"));
    let until = |what: &str, so: &dyn Fn(&serde_json::Value) -> bool| {
        eventually(what, || {
            let seen = quorum();
            if so(&seen) { Ok(seen) } else { Err(seen) }
        })
    };
    let through = |seen: &serde_json::Value| seen["quorum"]["through"].as_array().unwrap().len();
    // A member may start listening during a check, after the first one has tried to reach it.
    let reached = |seen: &serde_json::Value| seen["views"][0]["able"]["reaches"].as_array().map(Vec::len);
    let whole =
        until("whole", &|seen| through(seen) == 3 && seen["quorum"]["leader"].is_string() && reached(seen) == Some(2));
    let old = whole["quorum"]["leader"].as_str().unwrap().to_owned();
    hosts.done("x", &format!("partition --nodes {nodes} --isolate leader --for 10m --name alone"));
    let during = until("another leader", &|seen| through(seen) == 2 && seen["quorum"]["leader"] != old.as_str());
    let alone = during["views"].as_array().unwrap().iter().find(|view| view["member"] == old.as_str()).unwrap();
    assert_eq!((&alone["live"]["answer"], &alone["able"]["able"]), (&"yes".into(), &false.into()), "{during}");
    let all = "--node a --node b --node c";
    assert_eq!(hosts.done("x", &format!("heal --nodes {nodes} {all} --no-require-hits alone")).lines().count(), 3);
    until("whole again", &|seen| through(seen) == 3);
}

/// The commands of c tell by a file, and only if they are run on c, that its process is dead.
fn scenario(hosts: &Hosts, steps: &str) -> String {
    let flag = hosts.path("dead");
    let on_c = "ip -o addr show eth0 | grep -q 10.97.0.3";
    let node = |host: &str| format!("[nodes.{host}]\nvia = \"ssh -F CONFIG root@{host}\"\n");
    let commands = format!(
        "check.command = \"test ! -e {flag}\"\n\
         [nodes.c.commands]\nkill = \"{on_c} && touch {flag}\"\nstart = \"test $PLAYDEAD_NODE = c && rm -f {flag}\"\n"
    );
    let text = format!("seed = 1\n{}{commands}{steps}", THREE.map(node).concat());
    hosts.write("scenario.toml", &text.replace("FLAG", &flag))
}

const CONNECT: &str = "bash -c '</dev/tcp/10.97.0.3/7000'";

#[test]
fn a_scenario_is_played_on_other_hosts() {
    let hosts = Hosts::up();
    let _listening = hosts.listen(&THREE);
    hosts.done("x", &format!("dead-host --netns {} 192.0.2.1 --name before", hosts.ns("a")));
    let steps = format!(
        "
[[steps]]
run = {{ command = \"test $PLAYDEAD_NODE = b && ip -o addr show eth0\", node = \"b\", output = \"10.97.0.2\" }}
[[steps]]
run = {{ command = \"echo on $PLAYDEAD_NODE; sleep 4321\", node = \"b\", background = true, any-exit = true, output = \"on b\" }}
[[steps]]
expect = {{ command = \"timeout 60 {CONNECT}\", node = \"a\" }}
[[steps]]
kill = \"c\"
[[steps]]
expect = {{ command = \"test -e FLAG\" }}
[[steps]]
fault = \"dead-host c --node a --for 60s --name gone\"
[[steps]]
expect = {{ command = \"timeout 1 {CONNECT}\", node = \"a\", exit = 124 }}
[[steps]]
expect = {{ command = \"timeout 60 {CONNECT}\", node = \"b\" }}
[[steps]]
expect = {{ hits = \"gone\", at-least = 1 }}
[[steps]]
heal = \"gone\"
[[steps]]
expect = {{ command = \"timeout 60 {CONNECT}\", node = \"a\" }}
[[steps]]
partition = \"a,b c --for 60s --name split\"
[[steps]]
expect = {{ command = \"timeout 1 {CONNECT}\", node = \"b\", exit = 124 }}
"
    );
    let file = scenario(&hosts, &steps);
    let plan = hosts.done("x", &format!("run {file} --dry-run"));
    assert!(plan.contains("# gone in a\ntable") && plan.contains("# split in c\ntable"), "{plan}");
    let record = hosts.path("record");
    let played = hosts.run("x", &format!("run {file} --out {record}"));
    assert!(played.status.success(), "{} {}", String::from_utf8_lossy(&played.stdout), stderr_of(&played));
    assert_ne!(hosts.listed("a"), "", "the other job's fault is gone");
    hosts.done("x", &format!("heal --netns {} before --no-require-hits", hosts.ns("a")));
    assert_eq!(THREE.map(|host| hosts.listed(host)), ["", "", ""]);
    assert!(!std::path::Path::new(&hosts.path("dead")).exists(), "not started again");
    assert!(!hosts.has_process("b", "sleep 4321"), "left in the background");
    let events = std::fs::read_to_string(format!("{record}/events.jsonl")).unwrap();
    assert!(events.contains("before is active on a") && events.contains("drops packets from a, b"), "{events}");
    assert!(events.contains("applied within"), "{events}");
}

#[test]
fn a_scenario_that_is_interrupted_heals_on_other_hosts() {
    let hosts = Hosts::up();
    let steps = "[[steps]]\nkill = \"c\"\n[[steps]]\nfault = \"dead-host c --node a --node b --for 60s\"\n\
                 [[steps]]\nfault = \"lossy c --percent 5 --node a --for 60s --replace\"\n\
                 [[steps]]\nrun = { command = \"sleep 4323\", node = \"b\" }\n";
    let controller = hosts.start("x", &format!("run {}", scenario(&hosts, steps)));
    eventually("the last step runs", || hosts.has_process("b", "sleep 4323"));
    let kinds: [Vec<String>; 3] = THREE.map(|host| {
        let status = hosts.json("x", &format!("status --netns {}", hosts.ns(host)));
        status["faults"].as_array().unwrap().iter().map(|fault| fault["kind"].as_str().unwrap().to_owned()).collect()
    });
    assert_eq!(kinds.map(|kinds| kinds.join(" ")), ["lossy", "dead-host", ""]);
    let output = controller.end(Signal::SIGINT);
    assert!(stderr_of(&output).contains("interrupted by a signal; all faults healed"), "{output:?}");
    assert_eq!(THREE.map(|host| hosts.listed(host)), ["", "", ""]);
    assert!(!hosts.has_process("b", "sleep 4323") && !std::path::Path::new(&hosts.path("dead")).exists());
}

#[test]
fn of_a_scenario_that_is_killed_only_leases_are_left() {
    let hosts = Hosts::up();
    let _listening = hosts.listen(&THREE);
    let steps = "[[steps]]\nkill = \"c\"\n[[steps]]\nfault = \"dead-host c --node a --node b --for 20s\"\n\
                 [[steps]]\nrun = { command = \"sleep 4322\", node = \"b\" }\n";
    let controller = hosts.start("x", &format!("run {}", scenario(&hosts, steps)));
    eventually("the last step runs", || hosts.has_process("b", "sleep 4322"));
    assert!(hosts.is_cut("a", "c") && hosts.is_cut("b", "c"));
    controller.end(Signal::SIGKILL);
    eventually("the command has ended and c is started", || {
        !hosts.has_process("b", "sleep 4322") && !std::path::Path::new(&hosts.path("dead")).exists()
    });
    eventually("the lease has ended", || hosts.connects("a", "c").is_ok() && hosts.connects("b", "c").is_ok());
}

#[test]
fn what_a_scenario_cannot_do_on_other_hosts_is_told_with_its_line() {
    let hosts = Hosts::up();
    for (step, what) in [
        ("fault = \"hush c:1 --node a --for 9s --then true\"", "--then"),
        ("fault = \"dead-host c --node a --netns x --for 9s\"", "combined only with --node"),
        ("flap = \"dead-host c --node a --up 1s --down 1s\"", "is not supported on a remote node"),
        ("probe = \"c:7000 --node a\"", "is not supported on a remote node"),
        ("pause = \"c\"", "set nodes.c.commands.pause"),
        ("heal = \"nothing\"", "unknown fault \"nothing\"; faults in earlier steps"),
    ] {
        let file = scenario(&hosts, &format!("[[steps]]\n{step}\n"));
        let line = std::fs::read_to_string(&file).unwrap().lines().count();
        let output = hosts.run("x", &format!("run {file}"));
        let said = stderr_of(&output);
        assert_eq!(output.status.code(), Some(2), "{step}: {said}");
        assert!(said.contains(&format!("{file}:{line}:")) || said.contains(&format!("{file}:{}:", line - 1)), "{said}");
        assert!(said.contains(what), "{step}: {said}");
    }
    assert_eq!(THREE.map(|host| hosts.listed(host)), ["", "", ""]);
}

/// What one who is logged in on host a by ssh from x does there.
fn by_session(hosts: &Hosts, words: &str) -> Output {
    let mut command = Command::new("ip");
    command.args(["netns", "exec", &hosts.ns("x"), "ssh", "-F", &hosts.path("config"), "root@a", "--", words]);
    command.stdin(Stdio::null()).output().unwrap()
}

#[test]
fn a_fault_that_cuts_the_session_by_which_it_is_made_is_refused() {
    let hosts = Hosts::up();
    let a = hosts.ns("a");
    ip(&format!("-n {a} link add e1 type veth peer name e2"));
    ip(&format!("-n {a} addr add 10.96.0.1/24 dev e1"));
    ip(&format!("-n {a} link set e1 up"));
    ip(&format!("-n {a} link set e2 up"));
    ip(&format!("-n {a} route add default via 10.96.0.254 dev e1"));
    for (fault, whom) in [
        ("dead-host 10.97.0.4", "the SSH connection from 10.97.0.4:"),
        ("dead-host 10.97.0.1 --hold", "to 10.97.0.1:22;"),
        ("dead-process 10.97.0.1:20-30 --for 1s", "the SSH connection"),
        ("flap lossy 10.97.0.0/29 --percent 50 --up 1s --down 1s", "the SSH connection"),
        ("dead-host 10.96.0.0/24", "the default gateway 10.96.0.254"),
        // Neither the environment nor the parent tells of it: sudo forgets the one, a multiplexer's server the other.
        ("dead-host 10.97.0.4 --name forgotten", "the SSH connection"),
    ] {
        let without = if fault.ends_with("forgotten") { "env -u SSH_CONNECTION " } else { "" };
        let output = by_session(&hosts, &format!("{without}playdead {fault}"));
        let said = stderr_of(&output);
        assert!(output.status.code() == Some(2) && said.contains(whom) && said.contains("--allow-lockout"), "{said}");
        assert_eq!(said.lines().count(), 1, "{said}");
    }
    let orphan = hosts.path("orphan");
    let wait = "while ss -Htn sport = :22 | grep -q .; do sleep 0.05; done";
    let script =
        format!("(setsid sh -c '{wait}; playdead dead-host 10.97.0.4 2>{orphan}; echo >>{orphan}' &) >&- 2>&-");
    assert!(by_session(&hosts, &script).status.success());
    eventually("the orphan has finished", || std::fs::read_to_string(&orphan).is_ok_and(|said| said.ends_with('\n')));
    // The session has ended by then: there is nothing left to be cut.
    assert_eq!(std::fs::read_to_string(&orphan).unwrap().trim(), "");
    hosts.heal(&["a"]);
    // As in a terminal multiplexer that was entered anew: the variable tells of a session that has ended.
    let script = "exec </dev/null; SSH_CONNECTION='10.97.0.4 1 10.97.0.1 22' setsid -w playdead dead-host 10.97.0.4";
    let stale = by_session(&hosts, &format!("env -i PATH=$PATH sh -c \"{script}\""));
    assert!(stale.status.code() == Some(2) && stderr_of(&stale).contains("the SSH connection"), "{stale:?}");
    // These do not cut it, or are meant.
    for fault in [
        "dead-host 10.97.0.2",
        "dead-process 10.97.0.1:7000",
        "hush 10.97.0.1:22",
        "dead-host 10.97.0.4 --with 10.97.0.3",
        "dead-host 10.97.0.4 --proto udp",
        "dead-host 10.96.0.254",
        "dead-host 10.97.0.4 --allow-lockout --for 1s",
        "dead-host 10.97.0.4 --dry-run",
    ] {
        let output = by_session(&hosts, &format!("playdead {fault}"));
        assert!(output.status.success(), "{fault}: {}", stderr_of(&output));
        hosts.heal(&["a"]);
    }
    assert_eq!(hosts.listed("a"), "");
}
