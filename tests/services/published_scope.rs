//! `--scope` through the published ports of Docker and Podman.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use testkit::cli::{program, words};
use testkit::eventually;

use crate::rig::engines::{Machine, OUTSIDE};

fn only_the_command_loses_redis(engine: &str) {
    let machine = Machine::with(&[engine]);
    machine.start(engine, "redis", "--network pdtest -p 6379:6379 -v /usr:/usr:ro", "redis-server --protected-mode no");
    for host in ["127.0.0.1".into(), OUTSIDE.to_string(), machine.address(engine, "redis").to_string()] {
        let ask = |request: &str| machine.run(&format!("timeout 10 redis-cli -h {host} {request}")).stdout;
        eventually("Redis responds", || ask("ping") == b"PONG\n");
        let mut subscriber = machine.command("redis-cli");
        let mut subscriber = subscriber.args(["-h", &host, "subscribe", &host]).stdout(Stdio::null()).spawn().unwrap();
        eventually("a client is connected", || ask(&format!("publish {host} x")) == b"1\n");
        for (kind, expected) in
            [("dead-process", "refused 1"), ("dead-host", "124"), ("hung-process", "124"), ("slow --delay 5s", "124")]
        {
            let timeout = if expected == "124" { 1 } else { 60 };
            let script = format!("echo $(timeout {timeout} redis-cli -h {host} ping 2>&1; echo $?); exec cat");
            let mut fault = machine.command(program());
            fault.args(words(&format!("{kind} {host}:6379 --scope command --require-hits -- sh -c"))).arg(script);
            let mut fault = fault.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
            let seen = BufReader::new(fault.stdout.take().unwrap()).lines().next().unwrap().unwrap();
            assert!(seen.ends_with(expected), "{kind} {host}: {seen}");
            assert_eq!(ask(&format!("publish {host} x")), b"1\n", "{kind} {host}");
            assert!(fault.wait().unwrap().success(), "{kind} {host}");
        }
        subscriber.kill().unwrap();
        subscriber.wait().unwrap();
    }
}

#[test]
fn a_scoped_fault_on_a_port_that_docker_publishes_spares_other_clients() {
    only_the_command_loses_redis("docker");
}

#[testkit::extra_test]
fn a_scoped_fault_on_a_port_that_podman_publishes_spares_other_clients() {
    only_the_command_loses_redis("podman");
}
