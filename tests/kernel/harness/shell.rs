//! A broken check in a shell test must fail, and say where it is.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::{env, fs};

use testkit::cli::{stdout_of, tool};
use testkit::eventually;
use testkit::servers::spawn_server;
use testkit::shell::Script;

const FILE: &str = "tests/kernel/harness/broken.sh";

#[test]
fn a_failed_check_reports_its_file_and_line() {
    let functions = "pipeline empty_json empty_json_with_more_flags false_json substitution subshell negation \
        redirected negation_of_a_typo silent_failure wrong_code wrong_text background_job never_true";
    for function in functions.split(' ') {
        let definition = format!("{function}()");
        let line = 1 + include_str!("broken.sh").lines().position(|line| line.starts_with(&definition)).unwrap();
        let report = Script::new(FILE, function).try_run().expect_err(function);
        assert!(report.contains(&format!("at {FILE}:{line} in {function}")), "{report}");
    }
}

#[test]
fn a_timeout_shows_the_last_attempt() {
    let report = Script::new(FILE, "never_true").try_run().unwrap_err();
    assert!(report.contains("attempt 42"), "{report}");
}

#[test]
fn a_missing_program_or_an_exited_server_ends_the_test_and_is_named() {
    let cases = [
        ("missing_program", "the program no-such-server is missing"),
        ("missing_server", "a server has exited with 1: ip netns exec one no-such-server"),
        ("exited_server", "port 42 is taken"),
        ("missing_client_in_a_namespace", "a program is missing: ip netns exec one no-such-client"),
        ("missing_client_in_a_shell", "a program is missing: sh -c no-such-client"),
    ];
    for (function, expected) in cases {
        let report = Script::new(FILE, function).try_run().expect_err(function);
        assert!(report.contains(expected), "{report}");
    }
}

#[test]
#[should_panic(expected = r#"a server has exited with 1: "false" "--port=1""#)]
fn a_rust_test_does_not_wait_for_an_exited_server() {
    let mut server = spawn_server(Command::new("false").arg("--port=1"));
    eventually("the server listens", || false);
    server.wait().unwrap();
}

#[test]
#[should_panic(expected = "the program no-such-client is missing")]
fn a_rust_test_names_a_missing_program() {
    tool("no-such-client");
}

#[test]
fn only_a_function_that_runs_to_its_end_passes() {
    Script::new(FILE, "sound_checks").run();
    Script::new(FILE, "early_exit").try_run().unwrap_err();
    Script::new(FILE, "no_such_function").try_run().unwrap_err();
}

#[test]
#[ignore = "not a test: the process whose output the next test reads"]
fn waiting_process() {
    Script::new(FILE, "waits_for_its_reader").run();
}

#[test]
fn output_appears_before_the_test_ends() {
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--ignored", "--nocapture", "harness::shell::waiting_process"]);
    let mut waiting = command.stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(waiting.stderr.take().unwrap()).lines();

    assert_eq!(lines.next().unwrap().unwrap(), "line 42");
    fs::write(env::temp_dir().join("line-was-read"), "").unwrap();
    assert!(waiting.wait().unwrap().success());
}

#[test]
fn every_file_with_shell_tests_is_declared() {
    let tests = concat!(env!("CARGO_MANIFEST_DIR"), "/tests");
    let files =
        stdout_of(&Command::new("grep").args(["-rlE", r"^test_\w+ *\(\)", "--include=*.sh", tests]).output().unwrap());
    for file in files.lines().map(Path::new) {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        if read(file.with_extension("rs")).contains("shell_tests!") {
            continue;
        }
        let parent = read(file.with_file_name("mod.rs")) + &read(file.with_file_name("main.rs"));
        let (_, modules) = parent.split_once("shell_modules!").unwrap_or_default();
        let name = file.file_stem().unwrap();
        let is_listed = modules.split(['(', ')', ',']).any(|module| module.trim() == name);
        assert!(is_listed, "add {} to shell_modules!", file.display());
    }
}
