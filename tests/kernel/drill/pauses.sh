#!/usr/bin/env bash
# `playdead drill` is stopped while its client keeps running.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kernel/drill/helpers.sh"

# stopped_drill PHASE SECONDS CODE ARGUMENT...: like `drill`, but stops playdead for SECONDS once it reports PHASE,
# or $delay seconds later.
stopped_drill() {
  local pid code=0
  : >drill.log
  "$PLAYDEAD" drill 10.0.0.1:7000 --json "${@:4}" >drill.json 2>drill.log &
  pid=$!
  eventually grep -q "$1" drill.log
  sleep "${delay:-0}"
  kill -STOP "$pid"
  sleep "$2"
  kill -CONT "$pid"
  wait "$pid" || code=$?
  [ "$code" = "$3" ] || fail "drill exits with $code instead of $3: $(cat drill.log drill.json)"
  holds "any(.rounds[]; .paused_ms >= $2 * 1000 - 500)"
}

is_undecided() {
  each_fault '.result == "untested" and (.hung | not) and (.reasons | map(test("drill itself was paused"))) == [true]'
}

# tier: slow
test_a_stop_is_not_a_hung_request() {
  delay=0.3 stopped_drill 'fault is active' 4 3 --down 3s --notice-within 3s --kinds hung-process \
    --request http://localhost:8000/orders -- stand-in web 10.0.0.1 --timeout 0.7
  is_undecided
}

# tier: slow
test_a_stop_is_not_a_late_error_line() {
  stopped_drill 'fault is active' 4 3 --down 3s --notice-within 3s --kinds hung-process -- client 10.0.0.1 --timeout 1
  is_undecided
}

# One thread reports its error in time. The other exceeds the limit, but gives up before drill resumes.
# tier: slow
test_a_stop_does_not_hide_a_stuck_connection() {
  delay=1 stopped_drill 'fault is active' 4 3 --down 4s --notice-within 4s --kinds hung-process -- \
    stand-in slow_to_give_up 10.0.0.1 --timeout 4.5
  is_undecided
}

# The stop begins after a request has used a pooled connection under the fault.
# tier: slow
test_a_stop_within_the_limits_does_not_change_a_pass() {
  delay=1.5 stopped_drill 'fault is active' 1 0 --down 5s --notice-within 5s --recover-within 20s --kinds hung-process \
    --request http://localhost:8000/orders -- stand-in web 10.0.0.1 --timeout 0.7
  each_fault '.result == "passed" and (.hung | not) and .evidence == "sockets" and (.first_error | test("^HTTP 503"))'
}

test_a_stop_does_not_excuse_a_client_that_hangs() {
  stopped_drill 'fault is active' 3 3 --down 2s --notice-within 2s --kinds hung-process -- client 10.0.0.1
  each_fault '.result == "failed" and .hung and (.reasons[0] | test("neither"))'
}

# tier: slow
test_a_stop_without_a_fault_is_neither_a_timeout_nor_the_pace_of_the_client() {
  stopped_drill 'observing the client' 6 0 --down 2s --timeout 5s --kinds dead-process -- client 10.0.0.1
  holds '.rounds[0] | .paused_ms > 5000 and .longest_gap_ms < 2000'
}

# The command has only a connect timeout, so it would pass a fault that begins between its connections. After the round
# without a fault, it stops drill for as long as it is connected.
# tier: slow
test_stops_that_hide_every_connection_do_not_pass_a_command() {
  cat >hide <<'END'
#!/bin/sh
sleep 1
if grep -q dead-host drill.log && ! grep -q 'fault is active' drill.log; then
  trap 'kill -CONT "$(cat drill.pid)"' EXIT
  kill -STOP "$(cat drill.pid)"
fi
stand-in slow_query 10.0.0.1
END
  "$PLAYDEAD" drill 10.0.0.1:7000 --json --down 6s --notice-within 6s --timeout 6s --settle 300ms --judge exit-code \
    --kinds dead-host -- sh hide >drill.json 2>drill.log &
  echo $! >drill.pid
  code=0
  wait $! || code=$?
  [ "$code" = 3 ] || fail "drill exits with $code instead of 3: $(cat drill.log drill.json)"
  is_undecided
}
