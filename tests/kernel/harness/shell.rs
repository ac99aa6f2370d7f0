//! A broken check in a shell test must fail, and say where it is.

use std::fs;
use std::path::Path;
use std::process::Command;

use testkit::cli::stdout_of;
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
fn only_a_function_that_runs_to_its_end_passes() {
    Script::new(FILE, "sound_checks").run();
    Script::new(FILE, "early_exit").try_run().unwrap_err();
    Script::new(FILE, "no_such_function").try_run().unwrap_err();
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
