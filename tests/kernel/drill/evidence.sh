#!/usr/bin/env bash
# `playdead drill` on clients whose output hides what their sockets do. The clients are in `drill_stand_ins.py`.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kernel/drill/helpers.sh"

# tier: slow
test_a_stuck_thread_fails_beside_a_working_one() {
  for name in threads long_queries; do
    drill 3 --down 3s --notice-within 3s --recover-within 4s --jobs 5 -- stand-in $name 10.0.0.1
    holds '.rounds[1].result == "passed"'
    holds '.rounds[2:] | all(.result == "failed" and .first_error == "timed out" and (.stuck | length) == 1)'
    holds '.rounds[2:] | all(.stuck[0] | .remote == "10.0.0.1:7000" and .process == "python3")'
    holds '.rounds[2] | .stuck[0].local as $local | .reasons[0] | contains($local)'
    holds '.rounds[4:] | all(.reasons[1] | test("did not fully recover"))'
  done
}

# tier: slow
test_the_traffic_of_another_program_tests_nothing() {
  while true; do client 10.0.0.1 --once --timeout 0.2 >/dev/null 2>&1 || true; sleep 0.1; done &
  drill 3 --down 3s --kinds dead-process,dead-host -- sh -c 'while sleep 0.05; do echo row; done'
  each_fault '.result == "untested" and .packets[0] > 0 and (.reasons[0] | test("no traffic of the client"))'
}

# tier: slow
test_a_command_needs_a_timeout_both_for_connecting_and_for_its_query() {
  options='--down 5s --notice-within 5s --kinds hung-process,dead-host --jobs 2'
  drill 3 $options -- stand-in slow_query 10.0.0.1
  each_fault '.result == "failed" and .hung'
  drill 3 $options -- stand-in no_connect_timeout 10.0.0.1 --timeout 2
  each_fault '.result == "failed" and .hung and .first_error != null and .first_error_ms < 5000'
  drill 0 $options -- stand-in slow_query 10.0.0.1 --timeout 2
}

# tier: slow
test_a_power_cycle_also_loses_the_handshake_of_a_reconnect() {
  drill 3 --down 4s --notice-within 4s --timeout 5s --jobs 5 -- stand-in no_handshake_timeout 10.0.0.1
  holds '[.rounds[1:][].result] == ["passed", "passed", "passed", "passed", "failed"]'
  holds '.rounds[5] | .recovery_ms == null and .stuck[0].timer == null and (.hint | test("handshake"))'
}

# tier: slow
test_tcp_keepalive_is_enough_to_notice_a_power_cycle() {
  drill 0 --down 7s --notice-within 6s --kinds power-cycle -- stand-in keepalive_subscriber 10.0.0.1
  each_fault '.first_error | test("timed out")'
}

# tier: slow
test_a_monitor_connection_can_have_its_own_limit() {
  options='--down 3s --notice-within 2s --recover-within 3s --jobs 5'
  drill 3 $options -- stand-in with_monitor 10.0.0.1 --timeout 4
  holds '.rounds[2:] | all(.result == "failed" and (.hint | test("--stuck-within")))'
  holds '.rounds[2].reasons[0] | test("with keepalive in 1[12][0-9] min")'
  holds '.rounds[3].stuck[0].timer == "retransmission"'
  drill 3 --down 3s --stuck-within 5s --kinds hung-process,forgotten --jobs 2 -- stand-in with_monitor 10.0.0.1
  each_fault '.result == "failed" and (.reasons[0] | test("--stuck-within 5s"))'
}

# tier: slow
test_an_idle_connection_is_not_stuck_after_this_host_has_dropped_its_packets() {
  tc -n n3 qdisc add dev eth0 root tbf rate 8mbit burst 4kb limit 4kb
  drill 0 --down 3s --notice-within 3s --kinds dead-host,forgotten --netns n3 --inside -- \
    stand-in idle_after_upload 10.0.0.1
  holds '[.rounds[1:][] | [.stuck, .idle_connections]] == [[[], 0], [[], 1]]'
  tc -n n3 -s -j qdisc show dev eth0 | jq -e '.[0].drops > 0'
}

# Installs a fake `snap` that runs the stand-in client in another cgroup.
install_snap() {
  elsewhere=$(findmnt -nt cgroup2 -o TARGET | sed -n 1p)/playdead-test-$RANDOM$RANDOM.scope
  echo "$elsewhere" >>"$ISOLATE_CGROUPS"
  mkdir "$elsewhere"
  printf '#!/bin/sh\necho $$ >%s/cgroup.procs\nexec stand-in "$@"\n' "$elsewhere" >/run/bin/snap
  chmod 755 /run/bin/snap
}

# tier: slow
test_a_client_that_moves_to_another_cgroup_is_still_observed() {
  install_snap
  options='--down 2s --timeout 5s --kinds forgotten'
  for command in 'exec snap threads 10.0.0.1' 'snap threads 10.0.0.1; exit'; do
    drill 3 $options -- sh -c "$command"
    each_fault '.result == "failed" and .evidence == "sockets" and (.stuck | length) == 1'
  done
  drill 0 $options -- snap threads 10.0.0.1 --timeout 0.7
  # The second one has only short connections.
  for name in threads cache; do
    drill 3 $options --scope command -- sh -c "snap $name 10.0.0.1 >/dev/null & client 10.0.0.1 --timeout 0.7"
    each_fault '.result == "untested" and (.reasons[0] | test("left the client.s cgroup"))'
  done
}

# tier: slow
test_the_fault_waits_for_a_moved_client_that_is_found_late() {
  install_snap
  # With many processes, drill searches for the client's descendants less often.
  for _ in {1..1000}; do sleep 600 & done
  drill 3 --down 2s --timeout 5s --kinds forgotten -- sh -c 'sleep 0.1; snap threads 10.0.0.1; exit'
  each_fault '.result == "failed" and .evidence == "sockets" and (.stuck | length) == 1'
}

# beside_daemon COMMAND [HOST]: prints the script of a sound client that first daemonizes COMMAND.
# COMMAND may start after the warm-up, when every write counts as a request, so each of its writes needs a reply.
beside_daemon() { echo "($1 >/dev/null 2>&1 &); client ${2:-10.0.0.1} --timeout 0.7"; }

# tier: slow
test_a_daemon_that_has_moved_to_another_cgroup_is_still_observed() {
  install_snap
  options='--down 2s --timeout 5s --kinds forgotten'
  for wrapper in '' setsid 'env -u PLAYDEAD_CLIENT'; do
    drill 3 $options -- sh -c "$(beside_daemon "$wrapper snap workers 10.0.0.1")"
    each_fault '.result == "failed" and (.stuck | length) == 1'
  done
  drill 0 $options -- sh -c "$(beside_daemon 'setsid snap workers 10.0.0.1 --timeout 0.7')"
}

# tier: slow
test_without_cgroups_a_daemon_is_still_observed() {
  export PLAYDEAD_KERNEL_LACKS=cgroup
  drill 3 --down 2s --timeout 5s --kinds forgotten -- sh -c "$(beside_daemon 'setsid stand-in workers 10.0.0.1')"
  each_fault '.result == "failed" and (.stuck | length) == 1'
}

# tier: slow
test_a_daemon_counts_only_for_the_job_that_has_started_it() {
  install_snap
  # The first start is that of the round without a fault. Only the second one has a daemon.
  daemon='{ mkdir first || ! mkdir second || setsid snap workers 10.0.0.1; }'
  drill 3 --down 3s --timeout 5s --kinds dead-process,forgotten --jobs 2 -- sh -c "$(beside_daemon "$daemon")"
  holds '[.rounds[1:][].result] | sort == ["passed", "untested"]'
  holds '[.rounds[].reasons[]] | any(test("left the client.s cgroup"))'
}

# tier: slow
test_a_daemon_of_a_container_engine_is_not_the_client() {
  cp "$(command -v sleep)" /run/bin/catatonit
  # The daemon has the client's marker, but starts outside its cgroup. If the client forked it, drill could see it
  # leave before it has its name.
  mkfifo markers
  while read -r marker; do PLAYDEAD_CLIENT=$marker catatonit 600 & done <>markers >/dev/null 2>&1 &
  drill 0 --down 3s --timeout 5s --kinds dead-process --scope command -- \
    sh -c 'echo "$PLAYDEAD_CLIENT" >markers; exec client 10.0.0.1 --timeout 0.7'
  [ "$(pgrep -cx catatonit)" = 2 ]
}

# tier: slow
test_a_moved_daemon_leaves_a_round_with_the_users_server_untested() {
  install_snap
  client=$(beside_daemon 'setsid snap workers $PLAYDEAD_SERVER' '$PLAYDEAD_SERVER')
  ends 3 sh -c 'playdead drill --server "client serve" --json --privileged --settle 300ms --down 2s --timeout 5s \
            --kinds forgotten -- sh -c "$0" >drill.json' "$client"
  each_fault '.result == "untested" and (.reasons[0] | test("left the client.s cgroup"))'
}

# tier: slow
test_a_client_that_enters_another_namespace_is_still_observed() {
  options='--down 3s --timeout 5s --netns n1 --privileged'
  drill 3 $options --kinds forgotten -- ip netns exec n3 stand-in threads 10.0.0.1
  each_fault '.result == "failed" and (.stuck[0].local | startswith("10.0.0.3:"))'
  drill 0 $options --kinds dead-process -- ip netns exec n3 stand-in first_server 10.0.0.1,10.0.0.2
  each_fault '.failed_over and .failover_to == "10.0.0.2:7000"'
}

# tier: slow
test_a_client_is_restarted_until_it_uses_the_peer() {
  export STARTS=$PWD/starts
  drill 3 --down 1500ms --notice-within 1500ms --kinds hung-process,dead-host -- stand-in watch 10.0.0.1,10.0.0.2
  each_fault '.result == "failed" and (.reasons[0] | test("neither"))'
  says 'the client uses 10.0.0.2:7000 instead of the peer; attempt 3 of 20'
}

# tier: slow
test_a_power_cycle_of_a_whole_host_also_begins_with_an_acknowledged_request() {
  peer=10.0.0.1 drill 3 --down 1500ms --timeout 5s --kinds power-cycle -- client 10.0.0.1
  each_fault '.result == "failed" and .recovery_ms == null and (.stuck | length) == 1'
}

# tier: slow
test_closing_a_silent_connection_counts_as_noticing() {
  drill 0 --down 4s --notice-within 4s --kinds dead-host -- stand-in subscriber 10.0.0.1 --timeout 0.7
  each_fault '.errors == 0 and .closed_ms != null and .hint == null and (.hung | not)'
}

# tier: slow
test_a_client_that_gets_no_replies_recovers_by_sending() {
  drill 0 --down 4s --notice-within 4s --kinds dead-process,dead-host --jobs 2 -- stand-in shipper 10.0.0.1
  each_fault '.errors > 0 and .evidence == "sockets"'
}

test_a_hang_until_the_heal_fails_without_any_option() {
  ends 3 playdead drill 10.0.0.1:7000 --down 2s --settle 300ms --kinds dead-process,hung-process --out record -- \
    client 10.0.0.1
  grep -Eq '^dead-process +([0-9.]+ s +){3}ok, down throughout ' <<<"$said"
  grep -Eq '^hung-process +none +([0-9.]+ s +){2}FAILED ' <<<"$said"
  grep -Eq '^recovery was judged on as few as [0-9]+ successes in a row$' <<<"$said"
  jq -se 'map(select(.event == "round"))[2] | .result == "failed" and .hung' record/events.jsonl
}

# tier: slow
test_a_client_that_logs_to_stderr_gets_advice_before_the_timeout() {
  "$PLAYDEAD" drill 10.0.0.1:7000 --timeout 1h -- sh -c 'stand-in cache 10.0.0.1 >&2' 2>log &
  eventually grep -q 'match it with --ok: ok' log
  kill $!
  wait $! || true
}

# tier: slow
test_without_cgroups_lasting_connections_are_still_judged_and_short_ones_are_not_trusted() {
  export PLAYDEAD_KERNEL_LACKS=cgroup
  drill 3 --down 1500ms --timeout 5s --kinds forgotten -- stand-in threads 10.0.0.1
  each_fault '.result == "failed" and .evidence == "sockets" and (.stuck | length) == 1'
  playdead drill 10.0.0.1:7000 --down 3s --settle 300ms --kinds dead-process -- client 10.0.0.1 --once >table
  grep -q '^dead-process .* ok, output only' table
  grep -q "cannot see the client's short connections" table
}

# tier: slow
test_ipv6_connections_are_judged_alike() {
  client serve6 &
  eventually client ::1 --once
  peer='[::1]:7000'
  drill 3 --down 1500ms --timeout 5s --kinds forgotten -- stand-in threads ::1
  each_fault '.result == "failed" and .stuck[0].remote == "[::1]:7000"'
  drill 0 --down 4s --kinds dead-process -- stand-in first_server ::1,10.0.0.2
  each_fault '.failed_over'
}

# tier: slow
test_a_user_with_sudo_rights_gets_the_same_evidence_from_parallel_rounds() {
  source "$TESTS/kit/src/sudo.sh"
  ends 3 as_tester sh -c 'playdead drill 10.0.0.1:7000 --json --down 2s --settle 300ms --timeout 5s --jobs 2 \
            --kinds dead-process,forgotten -- stand-in threads 10.0.0.1 >drill.json'
  holds '[.rounds[1:][] | [.result, .evidence, (.stuck | length)]] ==
            [["passed", "sockets", 0], ["failed", "sockets", 1]]'
  prints_nothing nft list tables
}

# tier: slow
test_a_pool_with_timeouts_passes_parallel_rounds_that_spare_other_programs() {
  client 10.0.0.1 --timeout 3 --crash >/dev/null &
  drill 0 --down 4s --notice-within 4s --jobs 5 --out record -- stand-in threads 10.0.0.1 --timeout 0.7
  holds '[.rounds[].kind] ==
            ["no-fault", "dead-process", "hung-process", "dead-host", "forgotten", "power-cycle"]'
  each_fault '.result == "passed" and .evidence == "sockets" and .stuck == [] and (.hung | not)'
  holds '[.rounds[1:][].idle_connections] == [0, 0, 0, 3, 3]'
  holds '(.rounds[1].first_error | test("closed|reset")) and (.rounds[2:] | all(.first_error == "timed out"))'
  jq -se '[.[] | select(.step != "1") | .event | select(. == "begin" or . == "end")][:5] | all(. == "begin")' \
    record/events.jsonl
  # The other client exits on its first error.
  kill -0 $!
}
