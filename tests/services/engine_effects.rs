//! A container counts as killed, stopped, paused or restored only if the engine's command had that effect.

use std::process::Output;
use std::thread;

use testkit::cli::program;

use crate::rig::engines::Machine;

/// Stands in for an engine's command, and only pretends to run the subcommand `$IGNORED`.
const WRAPPER: &str = r#"#!/bin/sh
[ "$1" != "$IGNORED" ] || exit 0
PATH=${PATH#*:} exec "${0##*/}" "$@"
"#;

/// Runs playdead with a nodes file that has only this container.
fn ignoring(machine: &Machine, subcommand: &str, container: &str, steps: &str, line: &str) -> Output {
    let node = format!("nodes.db = {{ container = '{container}', check.command = 'true' }}\n");
    let file = machine.file(&format!("{container}.toml"), &(node + steps));
    let path = format!("{}:{}", machine.directory().display(), std::env::var("PATH").unwrap());
    let mut playdead = machine.command(program());
    playdead.env("PATH", path).env("IGNORED", subcommand).args(line.split(' ')).arg(file).output().unwrap()
}

#[test]
fn an_engine_command_without_effect_fails_the_run() {
    let machine = &Machine::with(&["docker", "podman"]);
    for engine in ["docker", "podman"] {
        machine.done(&format!("chmod 755 {}", machine.file(engine, WRAPPER)));
    }
    let restart = "{ restart = { nodes = 'db', ready.command = 'true' } }";
    let storm = "storm --kinds kill --every 200ms --for 60s --nodes";
    let cases = [
        ("docker", "kill", "{ kill = 'db' }", "run", "is still running"),
        ("docker", "kill", "", storm, "is still running"),
        ("docker", "stop", restart, "run", "is still running"),
        ("docker", "pause", "{ pause = 'db' }", "run", "is not paused"),
        // In the clean-up.
        ("docker", "unpause", "{ pause = 'db' }", "run", "is still paused"),
        ("docker", "start", "{ kill = 'db' }", "run", "has not started"),
        ("podman", "kill", "{ kill = 'db' }", "run", "is still running"),
        ("podman", "stop", "{ stop = 'db' }", "run", "is still running"),
    ];
    let check = |index: usize| {
        let (engine, subcommand, step, line, state) = cases[index];
        let (name, steps) =
            (format!("server{index}"), if step.is_empty() { String::new() } else { format!("steps = [{step}]") });
        let output = ignoring(machine, subcommand, &name, &steps, line);
        // A frozen process would keep the machine from ending.
        machine.run(&format!("{engine} unpause {name}"));
        let errors = String::from_utf8_lossy(&output.stderr);
        let expected = format!("`{engine} {subcommand} {name}` exited with 0, but the container {state}");
        assert!(output.status.code() == Some(1) && errors.trim_end().ends_with(&expected), "{expected}: {output:?}");
    };
    for (index, (engine, ..)) in cases.iter().enumerate() {
        machine.start(engine, &format!("server{index}"), "--network none --restart always", "sleep infinity");
    }
    thread::scope(|scope| {
        for index in 0..cases.len() {
            scope.spawn(move || check(index));
        }
    });

    // A container that exits at once has started nevertheless.
    machine.start("docker", "job", "--network none", "sleep 0");
    machine.done("docker wait job");
    let started = || machine.done("docker inspect --format {{.State.StartedAt}} job");
    let (before, output) = (started(), ignoring(machine, "none", "job", "steps = [{ start = 'db' }]", "run"));
    assert!(output.status.success() && started() != before, "{output:?}");
}

#[test]
fn a_killed_container_must_stay_down_until_its_start() {
    let machine = &Machine::with(&["docker"]);
    machine.start("docker", "db", "--network none --restart always", "sleep infinity");
    for (supervisor, code) in [("docker start db", 3), ("true", 0)] {
        let steps = format!("steps = [{{ kill = 'db' }}, {{ run.command = '{supervisor}' }}, {{ start = 'db' }}]");
        let output = ignoring(machine, "", "db", &steps, "run");
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert_eq!(String::from_utf8_lossy(&output.stdout).contains("db did not stay down"), code == 3, "{output:?}");
    }
}
