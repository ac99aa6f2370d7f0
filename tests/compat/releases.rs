//! Runs each check of `rig.sh` on the fixtures of a release.

use std::fs;

use serde_json::Value;
use testkit::own_machine::run_cluster;

use crate::transcript::differences;

/// Runs a script with the rig and fixtures of a release, and returns the transcript.
#[track_caller]
pub(crate) fn run(release: &str, script: &str) -> String {
    let transcript = std::env::temp_dir().join("transcript");
    let variables = format!("RELEASE='{}' TRANSCRIPT='{}'\n", directory(release), transcript.display());
    run_cluster(&[&variables, include_str!("rig.sh"), script].concat());
    let text = fs::read_to_string(&transcript).unwrap();
    fs::remove_file(transcript).unwrap();
    text
}

fn directory(release: &str) -> String {
    format!("{}/tests/compat/{release}", env!("CARGO_MANIFEST_DIR"))
}

#[track_caller]
fn check(release: &str, name: &str) {
    let parse = |text: String| text.lines().map(|line| serde_json::from_str(line).unwrap()).collect::<Vec<Value>>();
    let released = parse(fs::read_to_string(format!("{}/{name}.expected.jsonl", directory(release))).unwrap());
    let today = parse(run(release, &format!("check_{name}")));
    assert!(!released.is_empty());
    assert_eq!(released.len(), today.len(), "{}", Value::from(today.clone()));
    let lines = released.iter().zip(&today).zip(1..);
    let found: Vec<_> = lines.flat_map(|((old, new), line)| differences(&format!("line {line}: "), old, new)).collect();
    assert!(found.is_empty(), "{release}/{name}.expected.jsonl:\n{}", found.join("\n"));
}

#[test]
fn command_lines_of_08086de_give_the_same_results() {
    check("08086de", "commands");
}

#[test]
fn command_lines_of_cef9f62_give_the_same_results() {
    check("cef9f62", "commands");
}

#[test]
fn command_lines_of_27cbf08_give_the_same_results() {
    check("27cbf08", "commands");
}

#[test]
fn faults_of_every_release_are_listed_renewed_and_healed() {
    check("08086de", "faults");
    check("cef9f62", "faults");
    check("27cbf08", "faults");
}

#[test]
fn a_fault_of_27cbf08_is_renewed_and_healed_with_its_companion() {
    check("27cbf08", "companion");
}

#[test]
fn labs_of_every_release_restart_with_their_data() {
    check("08086de", "lab");
    check("cef9f62", "lab");
    check("27cbf08", "lab");
}

#[test]
fn scenarios_of_every_release_pass_and_their_records_keep_every_field() {
    check("08086de", "scenario");
    check("cef9f62", "scenario");
    check("27cbf08", "scenario");
}

#[test]
fn session_requests_of_cef9f62_get_the_same_replies() {
    check("cef9f62", "session");
}

#[test]
fn a_cef9f62_controller_can_use_this_host() {
    check("cef9f62", "host");
}

#[test]
fn this_controller_can_use_a_cef9f62_host() {
    check("cef9f62", "controller");
}

#[test]
fn session_requests_of_27cbf08_get_the_same_replies() {
    check("27cbf08", "session");
}

#[test]
fn a_27cbf08_controller_can_use_this_host() {
    check("27cbf08", "host");
}

#[test]
fn this_controller_can_use_a_27cbf08_host() {
    check("27cbf08", "controller");
}

#[test]
fn a_cef9f62_host_is_not_sent_what_it_would_misread() {
    run(
        "cef9f62",
        r#"
remote() { echo "nodes.n1 = { via = '$1', $2 }" >remote.toml; }
remote ./replay-host "check = 'etcd'"
keep="dead-process 10.0.0.2:80 --open-connections keep --node n1 --for 1m --nodes remote.toml"
ends 4 playdead $keep; says "too old for --open-connections keep"
for fault in "10.0.0.2 --except 10.0.0.2:22" 0.0.0.0/0:53; do
  ends 4 playdead dead-host $fault --node n1 --for 1m --nodes remote.toml; says "too old for --except and /0 peers"
done
ends 4 playdead slow 10.0.0.2 --delay 1ms --node n1 --nodes remote.toml; says "too old for slow faults"
ends 4 playdead doctor --node n1 --nodes remote.toml; says "n1: remote playdead is too old"
for subcommand in status heal; do
  ends 0 playdead $subcommand --nodes remote.toml; says "note: n1: remote playdead is too old for listing or healing"
done
becomes n1:yes/ --nodes remote.toml
# The host would ignore the password and report "no quorum".
ETCDCTL_USER=root:secret becomes n1:unknown/unknown --nodes remote.toml
grep -q "too old" /run/health.json
for check in "check = 'consul'" "check = { http = { live = '/' } }, client-port = 80"; do
  remote ./replay-host "$check"
  becomes n1:unknown/unknown --nodes remote.toml
  grep -q "too old" /run/health.json
done

remote "ip netns exec n1" "check = { http = { live = '/' } }, client-port = 80"
becomes n1:yes/ --nodes remote.toml
ends 0 playdead $keep
ends 0 playdead heal --nodes remote.toml
[[ $said != *"too old"* ]]
"#,
    );
}
