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
    Script::new("tests/compat/releases.sh", "write_transcript").args(&arguments).run();
    let text = fs::read_to_string(&transcript).unwrap();
    fs::remove_file(transcript).unwrap();
    text
}

fn directory(release: &str) -> String {
    format!("{}/tests/compat/{release}", env!("CARGO_MANIFEST_DIR"))
}

fn parse(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// How today's transcript differs from that of the release.
#[track_caller]
fn compare(release: &str, name: &str, today: &[Value]) -> Vec<String> {
    let released = parse(&fs::read_to_string(format!("{}/{name}.expected.jsonl", directory(release))).unwrap());
    assert!(!released.is_empty());
    assert_eq!(released.len(), today.len(), "{}", Value::from(today));
    let lines = released.iter().zip(today).zip(1..);
    lines.flat_map(|((old, new), line)| differences(&format!("line {line}: "), old, new)).collect()
}

#[track_caller]
fn check(release: &str, name: &str) {
    let found = compare(release, name, &parse(&run(release, name)));
    assert!(found.is_empty(), "{release}/{name}.expected.jsonl:\n{}", found.join("\n"));
}

/// Every step runs as it did, but the run fails for lack of evidence, and each failure names its cure.
#[track_caller]
fn check_scenario_without_evidence(release: &str) {
    let today = parse(&run(release, "scenario"));
    let failures = today[1]["stdout"]["failed"].as_array().unwrap();
    assert!(today[1]["code"] == 3 && !failures.is_empty(), "{release}: {}", today[1]);
    for failure in failures {
        let text = failure.as_str().unwrap();
        assert!(text.contains("`keeps-running = true`") || text.contains("--no-require-hits"), "{release}: {text}");
    }

    let mut found = compare(release, "scenario", &today);
    found.retain(|line| !["line 2: .code was", ".outcome was", ".failed was"].iter().any(|part| line.contains(part)));
    assert!(found.is_empty(), "{release}/scenario.expected.jsonl:\n{}", found.join("\n"));
}

#[testkit::slow_test]
fn faults_of_older_releases_are_listed_renewed_and_healed() {
    check("08086de", "faults");
    check("cef9f62", "faults");
    check("27cbf08", "faults");
    check("2cadd90", "faults");
    check("f8d0fa19", "faults");
    check("8a23b548", "faults");
}

#[testkit::slow_test]
fn a_fault_of_27cbf08_is_renewed_and_healed_with_its_companion() {
    check("27cbf08", "companion");
}

#[testkit::slow_test]
fn labs_of_older_releases_restart_with_their_data() {
    check("08086de", "lab");
    check("cef9f62", "lab");
    check("27cbf08", "lab");
    check("2cadd90", "lab");
}

#[testkit::slow_test]
fn scenarios_of_older_releases_run_and_their_records_keep_every_field() {
    check("08086de", "scenario");
    check("cef9f62", "scenario");
    check("27cbf08", "scenario");
    check_scenario_without_evidence("2cadd90");
    check_scenario_without_evidence("f8d0fa19");
    check_scenario_without_evidence("8a23b548");
}

#[testkit::slow_test]
fn a_fault_of_2cadd90_is_renewed_and_healed_with_its_companion() {
    check("2cadd90", "companion");
}

#[testkit::slow_test]
fn a_scoped_fault_of_2cadd90_keeps_its_cgroup_until_it_is_healed() {
    check("2cadd90", "scope");
}

#[testkit::slow_test]
fn a_process_fault_of_2cadd90_is_stale_after_a_restart() {
    check("2cadd90", "restart");
}

#[testkit::slow_test]
fn a_lab_of_f8d0fa19_restarts_with_its_data_and_accepts_lists_and_roles() {
    check("f8d0fa19", "lab");
}

#[testkit::slow_test]
fn a_fault_of_f8d0fa19_is_renewed_and_healed_with_its_companion() {
    check("f8d0fa19", "companion");
}

#[testkit::slow_test]
fn a_scoped_fault_of_f8d0fa19_keeps_its_cgroup_until_it_is_healed() {
    check("f8d0fa19", "scope");
}

#[testkit::slow_test]
fn a_process_fault_of_f8d0fa19_is_stale_after_a_restart() {
    check("f8d0fa19", "restart");
}

#[testkit::slow_test]
fn servers_that_f8d0fa19_has_moved_keep_their_cgroups_and_tags_until_they_are_healed() {
    check("f8d0fa19", "moved");
}

#[testkit::slow_test]
fn a_lab_of_8a23b548_restarts_with_its_data_and_reports_its_etcd() {
    check("8a23b548", "lab");
}

#[testkit::slow_test]
fn a_fault_of_8a23b548_is_renewed_and_healed_with_its_companion() {
    check("8a23b548", "companion");
}

#[testkit::slow_test]
fn a_scoped_fault_of_8a23b548_keeps_its_cgroup_until_it_is_healed() {
    check("8a23b548", "scope");
}

#[testkit::slow_test]
fn a_process_fault_of_8a23b548_is_stale_after_a_restart() {
    check("8a23b548", "restart");
}

#[testkit::slow_test]
fn servers_that_8a23b548_has_moved_keep_their_cgroups_and_tags_until_they_are_healed() {
    check("8a23b548", "moved");
}

#[testkit::slow_test]
fn a_private_lab_of_8a23b548_restarts_with_its_data_and_is_selected_only_by_name() {
    check("8a23b548", "private_lab");
}

#[test]
fn command_lines_of_a590abc7_give_the_same_results() {
    check("a590abc7", "commands");
}

#[test]
fn faults_of_a590abc7_are_listed_renewed_and_healed() {
    check("a590abc7", "faults");
}

#[test]
fn drill_options_of_a590abc7_give_the_same_plans() {
    check("a590abc7", "drills");
}

#[test]
fn a_strict_scenario_of_a590abc7_passes_and_its_record_keeps_every_field() {
    check("a590abc7", "scenario");
}

#[test]
fn a_fault_of_a590abc7_is_renewed_and_healed_with_its_companion() {
    check("a590abc7", "companion");
}

#[test]
fn a_scoped_fault_of_a590abc7_keeps_its_cgroup_until_it_is_healed() {
    check("a590abc7", "scope");
}

#[test]
fn a_process_fault_of_a590abc7_is_stale_after_a_restart() {
    check("a590abc7", "restart");
}

#[testkit::slow_test]
fn servers_that_a590abc7_has_moved_keep_their_cgroups_and_tags_until_they_are_healed() {
    check("a590abc7", "moved");
}

#[test]
fn a_strict_heal_ignores_the_leftovers_that_a590abc7_has_marked() {
    check("a590abc7", "leftovers");
}

#[test]
fn session_requests_of_a590abc7_get_the_same_replies() {
    check("a590abc7", "session");
}

#[testkit::slow_test]
fn a_private_lab_of_a590abc7_restarts_with_tls_and_is_removed_once_abandoned() {
    check("a590abc7", "tls_lab");
}
