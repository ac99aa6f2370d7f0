//! Restarts in order on real etcd: what comes back, and what cannot. Needs root and etcd, and fails without.

use std::fmt::Write;

use testkit::cli::program;
use testkit::labs::Lab;

fn restart(lab: &Lab, how: &str) -> (Option<i32>, String) {
    let text = format!(
        "[[steps]]\nkill = \"all\"\n[[steps]]\nrestart = {{ nodes = \"all\", {how} }}\n\
         [[steps]]\nwait = {{ quorum = \"all\", within = \"60s\" }}\n"
    );
    let file = lab.file("restart.toml", &text);
    let output = lab.run(&format!("run {file} --lab LAB"));
    (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
fn one_by_one_with_a_check_that_needs_the_others_is_a_deadlock_that_is_told_by_name_at_once() {
    let lab = Lab::up(3);
    // With an hour to become ready, only an early diagnosis ends the run.
    for check in ["quorum", "able"] {
        let (code, said) = restart(&lab, &format!("ready = \"{check}\", within = \"1h\""));
        assert_eq!(code, Some(3), "{said}");
        let named = format!(": deadlock: the readiness check of etcd1 (ready = \"{check}\")");
        assert!(said.contains(&named) && said.contains("but etcd2 and etcd3 will not start"), "{said}");
    }
}

#[testkit::slow_test]
fn a_deadlock_that_was_to_be_found_is_as_expected_and_the_scenario_goes_on() {
    let lab = Lab::up(3);
    let text = r#"
        [[steps]]
        kill = "all"
        [[steps]]
        restart = { nodes = "all", ready = "quorum", deadlock = true }
        [[steps]]
        restart = { nodes = ["etcd2", "etcd3"], order = "all-at-once", ready = "quorum" }
        [[steps]]
        restart = { nodes = ["etcd2", "etcd3"], ready = "quorum", deadlock = true }
        [[steps]]
        run = { command = "true" }
        "#;
    let output = lab.run(&format!("run {} --lab LAB", lab.file("known.toml", text)));
    let said = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(3), "{said}");
    assert!(
        said.contains("FAILED step 4") && said.contains("expected a deadlock, but all nodes became ready"),
        "{said}"
    );
    assert_eq!(said.matches(": ok [").count(), 4, "{said}");
}

#[testkit::slow_test]
fn members_that_are_down_and_do_not_come_back_are_part_of_a_deadlock() {
    let lab = Lab::up(3);
    let text = "[[steps]]\nkill = \"all\"\n[[steps]]\n\
                restart = { nodes = [\"etcd2\", \"etcd1\"], ready = \"quorum\", within = \"1h\" }\n";
    let output = lab.run(&format!("run {} --lab LAB", lab.file("part.toml", text)));
    let said = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(3), "{said}");
    assert!(
        said.contains(": deadlock: the readiness check of etcd2") && said.contains("but etcd1 will not start"),
        "{said}"
    );
    assert!(said.contains("also down, and not part of this restart: etcd3"), "{said}");
}

#[testkit::slow_test]
fn a_member_that_was_killed_is_down_although_it_still_answers() {
    let lab = Lab::up(3);
    let playdead = program();
    let node = |name: &str| {
        format!(
            "[nodes.{name}]\nnode = \"{name}\"\n[nodes.{name}.commands]\n\
             kill = \"setsid sh -c 'sleep 0.5; {playdead} lab kill LAB/{name}' >/dev/null 2>&1 &\"\n\
             start = \"sleep 2; {playdead} lab start LAB/{name}\"\n"
        )
    };
    let text = ["etcd1", "etcd2", "etcd3"].map(node).concat()
        + "[[steps]]\nkill = \"all\"\n\
           [[steps]]\nrestart = { nodes = \"all\", ready = \"quorum\", deadlock = true }\n";
    let said = lab.done(&format!("run {} --lab LAB", lab.file("dying.toml", &text)));
    assert!(said.contains("deadlock: ok ["), "{said}");
}

#[testkit::slow_test]
fn a_member_that_starts_slowly_runs_when_its_deadlock_is_reported() {
    let lab = Lab::up(3);
    let playdead = program();
    // The second kill fails if the member is down. With an hour to become ready, only an early report ends the step.
    let text = format!(
        r#"
        [nodes.etcd1]
        node = "etcd1"
        commands.kill = "{playdead} lab kill LAB/etcd1"
        commands.start = "setsid sh -c 'sleep 2; {playdead} lab start LAB/etcd1' >/dev/null 2>&1 &"
        [nodes.etcd2]
        node = "etcd2"
        [nodes.etcd3]
        node = "etcd3"
        [[steps]]
        kill = "all"
        [[steps]]
        restart = {{ nodes = "all", ready = "quorum", deadlock = true, within = "1h" }}
        [[steps]]
        kill = "etcd1"
        [[steps]]
        restart = {{ nodes = "all", order = "all-at-once", ready = "quorum", within = "60s" }}
        "#
    );
    let said = lab.done(&format!("run {} --lab LAB", lab.file("slow-start.toml", &text)));
    assert!(said.contains("deadlock: ok [") && said.contains("kill etcd1: ok ["), "{said}");
}

#[testkit::slow_test]
fn a_member_that_never_starts_is_no_deadlock() {
    let lab = Lab::up(3);
    let nodes = [1, 2, 3].map(|number| {
        format!("[nodes.zk{number}]\nnode = \"etcd{number}\"\ncheck = \"zookeeper\"\ncommands.start = \"true\"\n")
    });
    for ready in ["ready = \"quorum\"", "ready = \"able\"", "ready.command = \"false\""] {
        let step = format!("[[steps]]\nrestart = {{ nodes = \"all\", {ready}, deadlock = true, within = \"500ms\" }}");
        let output = lab.run(&format!("run {} --lab LAB", lab.file("never.toml", &(nodes.concat() + &step))));
        let said = String::from_utf8_lossy(&output.stdout);
        assert_eq!(output.status.code(), Some(3), "{ready}: {said}");
        assert!(said.contains("cannot confirm that zk1 is running 0.5 s after its start"), "{ready}: {said}");
    }
}

#[testkit::slow_test]
fn a_deadlock_needs_a_port_that_shows_the_start() {
    let lab = Lab::up(3);
    let (code, said) = {
        let mut text = String::new();
        for name in ["etcd1", "etcd2", "etcd3"] {
            let has_quorum = lab.file(&format!("{name}-has-quorum"), "");
            let _ = write!(
                text,
                "[nodes.on-{name}]\nnode = \"{name}\"\ncheck.command = \"test -e {has_quorum}\"\n\
                 commands = {{ kill = \"rm {has_quorum}\", start = \"true\" }}\n"
            );
        }
        text += "[[steps]]\nkill = \"all\"\n[[steps]]\n\
                 restart = { nodes = \"all\", ready = \"quorum\", deadlock = true, within = \"500ms\" }\n";
        let output = lab.run(&format!("run {} --lab LAB", lab.file("no-port.toml", &text)));
        (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    };
    assert_eq!(code, Some(3), "{said}");
    assert!(said.contains("cannot confirm that on-etcd1 is running") && said.contains("`peer-port`"), "{said}");
}

#[testkit::slow_test]
fn members_that_run_are_stopped_and_started_one_by_one() {
    let lab = Lab::up(3);
    let processes = || -> Vec<_> {
        let status = lab.json("lab status --lab LAB");
        let nodes = status["labs"][0]["nodes"].as_array().unwrap().clone();
        nodes.iter().filter_map(|node| node["etcd"]["pid"].as_u64()).collect()
    };
    let before = processes();
    let text = "[[steps]]\nrestart = { nodes = \"all\", ready = \"quorum\", within = \"60s\" }\n";
    lab.done(&format!("run {} --lab LAB", lab.file("rolling.toml", text)));
    let after = processes();
    assert!(after.len() == 3 && after.iter().all(|process| !before.contains(process)), "{before:?} {after:?}");
}

#[test]
fn all_at_once_starts_side_by_side() {
    let lab = Lab::up(1);
    // Each start command waits until all three have begun.
    let started = lab.file("started", "");
    let start = format!("echo >>{started}; until [ $(wc -l <{started}) -ge 3 ]; do sleep 0.05; done");
    let nodes: String = ["a", "b", "c"]
        .map(|name| format!("[nodes.{name}]\nnetns = \"LAB-agent\"\ncommands.start = \"{start}\"\n"))
        .concat();
    let text = format!(
        "{nodes}[[steps]]\nrestart = {{ nodes = [\"a\", \"b\", \"c\"], order = \"all-at-once\", ready.command = \"test -s {started}\" }}\n"
    );
    lab.done(&format!("run {}", lab.file("beside.toml", &text)));
    assert_eq!(std::fs::read_to_string(started).unwrap().lines().count(), 3);
}

#[testkit::slow_test]
fn one_by_one_with_a_check_of_the_process_alone_comes_back() {
    let lab = Lab::up(3);
    let (code, said) = restart(&lab, "ready = \"live\"");
    assert_eq!(code, Some(0), "{said}");
}

#[testkit::slow_test]
fn all_at_once_comes_back_with_a_check_that_needs_a_quorum() {
    let lab = Lab::up(3);
    let (code, said) = restart(&lab, "order = \"all-at-once\", ready = \"quorum\"");
    assert_eq!(code, Some(0), "{said}");
}

#[testkit::slow_test]
fn a_command_that_wants_a_quorum_is_found_out_when_its_time_is_over() {
    let lab = Lab::up(3);
    let command = "etcdctl --endpoints $PLAYDEAD_NODE:2379 --command-timeout 300ms get x";
    let (code, said) = restart(&lab, &format!("ready.command = \"{command}\", within = \"1s\""));
    assert_eq!(code, Some(3), "{said}");
    assert!(said.contains("possible deadlock: the readiness check of etcd1"), "{said}");
}
