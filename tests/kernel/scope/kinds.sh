#!/usr/bin/env bash
# Each kind on each path. The expected reports are those of the real failures, which `fidelity` compares in detail.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/sudo.sh"
source "$TESTS/kit/src/echo.sh"
source "$TESTS/kernel/scope/helpers.sh"

SILENCE='silence silence silence silence silence silence'
KILLED='eof ECONNREFUSED ECONNREFUSED ECONNREFUSED ECONNREFUSED ECONNREFUSED'
STOPPED='silence connected silence connected silence silence'
REBOOTED='ECONNRESET connected echo connected echo echo'

# everywhere EXPECTED KIND [OPTION...]: on loopback, across a link, and through DNAT.
everywhere() {
  local expected=$1 fault=("${@:2}")
  check() { only_the_program_sees "$expected" "$1" "${fault[@]}" "${@:2}"; }
  serve
  serve 0
  check '127.0.0.1 ::1' 127.0.0.1:7000 '[::1]:7000'
  check '10.0.0.2 fd00::2' 10.0.0.2:7000 '[fd00::2]:7000'
  publish
  check '10.0.0.2 fd00::2' 10.0.0.2:7000 '[fd00::2]:7000'
  check '10.9.9.9 fd09::9' 10.9.9.9:7000 '[fd09::9]:7000'
}

# tier: slow
test_a_dead_host_is_silent_only_for_the_program() {
  everywhere "$SILENCE" dead-host
}

test_a_dead_process_refuses_only_the_program() {
  everywhere "$KILLED" dead-process
}

# tier: slow
test_a_hung_process_ignores_only_the_program() {
  everywhere "$STOPPED" hung-process
}

# tier: slow
test_a_rebooted_host_resets_only_the_connections_of_the_program() {
  everywhere "$REBOOTED" rebooted
}

# tier: slow
test_a_lossy_link_drops_only_the_packets_of_the_program() {
  everywhere "$SILENCE" lossy --percent 100
}

# tier: slow
test_a_slow_link_delays_only_the_program() {
  everywhere "$SILENCE" slow --delay 5s
}

# tier: slow
test_a_slow_link_delays_the_replies_to_the_program() {
  everywhere "$SILENCE" slow --delay 5s --direction from
}

# tier: slow
test_a_flapping_fault_affects_only_the_program() {
  everywhere "$KILLED" dead-process --up 1s --down 60s
}

# tier: slow
test_an_unreachable_host_is_reported_only_to_the_program() {
  serve
  # An ICMP error does not end an open connection.
  only_the_program_sees 'silence EHOSTUNREACH EHOSTUNREACH EHOSTUNREACH EHOSTUNREACH EHOSTUNREACH' 10.0.0.2 \
    unreachable 10.0.0.2 --code host-prohibited
  only_the_program_sees 'silence EACCES EACCES EACCES EACCES EACCES' fd00::2 unreachable fd00::2 --code admin-prohibited
}

# tier: slow
test_hush_hides_a_real_crash_only_from_the_program() {
  for host in 10.0.0.2 fd00::2; do
    serve
    client program $host
    client bystander $host
    hold hush 10.0.0.2:7000 '[fd00::2]:7000' --scope pid:${pids[program]} --then "$KILL_SERVER"
    reports program "$SILENCE" bystander "$KILLED"
    release
  done
}

# tier: slow
test_the_peer_may_be_the_backend_of_a_masqueraded_connection() {
  serve
  publish
  only_the_program_sees "$SILENCE" '10.9.9.9 fd09::9' dead-host 10.0.0.2 fd00::2
  only_the_program_sees "$SILENCE" '10.9.9.9 fd09::9' lossy 10.0.0.2 fd00::2 --percent 100 --direction to
  masquerade
  for peers in '10.0.0.2:7000,[fd00::2]:7000' '10.9.9.9:7000,[fd09::9]:7000'; do
    only_the_program_sees "$STOPPED" '10.9.9.9 fd09::9' hung-process $peers
    only_the_program_sees "$SILENCE" '10.9.9.9 fd09::9' slow $peers --delay 5s --direction from
  done
}

# tier: slow
test_traffic_filters_narrow_a_scoped_fault_further() {
  serve
  only_the_program_sees 'silence silence echo silence echo echo' '10.0.0.2 fd00::2' dead-host 10.0.0.2 fd00::2 --proto tcp
  only_the_program_sees 'echo connected silence connected silence silence' 10.0.0.2 dead-host 10.0.0.2 --proto udp
  only_the_program_sees 'silence connected echo connected echo echo' 10.0.0.2 dead-host 10.0.0.2 --connections open
  only_the_program_sees 'echo silence echo silence echo echo' 10.0.0.2 dead-host 10.0.0.2 --connections new
  only_the_program_sees "$SILENCE" '10.0.0.2 fd00::2' dead-host 10.0.0.2 fd00::2 --direction from
  only_the_program_sees "$HEALTHY / $SILENCE" '10.0.0.2 fd00::2' dead-host 10.0.0.2 fd00::2 --except '[fd00::2]:7000'
  only_the_program_sees "$HEALTHY / $SILENCE" '10.0.0.2 fd00::2' dead-host 10.0.0.2 fd00::2 --with 10.0.0.254,fd00::99
}

# tier: slow
test_ping_is_affected_in_both_directions_and_neighbours_still_resolve() {
  for host in 10.0.0.2 fd00::2; do
    for fault in 'dead-host' 'dead-host --direction from' 'slow --delay 5s --direction from'; do
      ip neigh flush dev br0
      ends 1 playdead $fault $host --scope command --privileged -- ping -c1 -W1 $host
      says '1 packets transmitted, 0 received, 100% packet loss' 'matched'
      ip neigh flush dev br0
      sleep 60 &
      hold $fault $host --scope pid:$!
      ping -qc1 -W5 $host
      release 3
    done
  done
}

# tier: slow
test_faults_of_different_kinds_and_programs_do_not_mix() {
  serve
  for name in killed unreachable silent stopped bystander; do client $name 10.0.0.2; done
  playdead dead-process 10.0.0.2:7000 --scope pid:${pids[killed]}
  playdead unreachable 10.0.0.2 --code host-prohibited --scope pid:${pids[unreachable]}
  playdead dead-host 10.0.0.2 --scope pid:${pids[silent]}
  # Another program's fault is no overlap.
  ends 0 playdead hung-process 10.0.0.2:7000 --scope pid:${pids[stopped]} --replace
  case $said in *replaced* | *'also active'*) fail "$said" ;; esac
  reports killed "$KILLED" silent "$SILENCE" stopped "$STOPPED" bystander "$HEALTHY" \
    unreachable 'silence EHOSTUNREACH EHOSTUNREACH EHOSTUNREACH EHOSTUNREACH EHOSTUNREACH'
}

# tier: slow
test_a_datagram_to_a_published_port_is_refused_without_a_scope_too() {
  serve
  publish
  client program 10.9.9.9 fd09::9
  hold dead-process 10.9.9.9:7000 '[fd09::9]:7000'
  reports program "$KILLED"
  release
}

# tier: slow
test_a_dropped_packet_does_not_reach_the_container_that_publishes_its_port_on_loopback() {
  publish
  nft add rule inet engine output ip daddr 127.0.0.1 counter dnat ip to 10.0.0.1
  ends 0 playdead dead-host 10.0.0.2 --scope command --require-hits -- bash -c 'echo >/dev/udp/10.0.0.2/7000'
  ends 0 nft list chain inet engine output
  says 'counter packets 0 '
}
