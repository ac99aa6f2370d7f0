//! Runs the examples in the README and the guides.

use testkit::manual::{code_block, code_blocks};
use testkit::shell::Script;

const README: &str = include_str!("../../README.md");
const FAULTS_GUIDE: &str = include_str!("../../docs/faults.md");

/// The command, exit code and output of each step in a console block. Only a curl error stands for a nonzero code.
fn steps_of(block: &str) -> Vec<&str> {
    let mut steps = Vec::new();
    for step in block.strip_prefix("$ ").unwrap().split("\n$ ") {
        let (command, output) = step.trim_end().split_once('\n').unwrap();
        let curl_error = output.split_once("curl: (").and_then(|(_, rest)| rest.split_once(')'));
        let exit_code = curl_error.map_or("0", |(code, _)| code);
        steps.extend([command, exit_code, output]);
    }
    steps
}

/// `service_table.sh` and `leader_table.sh` run the README's two drills.
#[test]
fn lab_example_in_the_readme_prints_what_it_shows() {
    let blocks: Vec<_> = code_blocks(README, "console").filter(|block| !block.contains("playdead drill")).collect();
    assert_eq!(blocks, [code_block(README, "playdead lab up")], "an example has no test");
    Script::new("tests/etcd/manual.sh", "steps_print_what_they_show").args(&steps_of(blocks[0])).run();
}

#[test]
fn namespace_example_prints_what_it_shows() {
    let setup = code_block(FAULTS_GUIDE, "ip netns add demo");
    let mut steps = steps_of(code_block(FAULTS_GUIDE, "--netns demo --name web"));
    steps.extend(steps_of(code_block(FAULTS_GUIDE, "--netns demo --inside")));
    Script::new("tests/etcd/manual.sh", "steps_work_in_own_namespace").args(&[&[setup], &steps[..]].concat()).run();
}

#[test]
fn example_without_a_server_prints_what_it_shows() {
    let steps = steps_of(code_block(FAULTS_GUIDE, "--scope command -- curl"));
    assert_eq!(steps.len(), 3, "expected one command");
    Script::new("tests/etcd/manual.sh", "prints_what_it_shows").args(&steps).run();
}

/// curl also exits with 28 when the kernel gives up, which `tcp_syn_retries` brings forward to about 15 s.
#[testkit::slow_test]
fn the_github_actions_step_fails_only_for_a_client_without_a_timeout() {
    let mut lines = code_blocks(include_str!("../../docs/setup.md"), "yaml").flat_map(str::lines);
    let command = lines.find_map(|line| line.strip_prefix("- run: ")).unwrap();
    let without_timeout = command.replace("-sm 3", "-s");
    Script::new("tests/etcd/manual.sh", "fails_only_without_a_timeout").args(&[command, &without_timeout]).run();
}

#[testkit::slow_test]
fn example_in_the_scenario_guide_passes() {
    let scenario = code_blocks(include_str!("../../docs/scenarios.md"), "toml").next().unwrap();
    Script::new("tests/etcd/manual.sh", "scenario_passes").args(&[scenario]).run();
}

/// With several endpoints, `etcdctl put` may finish before it has dialled the faulty one, so the clients contact each.
#[testkit::slow_test]
fn lab_examples_reach_their_faults() {
    let first_example = code_blocks(include_str!("../../docs/clusters.md"), "sh").next().unwrap();
    let lab_guide = first_example.split_once("etcd-client\n").unwrap().1.replace("sudo ", "");
    let ci_guide = code_blocks(include_str!("../../docs/setup.md"), "sh").last().unwrap();
    Script::new("tests/etcd/manual.sh", "lab_examples_reach_their_faults").args(&[&lab_guide, ci_guide]).run();
}
