#!/usr/bin/env bash
# `playdead drill` on services: with `--request`, and behind a command.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kernel/drill/helpers.sh"

# tier: slow
test_a_service_without_timeouts_fails_and_a_hang_is_not_an_error() {
  drill 3 --down 3s --notice-within 3s --timeout 5s --kinds dead-process,hung-process,forgotten \
    --request http://localhost:8000/orders -- stand-in web 10.0.0.1
  holds '.rounds[1] | .result == "passed" and (.first_error | test("^HTTP 503"))'
  holds '.rounds[2] | .result == "failed" and .hung and .first_error == null'
  holds '.rounds[3] | .result == "failed" and (.reasons[-1] | test("did not fully recover")) and .stuck != []'
}

# tier: slow
test_a_service_with_timeouts_passes() {
  drill 0 --down 4s --notice-within 4s --kinds dead-host,forgotten,power-cycle \
    --request http://localhost:8000/orders -- stand-in web 10.0.0.1 --timeout 0.7
  each_fault '.result == "passed" and .evidence == "sockets" and (.first_error | test("^HTTP 503"))'
}

# tier: slow
test_a_request_can_be_a_shell_command() {
  drill 0 --down 3s --kinds dead-process --request 'curl -sSf localhost:8000/orders' -- stand-in web 10.0.0.1
  each_fault '.first_error | test("^exit 22: .*503")'
}

# tier: slow
test_a_response_that_does_not_need_the_peer_proves_nothing() {
  service='--down 2s --kinds dead-process --request http://localhost:8000'
  drill 3 $service/moved -- stand-in web 10.0.0.1
  each_fault '.result == "untested" and .errors == 0'
  drill 0 $service/lenient --error degraded -- stand-in web 10.0.0.1
  each_fault '.first_error == "HTTP 200: degraded"'
}

# tier: slow
test_a_service_that_redirects_after_its_first_error_has_not_recovered() {
  drill 3 --down 2s --timeout 5s --kinds dead-process --request http://localhost:8000/ -- stand-in degrading 10.0.0.1
  each_fault '.result == "failed" and (.reasons[0] | test("did not recover.*last error: HTTP 302"))'
}

test_a_service_that_does_not_answer_gets_an_error() {
  drill 1 --down 1s --timeout 2s --request http://localhost:8000/
  says 'the service does not work without a fault' 'refused'
}

# tier: slow
test_a_running_service_is_drilled_in_its_namespace() {
  spawn 3 web stand-in web 10.0.0.1
  eventually curl -sf 10.0.0.3:8000/orders
  drill 3 --down 3s --timeout 5s --kinds dead-process,forgotten --netns n3 --request http://10.0.0.3:8000/
  says 'damage from one round can carry over'
  holds '[.rounds[1:][] | [.result, .evidence]] == [["passed", "sockets"], ["failed", "sockets"]]'
  holds '.rounds[2].stuck[0].local | startswith("10.0.0.3:")'
}

# tier: slow
test_the_timeout_of_curl_does_not_hide_a_stuck_application() {
  stand-in web 10.0.0.1 &
  eventually curl -sf localhost:8000/orders
  cgroup=$(cat /proc/$!/cgroup)
  drill 3 --down 2s --timeout 5s --kinds dead-process,forgotten -- curl -sSf -m 1.5 localhost:8000/orders
  holds ".rounds[2] | .result == \"failed\" and .stuck[0].pid == $! and .followed == [\"python3 (pid $!)\"]"
  [ "$(cat /proc/$!/cgroup)" = "$cgroup" ]
}

# tier: slow
test_a_proxy_behind_curl_fails_over() {
  stand-in proxy 10.0.0.1,10.0.0.2 &
  eventually curl -sf localhost:8000
  drill 0 --down 4s --notice-within 4s --kinds dead-process,dead-host -- curl -sSf -m 30 localhost:8000
  each_fault '.failover_to == "10.0.0.2:7000" and .errors == 0'
}

# tier: slow
test_a_service_that_uses_its_server_rarely_fails_over_but_not_through_a_bystander() {
  options='--down 3s --every 50ms --kinds dead-process --request http://localhost:8000'
  stand-in leaseholder 10.0.0.1,10.0.0.2 &
  eventually curl -sf localhost:8000
  drill 0 $options
  each_fault '.failover_to == "10.0.0.2:7000"'
  kill $!
  wait $! || true

  stand-in standalone - &
  eventually curl -sf localhost:8000
  stand-in lease 10.0.0.1,10.0.0.2 &
  drill 3 $options
  each_fault ".result == \"untested\" and (.hint | test(\"python3 .* --scope pid:$!$\"))"
}

# At five starts a second, the runs would queue for the lock and exceed every limit.
# tier: slow
test_a_slow_request_command_does_not_pile_up() {
  drill 0 --down 5s --notice-within 5s --recover-within 5s --kinds dead-process \
    --request 'flock cpu sleep .5; curl -fs localhost:8000/orders' -- stand-in web 10.0.0.1 --timeout 0.7
  each_fault '.result == "passed" and (.hung | not) and .errors > 0'
}
