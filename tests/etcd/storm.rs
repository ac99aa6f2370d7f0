//! `playdead storm` on real etcd: random faults while a command runs. Needs root and etcd, and fails without.

use serde_json::Value;
use testkit::labs::Lab;

/// Fails while the cluster is quiet, and only then.
const CHECK: &str = "#!/bin/sh
until [ -e \"$PLAYDEAD_WORK/quiet\" ]; do sleep 0.05; done
echo the storm is over
exit 7
";

/// The first step that ends is the one that starts this command. `$1` is the record.
const UNTIL_FIRST_FAULT_ENDS: &str =
    r#"until [ "$(grep -c '"event":"end"' "$1/events.jsonl")" -ge 2 ]; do sleep 0.05; done"#;

#[testkit::slow_test]
fn a_storm_has_the_faults_of_its_seed_and_a_quiet_end() {
    let lab = Lab::up(3);
    let (check, record) = (lab.file("check", CHECK), lab.file("record", ""));
    std::fs::remove_file(&record).unwrap();
    let options = "--lab LAB --kinds dead-host,partition,kill,pause --every 600ms --for 6s --seed 7 --no-require-hits";
    let plan = || {
        let text = lab.done(&format!("storm {options} --dry-run"));
        text.lines().filter(|line| line.starts_with("  at")).map(|line| line.to_owned() + "\n").collect::<String>()
    };
    let plan = (plan(), plan());
    assert_eq!(plan.0, plan.1);
    let plan = plan.0;
    let output = lab.run(&format!("storm {options} --quiet-end 60s --out {record} -- sh {check}"));
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!((output.status.code(), &*output.stdout), (Some(7), b"the storm is over\n".as_slice()), "{said}");
    let events = std::fs::read_to_string(format!("{record}/events.jsonl")).unwrap();
    let events: Vec<Value> = events.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let began: Vec<_> = events.iter().filter(|one| one["event"] == "begin").map(|one| &one["text"]).collect();
    // The command, up to nine faults (one that would begin too late is left out), their end, and the recovery.
    assert!((7..=12).contains(&began.len()), "{began:?}");
    let [_, planned @ .., _, _] = began.as_slice() else { panic!("{began:?}") };
    assert!(planned.iter().all(|text| plan.contains(text.as_str().unwrap())), "{began:?}\n{plan}");
    for kind in ["dead-host ", "partition ", "kill ", "pause "] {
        assert!(plan.contains(kind), "{plan}");
    }
    lab.done("quorum --lab LAB --wait 60s");
    assert!(["agent", "etcd1", "etcd2", "etcd3"].iter().all(|node| lab.listed(node).is_empty()));
}

#[testkit::slow_test]
fn a_storm_ends_with_its_command() {
    let lab = Lab::up(3);
    let command = lab.file("command", UNTIL_FIRST_FAULT_ENDS);
    let record = lab.file("record", "");
    std::fs::remove_file(&record).unwrap();
    let options = format!("--lab LAB --every 500ms --for 10m --quiet-end 10m --no-require-hits --out {record}");
    let output = lab.run(&format!("storm {options} -- sh {command} {record}"));
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && said.contains("seed"), "{said}");
    // A storm for nobody is refused in one line.
    let output = lab.run("storm --lab LAB --kinds flood");
    assert_eq!(output.status.code(), Some(2), "{output:?}");
}
