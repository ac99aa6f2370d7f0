//! Runs the checks of `test_script.sh` with the toolchain that built the tests.

use testkit::shell::Script;

#[track_caller]
fn check(function: &str) {
    Script::new("tests/packaging/test_script.sh", function).args(&[env!("CARGO")]).run();
}

#[testkit::slow_test]
fn each_tier_runs_its_own_tests_and_only_all_runs_the_extra_tier() {
    check("selects_tiers");
}

#[testkit::slow_test]
fn the_gates_of_eight_days_run_the_drills_each_time_and_each_other_slow_test_once() {
    check("selects_the_gate");
}

#[testkit::slow_test]
fn ci_prints_the_cpu_time_of_each_step_and_of_the_costliest_tests() {
    check("reports_cpu_time");
}

#[testkit::slow_test]
fn failed_runs_each_failure_until_it_has_passed() {
    check("runs_only_the_failures");
}

#[testkit::slow_test]
fn failed_also_runs_the_tests_that_an_interrupt_left_out() {
    check("runs_what_an_interrupt_left_out");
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

#[testkit::slow_test]
fn a_failure_or_an_interrupt_of_the_fresh_system_ends_ci() {
    check("stops_with_the_fresh_system");
}
