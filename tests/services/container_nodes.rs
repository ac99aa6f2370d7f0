//! Docker containers as nodes: restarts, stopped containers and the host's network.

use std::process::Stdio;

use testkit::cli::program;

use crate::rig::engines::Machine;

#[track_caller]
fn assert_ends(machine: &Machine, line: &str, code: i32, expected: &str) {
    let output = machine.try_playdead(line);
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.code() == Some(code) && text.contains(expected), "{line}: {}: {text}", output.status);
}

#[testkit::extra_test]
fn verdicts_follow_containers_through_stops_and_restarts() {
    let machine = Machine::with(&["docker"]);
    machine.start_cluster("docker");
    let compose = format!("--compose {}", machine.directory().display());
    let commands = "commands = { kill = 'docker kill $PLAYDEAD_NODE', start = 'docker start $PLAYDEAD_NODE' }";
    let node = |name| format!("nodes.{name} = {{ container = '{name}', check = 'etcd', {commands} }}\n");
    let steps = "steps = [
        { wait = { quorum = 'all', within = '60s' } },
        { kill = 'all' },
        { wait = { not-live = 'all', no-quorum = 'all' } },
        { start = 'all' },
        { wait = { steady = '1s', able = 'all', within = '60s' } },
        { expect.no-quorum = 'all', name = 'must fail' },
    ]";
    let scenario = machine.file("restart.toml", &(["etcd1", "etcd2", "etcd3"].map(node).concat() + steps));
    assert_ends(&machine, &format!("run {scenario}"), 3, "must fail: FAILED");

    // A finished set-up job that exposes the ports of etcd is no member.
    let label = "--label com.docker.compose";
    let labels = format!("{label}.project.working_dir={} {label}.service=init", machine.directory().display());
    machine.start("docker", "init", &format!("--expose 2379 --expose 2380 {labels}"), "sleep 0");
    machine.done("docker wait init");
    machine.playdead(&format!("quorum {compose} --wait 60s"));

    machine.done("docker kill etcd3");
    assert_ends(&machine, &format!("quorum {compose} --wait 1s"), 3, "member3  itself        no: not running");
    assert_ends(&machine, &format!("partition {compose} --split majority"), 1, "is not running");
    let wait = format!("quorum {compose} --wait 120s");
    let mut waiting = machine.command(program()).args(wait.split(' ')).stdout(Stdio::null()).spawn().unwrap();
    let isolate = format!("partition {compose} --isolate member1");
    let under_test = format!("{isolate} --require-hits --privileged --");
    assert_ends(&machine, &format!("{under_test} docker start etcd3"), 3, "node member3 started after the partition");
    assert!(waiting.wait().unwrap().success());

    assert_ends(&machine, &format!("{under_test} docker restart -t 0 etcd1"), 3, "container etcd1 restarted");
    machine.playdead(&isolate);
    machine.done("docker restart -t 0 etcd1");
    for scope in ["", &compose] {
        assert_ends(&machine, &format!("status {scope}"), 0, "is stale: only 2 of its 3 namespaces");
    }
}

#[testkit::extra_test]
fn a_container_without_its_server_is_no_deadlock() {
    let machine = Machine::with(&["docker"]);
    machine.start_cluster("docker");
    machine.start("docker", "empty", "", "sleep infinity");
    let run = |containers: [&str; 3], within: &str| {
        let nodes = containers.map(|name| format!("nodes.{name} = {{ container = '{name}', check = 'etcd' }}\n"));
        let restart = format!("nodes = {containers:?}, ready = 'quorum', deadlock = true, within = '{within}'");
        let steps = format!("steps = [{{ kill = 'all' }}, {{ restart = {{ {restart} }} }}]");
        format!("run {}", machine.file("deadlock.toml", &(nodes.concat() + &steps)))
    };
    assert_ends(&machine, &run(["etcd1", "etcd2", "etcd3"], "60s"), 0, "as expected: deadlock");
    assert_ends(&machine, &run(["empty", "etcd2", "etcd3"], "2s"), 3, "cannot confirm that empty is running");
}

#[test]
fn no_entry_point_writes_into_the_host_through_a_container_unless_allowed() {
    let machine = Machine::with(&["docker"]);
    machine.start("docker", "whole", "--network host", "sleep infinity");
    let whole = "nodes.whole = { container = 'whole', check.command = 'true' }\n";
    let nodes = machine.file("nodes.toml", whole);
    let scenario = machine.file(
        "run.toml",
        &format!("{whole}require-hits = false\nsteps = [{{ fault = 'dead-host 192.0.2.1 --node whole' }}]"),
    );
    let via = format!("via = 'ip netns exec client env PATH={}'", program().trim_end_matches("playdead"));
    let mixed = machine.file("mixed.toml", &format!("{whole}nodes.far.{via}"));
    for line in [
        format!("run {scenario}"),
        format!("storm --nodes {nodes} --every 500ms --for 2s --no-require-hits"),
        format!("dead-host 192.0.2.1 --nodes {mixed} --node whole --node far --for 1s"),
        format!("partition whole far --nodes {mixed} --for 1s"),
    ] {
        assert_ends(&machine, &line, 2, "--allow-host-network");
        assert!(!machine.done("nft list tables").contains("playdead"), "{line}");
        machine.playdead(&format!("{line} --allow-host-network"));
        machine.playdead("heal --no-require-hits --everywhere");
    }
    for (allowed, expected) in [(false, "\"code\":2"), (true, "\"ok\"")] {
        let request = format!(
            r#"{{"do":"inject","require-hits":false,"kind":"dead-host","peers":["192.0.2.1"],"allow-host-network":{allowed}}}"#
        );
        let script = machine.file("session", &format!("echo '{request}' | {} session --container whole", program()));
        assert!(machine.done(&format!("sh {script}")).contains(expected));
    }
}
