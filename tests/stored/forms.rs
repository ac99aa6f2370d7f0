//! Runs each check of `rig.sh` on the fixtures of a release.

use std::fs;

use serde_json::Value;
use testkit::shell::Script;

use crate::transcript::differences;

testkit::shell_tests!();

/// Runs a check with today's build on the fixtures of a release, and returns the transcript.
#[track_caller]
fn run(release: &str, name: &str) -> String {
    let transcript = std::env::temp_dir().join("transcript");
    let arguments = [release, name, transcript.to_str().unwrap()];
    Script::new("tests/stored/forms.sh", "write_transcript").args(&arguments).run();
    let text = fs::read_to_string(&transcript).unwrap();
    fs::remove_file(transcript).unwrap();
    text
}

fn directory(release: &str) -> String {
    format!("{}/tests/stored/{release}", env!("CARGO_MANIFEST_DIR"))
}

fn parse(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[track_caller]
fn check(release: &str, name: &str) {
    let today = parse(&run(release, name));
    let released = parse(&fs::read_to_string(format!("{}/{name}.expected.jsonl", directory(release))).unwrap());
    assert_ne!(released.len(), 0);
    assert_eq!(released.len(), today.len(), "{}", Value::from(today));

    let lines = released.iter().zip(&today).zip(1..);
    let found: Vec<_> = lines.flat_map(|((old, new), line)| differences(&format!("line {line}: "), old, new)).collect();
    assert!(found.is_empty(), "{release}/{name}.expected.jsonl:\n{}", found.join("\n"));
}

#[test]
fn documented_commands_give_the_same_results() {
    check("e258c933", "commands");
}

#[test]
fn faults_are_listed_renewed_and_healed() {
    check("08086de", "faults");
    check("cef9f62", "faults");
    check("e258c933", "faults");
}

#[test]
fn a_fault_is_renewed_and_healed_with_its_companion() {
    check("27cbf08", "companion");
    check("f8d0fa19", "companion");
}

#[testkit::slow_test]
fn labs_restart_with_their_data() {
    check("08086de", "lab");
    check("cef9f62", "lab");
    check("e258c933", "lab");
}

#[test]
fn a_scoped_fault_keeps_its_cgroup_until_it_is_healed() {
    check("2cadd90", "scope");
}

#[test]
fn a_process_fault_is_stale_after_a_restart() {
    check("2cadd90", "restart");
}

#[testkit::slow_test]
fn moved_servers_keep_their_cgroups_and_tags_until_they_are_healed() {
    check("f8d0fa19", "moved");
}

#[testkit::slow_test]
fn a_private_lab_restarts_with_its_data_and_is_selected_only_by_name() {
    check("8a23b548", "private_lab");
}

#[test]
fn a_heal_ignores_marked_leftovers() {
    check("a590abc7", "leftovers");
}

#[testkit::slow_test]
fn a_private_lab_restarts_with_tls_and_is_removed_once_abandoned() {
    check("a590abc7", "tls_lab");
}
