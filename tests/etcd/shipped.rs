//! The scenarios in `scripts/scenarios` that need only etcd.

use std::fs;
use std::path::Path;

use testkit::scenarios::run_shipped;

#[testkit::extra_test]
fn client_failover() {
    let summary = run_shipped("client-failover", 3);
    assert_eq!(summary.matches("| first answer after ").count(), 4, "{summary}");
}

#[test]
fn leader_isolated() {
    let summary = run_shipped("leader-isolated", 3);
    assert!(summary.contains(" s after this step began"), "from heal to steady: {summary}");
}

#[testkit::slow_test]
fn minority_majority() {
    run_shipped("minority-majority", 3);
}

#[testkit::extra_test]
fn minority_majority_of_five() {
    run_shipped("minority-majority", 5);
}

#[testkit::extra_test]
fn one_way() {
    run_shipped("one-way", 3);
}

#[testkit::extra_test]
fn bridge() {
    run_shipped("bridge", 3);
}

#[testkit::extra_test]
fn ring() {
    run_shipped("ring", 5);
}

#[testkit::extra_test]
fn agent_alone() {
    let summary = run_shipped("agent-alone", 3);
    assert!(summary.contains(" failed, longest outage "), "{summary}");
}

#[testkit::extra_test]
fn power_cycle() {
    run_shipped("power-cycle", 3);
}

#[testkit::slow_test]
fn statefulset() {
    let summary = run_shipped("statefulset", 3);
    assert_eq!(summary.matches("as expected: deadlock: the readiness check of etcd1").count(), 2, "{summary}");
}

#[test]
fn every_shipped_scenario_has_its_test() {
    let tests = [include_str!("shipped.rs"), include_str!("../services/shipped.rs")].concat();
    let on_kubernetes = include_str!("../services/kubernetes.sh");
    for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts/scenarios")).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        let Some(name) = name.strip_suffix(".toml") else { continue };
        let is_run = tests.contains(&format!("run_shipped(\"{name}\""))
            || on_kubernetes.contains(&format!("scripts/scenarios/{name}.toml"));
        assert!(is_run, "{name}");
    }
}
