#!/usr/bin/env bash
# `playdead drill --accept` for one peer, and the options that a script's caller adds.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kernel/drill/helpers.sh"

planned_rounds() { playdead drill 10.0.0.1:7000 --dry-run --json "$@" -- true | jq -r '[.plan[1:][].text] | join(", ")'; }

test_lists_accumulate_and_the_last_duration_number_or_directory_wins() {
  [ "$(planned_rounds --kinds 'dead-host, Forgotten' --accept slow --down 1s --down 3s --max-gap 9s --max-gap 2s \
    --out a --out b -j2 -j1)" = 'dead-host 10.0.0.1:7000 for 3.00 s, forgotten 10.0.0.1:7000' ]
  [[ $(planned_rounds --accept 'dead-host, slow' --accept forgotten) = dead-process*power-cycle*slow* ]]
  for limit_and_down in --strict:20 --notice-within=2s:10 --notice-within=8s:13 --max-gap=2s:20 --max-gap=30s:35; do
    [[ $(planned_rounds --kinds dead-host "${limit_and_down%:*}") = *"for ${limit_and_down#*:}.00 s" ]]
  done
  for wrong in --accept={no-fault,election,dead-hots,} '--accept=dead-host,' '--request=true --request=false'; do
    ends 2 playdead drill 10.0.0.1:7000 $wrong -- true
    [ "$(wc -l <<<"$said")" = 1 ]
  done
}

# tier: slow
test_only_an_accepted_failure_leaves_the_exit_code_alone() {
  hangs=(--down 3s --kinds 'dead-process,hung-process' -- client 10.0.0.1)
  ends 0 playdead drill 10.0.0.1:7000 --accept Hung-Process --accept dead-process,slow --out unused --out record \
    "${hangs[@]}"
  says 'FAILED (accepted)' 'drill: passed' '1 known failure accepted' 'now passing: dead-process [' 'no effect on slow'
  [ ! -e unused ]
  grep -q 'failures="0" errors="0"' record/junit.xml
  grep -q '<skipped message="FAILED (accepted); .*--notice-within' record/junit.xml
  grep -q '^hung-process .*FAILED (accepted)' record/summary.md
  grep -q '^no success for' record/timeline.svg

  drill 3 --accept dead-process "${hangs[@]}"
  holds '[.rounds[1:][] | [.result, .accepted]] == [["passed", false], ["failed", false]]'
}

# tier: slow
test_accept_excuses_neither_a_fault_that_missed_nor_a_client_that_never_works() {
  drill 3 --down 2s --kinds dead-host --accept dead-host -- sh -c 'while sleep 0.1; do echo ok; done'
  each_fault '.result == "untested" and .accepted == false'
  drill 1 --kinds dead-host --accept dead-host --out record -- false
  grep -q 'does not work without a fault' record/summary.md
}
