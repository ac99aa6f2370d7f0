//! A cluster on 127.0.0.1, as etcd's Procfile starts it: its members are told apart by their processes.

use std::io::Write;
use std::process::{Child, Command, Stdio};

use testkit::cgroup::Service;
use testkit::labs::Lab;
use testkit::servers::spawn_server;

testkit::shell_tests!();

const ALL: [&str; 3] = ["e1", "e2", "e3"];

/// A member, with or without a control group of its own.
struct Member(Child, #[expect(dead_code, reason = "kept as long as the process")] Option<Service>);

impl Member {
    fn start(lab: &Lab, name: &str, is_service: bool) -> Self {
        let [client, peer] = ports(name).map(|port| format!("http://127.0.0.1:{port}"));
        let cluster = ALL.map(|name| format!("{name}=http://127.0.0.1:{}", ports(name)[1])).join(",");
        let data = lab.file(&format!("{name}/here"), "").replace("/here", "/data");
        let line = format!(
            "etcd --name {name} --data-dir {data} --listen-client-urls {client} --advertise-client-urls {client} \
             --listen-peer-urls {peer} --initial-advertise-peer-urls {peer} --initial-cluster {cluster} \
             --heartbeat-interval 50 --election-timeout 500"
        );
        // It opens its sockets in its group.
        let script = format!("read -r go; exec ip netns exec {}-agent {line}", lab.name);
        let mut shell = Command::new("sh");
        shell.args(["-c", &script]).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let mut child = spawn_server(&mut shell);
        let service = if is_service { Some(Service::of(child.id())) } else { None };
        child.stdin.take().unwrap().write_all(b"go\n").unwrap();
        Self(child, service)
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// For clients and for members.
fn ports(name: &str) -> [u16; 2] {
    let number: u16 = name[1..].parse().unwrap();
    [number * 10_000 + 2379, number * 10_000 + 2380]
}

fn nodes(lab: &Lab) -> String {
    let node = |name| {
        let [client, peer] = ports(name);
        format!(
            "[nodes.{name}]\nnetns = \"LAB-agent\"\naddresses = [\"127.0.0.1\"]\nclient-port = {client}\npeer-port = {peer}\n\
             check = \"etcd\"\n"
        )
    };
    lab.file("nodes.toml", &ALL.map(node).concat())
}

#[testkit::slow_test]
fn an_isolated_leader_with_its_own_cgroup_is_replaced_and_comes_back() {
    isolate_the_leader(true);
}

#[test]
fn an_isolated_leader_that_shares_its_cgroup_is_replaced_and_comes_back() {
    isolate_the_leader(false);
}

fn isolate_the_leader(is_service: bool) {
    let lab = Lab::up(1);
    let file = nodes(&lab);
    let _members = ALL.map(|name| Member::start(&lab, name, is_service));
    let quorum = format!("quorum --nodes {file}");
    let before = lab.until(&quorum, "a quorum of all", |seen| seen.through() == ALL);
    let old = before.leader().unwrap();
    lab.done(&format!("partition --nodes {file} --isolate {old} --name split"));
    let new = lab.until(&quorum, "another leader", |seen| {
        seen.leader().is_some_and(|leader| leader != old) && !seen.through().contains(&old)
    });
    assert!(new.term() > before.term() && new.through().len() == 2, "{}", new.0);

    let status = lab.done(&format!("status --nodes {file}"));
    assert!(ALL.iter().all(|name| status.contains(&format!("{name} blocked by "))), "{status}");
    // Whoever looks is none of the members.
    let looked = lab.run(&format!("probe --nodes {file} --fault split"));
    let said = String::from_utf8_lossy(&looked.stdout);
    assert!(looked.status.code() == Some(1) && said.contains("in one namespace; use `playdead quorum`"), "{said}");
    // The same groups again are the same partition, others are not.
    lab.done(&format!("partition --nodes {file} --isolate {old} --name split"));
    let others = lab.run(&format!("partition --nodes {file} --isolate {} --name split", new.leader().unwrap()));
    assert_eq!(others.status.code(), Some(1), "{others:?}");

    lab.done(&format!("heal --nodes {file} --no-require-hits split"));
    lab.until(&quorum, "whole again", |seen| seen.through() == ALL);
    assert_eq!(lab.listed("agent"), "");
}
