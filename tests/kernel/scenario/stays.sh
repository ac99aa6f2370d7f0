#!/usr/bin/env bash
# Conditions that must stay true.

source "$TESTS/kit/src/cluster.sh"

hosts 1
nodes 1
background() { echo "run = { background = true, command = '$1' }"; }

test_a_condition_must_stay_true_for_the_whole_time() {
  ends 0 scenario 'expect = { command = "true", stays = "1200ms", max-gap = "1100ms" }'
  says "staying true for 1.20 s with gaps of at most 1.10 s: ok"
  ends 0 playdead run scenario.toml --dry-run
  says "staying true for 1.20 s with gaps of at most 1.10 s"
  ends 0 playdead run scenario.toml --privileged --out record
  jq -se 'any(.event == "expect" and .took_ms >= 1200 and (.seen | contains("longest gap")))' record/events.jsonl

  # Only the first check succeeds.
  ends 3 scenario 'name = "once", expect = { command = "mkdir once", stays = "1h" }' 'run.command = "touch later"'
  says "once (staying true for 3600.00 s): FAILED: stayed true for only" "exit code 1, expected 0"
  [ -e later ]
}

test_a_command_that_hangs_counts_as_false() {
  ends 3 scenario 'expect = { command = "sleep 987", stays = "1h" }' \
    'expect = { command = "sleep 987", stays = "1h", max-gap = "300ms" }'
  says "stayed true for only 0.00 s: \`sleep 987\`: still running" "longer than max-gap (0.30 s): \`sleep 987\`: still running"
  not pgrep -fx 'sleep 987'
}

test_a_gap_that_is_open_at_the_end_is_decided() {
  local condition='expect = { command = "test ! -e down", stays = "2s", max-gap = "1900ms" }'
  ends 0 scenario "$(background 'sleep 1.5; touch down; sleep 0.8; rm down')" "$condition"
  ends 3 scenario "$(background 'sleep 1.5; touch down')" "$condition"
  says "false or unanswered from" "longer than max-gap (1.90 s)"
}

test_wait_counts_from_the_first_success_and_does_not_start_again() {
  ends 0 scenario "$(background 'sleep 0.5; touch up')" 'wait = { command = "test -e up", stays = "300ms" }'
  ends 3 scenario 'wait = { command = "mkdir once", stays = "1h" }' 'run.command = "touch later"'
  says "stayed true for only"
  [ ! -e later ]
}
