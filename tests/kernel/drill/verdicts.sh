#!/usr/bin/env bash
# The verdicts of `playdead drill` for scripted clients. `src/drill/tests/` covers exact times.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kernel/drill/helpers.sh"

# tier: slow
test_a_client_with_a_timeout_passes_every_default_failure_and_leaves_a_record() {
  drill 0 --down 4s --notice-within 4s --recover-within 20s --out record -- client 10.0.0.1 --timeout 0.7
  holds '.format == 1 and .outcome == "passed" and .record.directory == "record"'
  holds '[.rounds[].kind] ==
            ["no-fault", "dead-process", "hung-process", "dead-host", "forgotten", "power-cycle"]'
  each_fault '.result == "passed" and .recovery_ms != null and .exited == null and (.packets | add) > 0'
  holds '.rounds[1].first_error | test("closed|reset")'
  holds '.rounds[2:] | all(.first_error == "timed out")'
  holds '[.rounds[1, 2, 3, 5]] | all(.longest_gap_ms >= 3000)'
  says '[2/6] dead-process 10.0.0.1:7000 for 4.00 s: the fault is active' '[6/6] power-cycle'
  [ "$(grep -c '<testcase name="[a-z-]*"' record/junit.xml)" = 6 ]
  grep -q 'failures="0" errors="0"' record/junit.xml
  for text in successes errors '5 forgotten' rebooted 'notice limit' recovered; do
    grep -q "^$text$" record/timeline.svg
  done
  grep -q 'stderr: timed out' record/output/3.txt
  jq -se 'map(select(.event == "client"))[1:] | length == 5 and all(.successes != [] and .errors != [])' \
    record/events.jsonl
}

# golang/go#30702: a connection is reused after it was silently dropped.
# tier: slow
test_a_client_that_never_recovers_fails_without_any_limit() {
  drill 3 --down 2s --timeout 5s --kinds forgotten --out record -- \
    client 10.0.0.1 --timeout 0.7 --reuse --late
  each_fault '.recovery_ms == null and .first_error == "timed out" and (.hint | test("reusing"))'
  holds '.outcome == "unmet" and (.failed[0] | test("forgotten.*did not recover"))'
  grep -q 'failures="1" errors="0"' record/junit.xml
}

# tier: slow
test_a_slow_recovery_exceeds_its_limit() {
  drill 3 --down 5s --recover-within 300ms --kinds forgotten -- client 10.0.0.1 --timeout 2
  each_fault '.result == "failed" and .recovery_ms > 300 and (.reasons[0] | test("--recover-within 300ms"))'
}

test_a_failover_without_an_error_passes() {
  drill 0 --down 4s --kinds dead-process -- client 10.0.0.1,10.0.0.2
  each_fault '.result == "passed" and .failed_over and .failover_line != null and .errors == 0'
}

# tier: slow
test_a_command_is_judged_by_its_exit_code_whatever_it_prints() {
  drill 0 --down 4s --notice-within 4s --kinds dead-process --out record -- \
    sh -c 'echo banner; echo progress >&2; exec client 10.0.0.1 --once'
  holds '.rounds[0].errors == 0'
  # A run that is connected when the fault begins loses its connection. Later ones are refused.
  each_fault '.first_error | test("^exit 1: fatal: .*(refused|reset by peer|closed by the server)$")'
  grep -rq 'fatal: .*refused' record
  each_fault '.exited == null and .longest_gap_ms >= 2000'
  drill 3 --down 3s --notice-within 3s --kinds hung-process,forgotten -- \
    sh -c 'while sleep 0.05; do echo working; done & client 10.0.0.1 --once'
  holds '.rounds[1] | .result == "failed" and .errors == 0 and .longest_gap_ms >= 2000'
  holds '.rounds[2] | .result == "untested" and (.hint | test("leave forgotten out"))'
}

# tier: slow
test_errors_on_stdout_are_not_mistaken_for_a_failover() {
  drill 3 --down 1500ms --kinds dead-process -- sh -c 'exec client 10.0.0.1 2>&1'
  each_fault '.result == "untested" and (.reasons[0] | test("looks like an error")) and (.hint | test("--error"))'
}

# tier: slow
test_patterns_catch_the_errors_of_a_command_that_always_exits_with_0() {
  for pattern in --error=down --ok=up; do
    drill 0 --down 3s --kinds dead-process $pattern -- \
      sh -c 'client 10.0.0.1 --once >/dev/null 2>&1 && printf up || printf down'
    each_fault '.errors > 0 and (.failed_over | not) and (.first_error | test("down"))'
  done
}

# tier: slow
test_a_command_with_a_timeout_passes_the_default_rounds() {
  drill 0 --down 3s -- client 10.0.0.1 --once --timeout 0.7
  holds '[.rounds[].result] == ["passed", "passed", "passed", "passed", "skipped", "passed"]'
}

# tier: slow
test_a_long_running_client_that_exits_fails_unless_restarts_are_allowed() {
  drill 3 --down 2s --kinds dead-process -- client 10.0.0.1 --crash
  each_fault '.result == "failed" and (.reasons[0] | test("client exited"))'
  playdead drill 10.0.0.1:7000 --down 2s --settle 300ms --kinds dead-process --allow-restart -- \
    client 10.0.0.1 --crash >table
  grep -Eq '^no fault +- +[0-9.]+ s +- +ok$' table
  grep -Eq '^dead-process +([0-9.]+ s +){3}ok, exited +fatal: ' table
  grep -q 'restarted the client, which exited with code 1: fatal' table
  [ "$(wc -L <table)" -le 100 ]
}

# tier: slow
test_a_fault_that_misses_the_client_fails_even_if_it_closes_another_connection() {
  exec 3<>/dev/tcp/10.0.0.1/7000
  drill 3 --down 2s --kinds dead-process,dead-host -- client 10.0.0.2 3<&-
  each_fault '.result == "untested" and (.reasons[0] | test("matched no traffic")) and (.failed_over | not)'
  holds '.rounds[1].packets == [0, 0]'
}

# tier: slow
test_slow_delays_the_client_and_can_exceed_its_timeout() {
  drill 0 --down 4s --notice-within 4s --kinds slow --delay 300ms -- client 10.0.0.1
  each_fault '.errors == 0 and .longest_gap_ms >= 600 and (.failed_over | not)'
  drill 0 --down 3s --kinds slow -- client 10.0.0.1 --timeout 0.7
  each_fault '.first_error == "timed out"'
}

test_patterns_classify_colored_lines_on_either_stream() {
  drill 0 --down 3s --kinds dead-process --ok '^ok$' --error '^\[Errno \d+\] Connection refused' -- sh -c '
            PYTHONUNBUFFERED=1 client 10.0.0.1 2>&1 | while read -r line; do
                printf "\033[31m%s\033[0m\r\n\377 noise\n" "$line" >&2; echo noise
            done'
  each_fault '.first_error == "[Errno 111] Connection refused" and .longest_gap_ms >= 1000'
}

# tier: slow
test_the_client_can_run_inside_the_target() {
  drill 0 --down 3s --kinds dead-process --netns n3 --inside -- client 10.0.0.1
  each_fault '.errors > 0'
  drill 3 --down 1500ms --kinds dead-process --netns n3 -- client 10.0.0.1
  each_fault '.result == "untested" and (.hint | test("--inside"))'
}
