#!/usr/bin/env bash
# A background command is judged even if the scenario has no steps left.

source "$TESTS/kit/src/cluster.sh"

hosts 1
nodes 1
background() { echo "run = { background = true, command = '$1'${2:+, $2} }"; }

test_a_command_with_an_expected_exit_code_must_exit() {
  ends 3 scenario "$(background 'sleep 987' 'exit = 7')" "$(background 'sleep 987' 'exit = 0, node = "n1"')" \
    "$(background 'sleep 987' 'exit = 137')" "$(background 'sleep 987' 'exit = 143, within = "2s"')" 'sleep = "0s"'
  for step in 1:7 2:0 3:137 4:143; do
    grep -E "^FAILED step ${step%:*}, sleep 987: still running after [0-9.]+ s, expected exit code ${step#*:}$" <<<"$said"
  done
  not pgrep -fx 'sleep 987'
}

test_a_command_with_an_expected_exit_code_may_outlast_the_steps() {
  ends 0 scenario "$(background 'sleep 2; touch done; exit 7' 'exit = 7')" 'sleep = "0s"'
  [ -e 'done' ]
  ends 3 scenario "$(background 'sleep 2; exit 6' 'exit = 7')" 'sleep = "0s"'
  says "exit code 6, expected 7"
}

test_a_failure_of_the_last_steps_fails_the_scenario() {
  ends 3 scenario "$(background false)"
  says "FAILED step 1, false: exit code 1, expected 0"
  ends 3 scenario "$(background 'sleep 2; exit 5' 'node = "n1"')" "repeat = { times = 1, steps = [{ $(background true) }] }"
  says "FAILED step 1, sleep 2; exit 5: exit code 5, expected 0"
  ends 0 scenario "$(background 'sleep 2; echo ready' 'output = "ready"')"
}

test_a_failure_at_start_up_is_noticed_although_the_later_steps_take_no_time() {
  ends 3 scenario "$(background 'sleep 0.1; no-such-program')" 'heal = "all"'
  says "exit code 127, expected 0"
}

# tier: slow
test_a_command_that_is_stopped_with_nothing_checked_fails() {
  ends 3 scenario "$(background 'sleep 987')" "$(background 'sleep 987' 'within = "1h"')" \
    "$(background 'sleep 987' 'any-exit = true')" "$(background 'sleep 2')" \
    "$(background 'echo up; sleep 987' 'output = "up"')" 'heal = "all"'
  [ "$(grep -o '^FAILED step .' <<<"$said" | xargs)" = "FAILED step 1 FAILED step 2 FAILED step 3" ] || fail "$said"
  says 'nothing was checked; set `exit = 0` if it must finish, or `keeps-running = true`'
}

test_a_run_that_has_failed_does_not_blame_the_commands_that_it_stops() {
  ends 3 scenario "$(background 'sleep 987')" 'run.command = "false"'
  [[ $said != *"FAILED step 1"* ]]
}

test_the_faults_last_while_the_scenario_waits() {
  ends 3 scenario 'fault = "dead-host 10.0.0.254 --node n1"' "$(background 'sleep 1; ping -c1 -W1 10.0.0.254' 'node = "n1"')"
  says "exit code 1, expected 0"
}

test_a_signal_ends_the_wait() {
  ends 1 scenario "$(background 'sleep 1; kill -TERM $PPID; sleep 987' 'exit = 0, within = "1h"')"
  says "interrupted by a signal"
  not pgrep -fx 'sleep 987'
}

test_output_that_only_the_final_heal_allows_does_not_count() {
  # SIGTERM is ignored, so that the command is certain to see the heal.
  client='trap "" TERM; until ping -c1 -W0.1 10.0.0.254 >/dev/null; do :; done; echo answered'
  steps=('fault = "lossy 10.0.0.254 --percent 100 --node n1 --name cut --no-require-hits"'
    "$(background "$client" 'node = "n1", output = "answered"')")
  ends 3 scenario "${steps[@]}" 'sleep = "1s"'
  says 'output does not contain "answered" before the faults were healed'
  ends 0 scenario "${steps[@]}" 'heal = "all"'
}

test_a_command_that_must_keep_running_fails_by_any_exit() {
  for strict in 0 1; do
    export PLAYDEAD_STRICT=$strict
    ends 3 scenario "$(background true 'keeps-running = true')"
    says "exit code 0, expected it to keep running"
    ends 0 scenario "$(background 'sleep 987' 'keeps-running = true')" 'sleep = "0s"'
  done
  ends 3 scenario "$(background 'sleep 987' 'keeps-running = true, output = "ready"')" 'sleep = "0s"'

  for key in 'exit = 0' 'any-exit = true' 'within = "1s"'; do
    ends 2 scenario "$(background true "keeps-running = true, $key")"
    says "keeps-running cannot be combined"
  done
  ends 2 scenario 'run = { command = "true", keeps-running = true }'
  says "keeps-running needs background"
}

test_no_step_keeps_waiting_after_a_command_that_must_keep_running_has_exited() {
  nodes 1 'check.command = "true"'
  printf '%s\n' "until grep -q '\"step\":\"3\"' o/events.jsonl; do sleep 0.05; done" 'sleep 0.2' 'exit 5' >server
  while read -r step; do
    rm -rf o
    printf '%s\n' 'steps = [' '{ fault = "dead-host 10.0.0.9 --node n1" },' "{ $(background 'sh server' 'keeps-running = true') }," \
      "{ $step }," '{ run.command = "touch later" }]' "$(cat nodes.toml)" >scenario.toml
    ends 3 timeout "$DEADLINE" playdead run scenario.toml --privileged --out o
    says "FAILED step 2, sh server: exit code 5, expected it to keep running" "because the command of step 2 has exited"
    [ "$(grep -c ^FAILED <<<"$said")" = 2 ] || fail "$said"
    [ ! -e later ]
  done <<END
wait = { command = "false", within = "1h" }
wait = { command = "sleep 987", within = "1h" }
wait = { no-quorum = "n1", within = "1h" }
expect = { command = "true", stays = "1h" }
sleep = "1h"
run = { command = "sleep 987", within = "1h" }
fault = "dead-host 10.0.0.8 --node n1", for = "1h"
END
  ends 3 scenario "$(background 'sleep 987' 'exit = 0, within = "1h"')" "$(background 'sleep 0.2' 'keeps-running = true')"
  says "expected it to keep running"
  not pgrep -fx 'sleep 987'
}

# tier: slow
test_a_strict_command_with_any_exit_must_exit_even_if_its_output_is_checked() {
  ends 0 scenario "$(background 'echo up; sleep 987' 'any-exit = true, output = "up", within = "3s"')" 'sleep = "0s"'
  ends 3 playdead run scenario.toml --strict
  says "still running after"
  PLAYDEAD_STRICT=1 ends 0 scenario "$(background 'sleep 0.3; exit 7' 'any-exit = true')"
}
