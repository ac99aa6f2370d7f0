//! Runs the checks of `test_script.sh` with the toolchain that built the tests.

use testkit::shell::Script;

#[track_caller]
fn check(function: &str) {
    Script::new("tests/packaging/test_script.sh", function).args(&[env!("CARGO")]).run();
}

#[testkit::slow_test]
fn ci_runs_the_quick_and_slow_tiers_once_and_only_all_runs_the_extra_tier() {
    check("selects_tiers");
}

#[test]
fn the_log_ends_with_the_failures_and_their_results_alone() {
    check("reports_failures");
}

#[testkit::slow_test]
fn the_log_ends_with_the_failures_after_an_interrupt() {
    check("reports_failures_after_an_interrupt");
}

#[testkit::slow_test]
fn only_two_slow_tests_start_until_the_machine_has_spare_cpu_time() {
    check("waits_for_cpu");
}

#[testkit::slow_test]
fn a_failed_lint_ends_ci() {
    check("stops_after_a_failed_lint");
}
