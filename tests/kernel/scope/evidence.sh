#!/usr/bin/env bash
# What a scoped fault reports.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/sudo.sh"
source "$TESTS/kit/src/echo.sh"
source "$TESTS/kernel/scope/helpers.sh"

# Without systemd, a unit is a cgroup with its name.
start_unit() {
  unit=playdead-test-$RANDOM$RANDOM.service
  echo "$cgroups/$unit" >>"$ISOLATE_CGROUPS"
  echo $$ >"$cgroups/cgroup.procs"
  printf '#!/bin/sh\necho $$ >%s/cgroup.procs\nexec "$@"\n' "$cgroups/$unit" >/run/bin/in_unit
  chmod +x /run/bin/in_unit
  mkdir "$cgroups/$unit"
}

test_only_the_packets_of_the_program_are_hits() {
  serve
  client bystander 10.0.0.2
  ends 3 playdead dead-process 10.0.0.2:7000 --scope command --require-hits -- true
  says 'matched no packets'
  hold dead-host 10.0.0.2 --scope command
  reports bystander "$HEALTHY"
  release 3

  client bystander 10.0.0.2
  hold dead-host 10.0.0.2
  reports bystander 'silence silence silence silence silence silence'
  release
}

# tier: slow
test_a_fault_without_hits_lists_what_the_program_contacted() {
  misses() { ends 3 playdead "$@" --scope command --require-hits -- sh -c "$command; true"; }
  command='curl -s 127.0.0.1:6380 "http://[::1]:6379"; bash -c "echo >/dev/udp/10.0.0.2/53"'
  for kind in dead-host hung-process 'slow --delay 1s'; do
    misses $kind 127.0.0.1:6379
    says 'the program contacted 10.0.0.2:53 (udp), 127.0.0.1:6380 (tcp), [::1]:6379 (tcp)'
  done
  misses dead-process 127.0.0.1:6379 --up 10ms --down 10ms --cycles 100
  says '127.0.0.1:6380 (tcp)'
  misses dead-host 127.0.0.1:6379 --json
  echo "$said" | grep -v ^playdead: | jq -se '.[0].faults[0].scope == "command" and .[1].matched == {to: 0, from: 0}
    and .[1].contacted[1:] == [{endpoint: "127.0.0.1:6380", proto: "tcp"}, {endpoint: "[::1]:6379", proto: "tcp"}]'

  command='curl -s --unix-socket /run/redis.sock localhost'
  misses dead-host 127.0.0.1:6379
  says 'sent no TCP or UDP packets' 'Unix socket'

  ends 3 playdead dead-host 127.0.0.1:6379 --require-hits -- true
  says '--scope'
}

test_status_shows_the_scope_and_probe_does_not_vouch_for_it() {
  serve
  client program 10.0.0.2
  scope=pid:${pids[program]}
  playdead dead-host 10.0.0.1 --scope $scope --for 1m
  ends 1 playdead probe
  says 'cannot verify'
  playdead status --json | jq -e '.faults[0].stale == null'
  reports program "$HEALTHY"
  ends 0 playdead status
  says "scope $scope" "stale: process ${pids[program]} has exited" 'no hits so far; the program contacted 10.0.0.2:7000 (tcp), 10.0.0.2:7000 (udp)'
  playdead status --json | jq -e --arg scope $scope '.faults[0] | .scope == $scope and .active and (.contacted | length) == 2'
}

# tier: slow
test_a_unit_is_scoped_by_its_own_cgroup_until_it_restarts() {
  start_unit
  serve
  as=in_unit client program 10.0.0.2
  client bystander 10.0.0.2
  before=$(cgroup_of ${pids[program]})
  as=as_tester hold dead-process 10.0.0.2:7000 --scope "unit:${unit%.service}"
  [ "$(cgroup_of ${pids[program]})" = "$before" ]
  in_unit sleep 60 &
  other=$!
  reports program 'eof ECONNREFUSED ECONNREFUSED ECONNREFUSED ECONNREFUSED ECONNREFUSED' bystander "$HEALTHY"
  playdead status --json | jq -e '.faults[0].stale == null'

  kill $other
  wait $other || true
  rmdir "$cgroups/$unit"
  mkdir "$cgroups/$unit"
  in_unit sleep 60 &
  ends 0 playdead status
  says STALE
  release 3
  says "unit $unit has stopped or restarted"
}

# Runs a service twice, as a supervisor does. Each run sends datagrams, and writes its PID to service.pid.
supervise_service() {
  for _ in 1 2; do
    bash -c 'echo $$ >>service.pid; while sleep 0.1; do echo >/dev/udp/10.0.0.2/7000 && : >"sent.$$"; done' || true
  done
}

service_pid() { sed -n "$1p" service.pid | grep .; }

# hold_for_service RUN SCOPE_PID: holds a fault until that run of the service has met it.
hold_for_service() {
  hold dead-host 10.0.0.2:7000 --scope "pid:$2"
  for _ in 1 2; do
    rm -f sent.*
    eventually test -e "sent.$(service_pid "$1")"
  done
}

test_a_restart_outside_the_scope_ends_the_fault_early_but_an_exit_does_not() {
  supervise_service &
  supervisor=$!
  eventually service_pid 1
  hold_for_service 1 "$(service_pid 1)"
  kill "$(service_pid 1)"
  eventually service_pid 2
  release 3
  says "process $(service_pid 1) has restarted outside the fault"

  hold_for_service 2 "$(service_pid 2)"
  kill "$(service_pid 2)"
  wait $supervisor
  release
}

test_a_restart_inside_the_scope_keeps_the_fault() {
  supervise_service &
  supervisor=$!
  eventually service_pid 1
  hold_for_service 1 $supervisor
  kill "$(service_pid 1)"
  eventually service_pid 2
  release
}

test_a_copy_that_another_test_starts_is_no_restart() {
  (supervise_service && exec sleep 600) &
  eventually service_pid 1
  kill "$(service_pid 1)"
  eventually service_pid 2
  hold_for_service 2 "$(service_pid 2)"
  kill "$(service_pid 2)"
  supervise_service &
  eventually service_pid 3
  release
}

test_a_process_that_leaves_the_scope_ends_the_fault_early() {
  (
    sleep 61 &
    wait
  ) &
  parent=$!
  eventually pgrep -xf 'sleep 61'
  for pid in $parent $(pgrep -xf 'sleep 61'); do
    hold dead-host 10.0.0.2 --scope pid:$parent
    echo $pid >"$home/cgroup.procs"
    release 3
    says "process $pid moved to another cgroup"
  done
}

test_identical_scoped_faults_both_count_their_hits() {
  serve
  client program 10.0.0.2
  fault="playdead dead-process 10.0.0.2:7000 --scope pid:${pids[program]} --require-hits --privileged --"
  ends 0 $fault $fault sh -c 'echo >program.in; until [ -s program.out ]; do sleep 0.1; done'
  [ "$(cat program.out)" = 'eof ECONNREFUSED ECONNREFUSED ECONNREFUSED ECONNREFUSED ECONNREFUSED' ]
}

test_a_rollback_restores_a_fault_with_its_scope() {
  serve
  client program 10.0.0.2
  client bystander 10.0.0.2
  playdead dead-host 10.0.0.2 --scope pid:${pids[program]}
  ends 1 playdead hush 10.0.0.2:7000 --replace --then false
  says 'rolled back'
  reports program 'silence silence silence silence silence silence' bystander "$HEALTHY"
}

# tier: slow
test_a_fault_is_lost_if_the_program_has_more_flows_than_the_rules_can_track() {
  ends 3 playdead dead-host 127.9.0.0/24 --scope command -- python3 -Ic '
import socket
sender = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
for flow in range(2**20 + 5): sender.sendto(b"", (f"127.9.0.{1 + flow // 60000}", 1 + flow % 60000))'
  says 'ended early: 5 packets escaped'
}
