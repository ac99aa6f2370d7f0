#!/usr/bin/env bash
# What `status`, `slow`, flapping and some errors tell the user.

source "$TESTS/kit/src/cluster.sh"

test_status_fits_80_columns_and_its_names_can_be_healed() {
  hosts 5
  for i in 1 2 3 4 5; do echo "nodes.database-replica-$i.netns = 'n$i'"; done >nodes.toml
  long=2001:db8:1234:5678:9abc:def0:1234:567
  playdead hung-process [${long}1]:5432 [${long}2]:5432 [${long}3]:5432 --except [${long}1]:22 --netns n1 --for 1h
  playdead dead-host 10.0.0.9 --direction to --proto tcp --connections open
  playdead partition database-replica-{1,2} database-replica-{3,4,5} --nodes nodes.toml
  "$PLAYDEAD" slow 10.0.0.8 --delay 200ms --delay-jitter 20ms --rate 1mbit >/dev/null &
  "$PLAYDEAD" flap dead-process 10.0.0.7:80 --up 1h --down 1ms >/dev/null &
  eventually sh -c 'playdead status --json | jq -en "[input.faults[].name] | unique | length == 5"'
  playdead status >status
  ends 1 grep -E '.{81}' status
  for text in ${long}3 n5 delay=200ms 'when process' ' packets ('; do grep -qF "$text" status; done
  [ "$(grep -c '^[a-z]' status)" = 5 ]
  # shellcheck disable=SC2046 # One argument per word.
  playdead heal --no-require-hits --everywhere $(grep '^[a-z]' status)
  wait
  ends 0 playdead status
  says 'nothing is active'
}

# `bad_links/slow.sh` and `bad_links/paths.sh` measure these round trips.
# tier: slow
test_slow_says_how_much_a_round_trip_grows() {
  hosts 2
  nodes 2
  while IFS='|' read -r arguments growth; do
    ends 0 playdead slow $arguments --delay 200ms --no-require-hits -- true
    grep -qxF "a round trip to a peer grows by $growth" <<<"$said" || fail "$said"
  done <<END
10.0.0.1|400 ms
10.0.0.1 fd00::1 --direction to|200 ms
10.0.0.1:80 10.0.0.2:80 --direction from|200 ms
10.0.0.1 --delay-jitter 10ms|about 400 ms
10.0.0.1 --delay-jitter 250ms|up to 900 ms
10.0.0.1 --up 1m --down 1m|400 ms
127.0.0.1 --direction to|200 ms, or by 400 ms if both ends are peers
n1 n2 --nodes nodes.toml|400 ms (more if it crosses several targets)
n1 n2 --nodes nodes.toml --direction to|200 ms, or by 400 ms if both ends are peers (more if it crosses several targets)
END
  ends 0 playdead slow 10.0.0.1 --delay 1s --dry-run
  says '# a round trip to a peer grows by 2.0 s'
  ends 0 playdead slow 10.0.0.1 --rate 1mbit --no-require-hits -- true
  [[ $said != *'round trip'* ]]
}

test_flapping_lists_its_transitions_only_when_verbose() {
  hosts 1
  flap='flap dead-host 10.0.0.1 --up 10ms --down 10ms --cycles 1 --no-require-hits'
  ends 0 playdead $flap
  says 'was active once' 'ms late (-v lists them)' 'matched on this host'
  [[ $said != *PLANNED* && $said != *drift* ]]
  ends 0 playdead $flap -v
  says 'was active once' PLANNED 'TIMER DELAY' drift
}

test_errors_do_not_suggest_what_cannot_work() {
  hosts 1
  nodes 1
  for target in '--node n1 --nodes nodes.toml' '--netns n1'; do
    ends 1 playdead dead-process $target
    says 'n1 is not listening on any port' HOST:PORT
  done
  ends 0 playdead dead-process n1:80 --node n1 --nodes nodes.toml --dry-run
  for arguments in 'dead-process leader' 'hush followers --nodes nodes.toml' 'drill leader --nodes nodes.toml -- true'; do
    ends 2 playdead $arguments
    says 'needs nodes with a health check'
  done
  ends 2 scenario 'fault = "dead-process leader --node n1"'
  says 'health check'

  echo "steps = [{ run.command = 'playdead status --netns n1' }, ]" | cat - nodes.toml >step.toml
  ends 3 playdead run step.toml
  says 'pass --privileged to the outer playdead'
  echo "steps = [{ run.command = 'echo start \$(seq 1000 2000) advice; false' }]" | cat - nodes.toml >step.toml
  ends 3 playdead run step.toml
  says 'output: start 1000 ' ' … ' ' 2000 advice'
}

# tier: slow
test_a_wait_reports_the_error_of_its_last_complete_attempt() {
  hosts 1
  nodes 1
  echo '[ ! -e tried ] || exec sleep 60; touch tried; echo no such table; exit 7' >check.sh
  echo 'steps = [{ wait = { command = "sh check.sh", within = "3s" } }]' | cat - nodes.toml >step.toml
  ends 3 playdead run step.toml
  says 'still running' 'exit code 7, expected 0; output: no such table'
}
