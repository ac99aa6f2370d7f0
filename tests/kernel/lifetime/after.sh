#!/usr/bin/env bash
# `--after`, and `--for` beside `-- COMMAND` or `--hold`.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/sudo.sh"

# `$run` starts playdead as root or through sudo. The scripts wait for each phase, so that load cannot fail them.
hosts 2
nodes 2
chmod 777 .
cat >phases <<'END'
answers() { bash -c 'exec 3<>/dev/tcp/10.0.0.1/80' 2>/dev/null; }
fails() { while answers; do sleep 0.05; done; }
recovers() { until answers; do sleep 0.05; done; }
END
. ./phases
spawn 1 web python3 -m http.server 80
eventually answers
fault="dead-process 10.0.0.1:80"
both=(playdead "as_tester playdead")

# tier: slow
test_a_connection_opened_before_the_fault_is_closed_and_the_peer_recovers() {
  for run in "${both[@]}"; do
    ends 0 $run $fault --after 4s --for 1s --require-hits -- \
      bash -ec '. ./phases; exec 4<>/dev/tcp/10.0.0.1/80; cat <&4; recovers'
    says "for 1.0 s or until the command exits" "1 open connection closed" "healed dead-process" matched
    [[ $said != *warning* ]]
  done
  has_no_rules
}

test_the_fault_ends_with_a_command_that_exits_before_the_planned_end() {
  for run in "${both[@]}"; do
    ends 7 $run --json $fault --for 1h -- bash -c '. ./phases; answers || exit 7'
    says '"held_for_ms":3600000'
    ends 3 $run dead-host 10.0.0.9 --for 1ms --require-hits -- sleep 0.2
    says "matched no packets"
  done
  has_no_rules
}

# tier: slow
test_a_command_that_exits_before_the_injection_has_tested_nothing() {
  for run in "${both[@]}"; do
    ends 0 $run $fault --after 1h --no-require-hits -- true
    says "nothing was tested"
    ends 3 $run $fault --after 1h --require-hits -- true
    ends 7 $run $fault --after 1h --require-hits -- sh -c 'exit 7'
    ends 127 $run $fault --after 1h --no-require-hits -- ./no-such-program
    ends 3 $run $fault --after 1h --require-hits -- bash -c 'trap "exit 0" TERM; kill $PPID; while sleep 0.05; do :; done'
    says "a signal arrived before the fault was injected"
  done
  has_no_rules
}

# tier: slow
test_a_signal_cancels_the_injection_even_if_the_command_ignores_it() {
  ends 0 playdead $fault --after 2s --no-require-hits -- bash -c '. ./phases; trap "" TERM; kill $PPID; sleep 2.5; answers'
  says "nothing was tested"
  has_no_rules
}

# tier: slow
test_the_fault_is_validated_before_the_wait() {
  playdead dead-host 10.0.0.2 --name other
  for run in "${both[@]}"; do
    ends 1 $run $fault --netns typo --after 1h -- touch ran
    ends 2 $run partition n1 typo --nodes nodes.toml --after 1h -- touch ran
    ends 1 $run $fault --name other --after 1h -- touch ran
    says other
  done
  playdead heal --no-require-hits
  sudoers
  ends 4 as_tester playdead $fault --after 1h
  ends 4 as_tester playdead $fault --after 1h -- touch ran
  [ ! -e ran ]
  ends 0 playdead $fault --after 1h --dry-run
  ends 2 scenario 'fault = "dead-host n1 --after 1s"'
  says "--after is not allowed"
  has_no_rules
}

# tier: slow
test_a_failed_injection_stops_the_command_and_fails() {
  for run in "${both[@]}"; do
    rm -f ready
    ip netns add gone
    ip -n gone link set lo up
    $run $fault --netns gone --after 4s -- bash -c 'trap "exit 0" TERM; touch ready; while sleep 0.05; do :; done' 2>log &
    eventually test -e ready
    ip netns del gone
    code=0
    wait $! || code=$?
    [ $code = 1 ]
    grep -q gone log
  done
  ends 1 playdead hush 10.0.0.1:80 --then false --after 0s -- sleep 1000
  says "--then command failed"
  has_no_rules
}

# tier: slow
test_sigkill_removes_a_fault_that_has_a_planned_end() {
  for run in "${both[@]}"; do
    ends 137 $run $fault --after 1ms --for 1h -- bash -c '. ./phases; fails; kill -9 $PPID'
    eventually has_no_rules
  done
  has_no_rules
}

# tier: slow
test_flapping_and_then_begin_after_the_delay() {
  for run in "${both[@]}"; do
    ends 0 $run $fault --after 100ms --down 1h --up 1s --for 2s --require-hits -- bash -c '. ./phases; fails; recovers'
    says "was active once"
    rm -f stopped
    ends 0 $run hush 10.0.0.1:80 --after 100ms --then 'touch stopped' --no-require-hits -- sh -c 'until [ -e stopped ]; do sleep 0.05; done'
  done
  has_no_rules
}

# tier: slow
test_a_remote_partition_begins_and_ends_while_the_command_runs() {
  sed -i 's/netns = "/via = "ip netns exec /' nodes.toml
  ping="ip netns exec n1 ping -c 1 -W 0.2 10.0.0.2"
  ends 0 playdead partition n1 n2 --nodes nodes.toml --after 100ms --for 2s --privileged --require-hits -- \
    sh -c "while $ping; do sleep 0.05; done; until $ping; do :; done"
  says "healed partition"
  has_no_rules
}

# tier: slow
test_without_a_command_playdead_waits_in_the_foreground() {
  start=$EPOCHREALTIME
  ends 0 playdead $fault --after 500ms
  says "until healed"
  [ $((${EPOCHREALTIME/./} - ${start/./})) -ge 500000 ]
  fails
  playdead heal --no-require-hits
  start=$EPOCHREALTIME
  ends 0 playdead $fault --hold --no-require-hits --for 500ms
  says "for 500 ms or until process"
  [ $((${EPOCHREALTIME/./} - ${start/./})) -ge 500000 ]
  ends 124 timeout 0.3 playdead $fault --after 1h
  has_no_rules
}
