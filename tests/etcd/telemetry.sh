#!/usr/bin/env bash
# A scenario's background checks neither disturb the cluster nor date a change early.

source "$TESTS/kit/src/cluster.sh"

# `run TELEMETRY STEP...` leaves its record in `out`. `requests METHOD` counts that gRPC method on all members.
hosts 3
nodes 3 'check = "etcd"'
for i in 1 2 3; do start_etcd $i 3; done
becomes 'n1:yes/yes n2:yes/yes n3:yes/yes leader:n'
run() {
  rm -rf out
  {
    echo "telemetry = { $1 }"
    echo "require-hits = false"
    echo "steps = ["
    printf '{ %s },\n' "${@:2}"
    echo "]"
    cat nodes.toml
  } >scenario.toml
  playdead run scenario.toml --privileged --out out
}
requests() {
  for i in 1 2 3; do curl -s 10.0.0.$i:2379/metrics; done |
    awk "/^grpc_server_started_total.grpc_method=.$1.,/ { sum += \$2 } END { print sum + 0 }"
}
members() { jq -rs 'map(select(.event == "member") | "\(.state)/\(.evidence)") | unique | join(" ")' out/events.jsonl; }

test_only_a_step_that_needs_a_quorum_reads() {
  reads=$(requests Range)
  [ "$reads" -gt 0 ]
  run '' 'sleep = "300ms"' 'expect = { live = "all", able = "all" }'
  [ "$(requests Range)" = "$reads" ]
  [ "$(members)" = quorum/passive ]
  grep 'From passive checks' out/summary.md
  jq -es --arg leader "$(leader)" 'map(select(.event == "leader"))[0] | .leader == $leader and .term > 1' out/events.jsonl

  run '' 'expect = { quorum = "all" }'
  [ "$(requests Range)" = $((reads + 3)) ]
  run 'active = true' 'sleep = "1ms"'
  [ "$(requests Range)" -ge $((reads + 6)) ]
  [ "$(members)" = quorum/active ]
  grep 'From active checks' out/summary.md

  reads=$(requests Range)
  for i in 1 2 3; do echo "nodes.n$i = { via = \"ip netns exec n$i\", check = \"etcd\" }"; done >nodes.toml
  run '' 'sleep = "1ms"'
  [ "$(requests Range)" = "$reads" ]
  [ "$(members)" = quorum/passive ]

  nodes 3 'client-port = 2379, check = { command = "touch asked" }'
  run '' 'sleep = "1ms"'
  [ ! -e asked ]
  [ "$(members)" = live/passive ]
  run '' 'expect = { quorum = "all" }'
  [ -e asked ]

  # Logging in is a Raft proposal.
  nodes 3 'check = "etcd"'
  etcdctl --endpoints 10.0.0.1:2379 user add root:secret
  etcdctl --endpoints 10.0.0.1:2379 auth enable
  logins=$(requests Authenticate)
  ETCDCTL_USER=root:secret run '' 'sleep = "1ms"'
  [ "$(requests Authenticate)" = "$logins" ]
  [ "$(members)" = quorum/passive ]
}

# The rules are on the observer and name only the client port, so the member's peer port still answers it.
# tier: slow
test_a_member_whose_client_port_fails_for_an_observer_is_silent_for_that_observer() {
  add_host 4
  echo 'nodes.client = { netns = "n4" }' >>nodes.toml
  seen='select(.event == "member" and .node == "n1" and .from == "client" and .state == "silent")'
  echo "jq -es 'any($seen)' out/events.jsonl" >is-recorded.sh
  for kind in dead-process hung-process dead-host; do
    run 'from = "client"' "fault = '$kind n1:2379 --node client'" 'wait.command = "sh is-recorded.sh"' \
      'wait = { live = "n1", no-quorum = "n1", from = "client" }'
  done
}

# An election needs at least the election timeout of 1 s, less the 100 ms since the last heartbeat.
# tier: slow
test_a_new_leader_is_not_dated_before_its_election() {
  old=$(leader)
  run '' "partition = \"--isolate $old\"" "wait = { not-leader = \"$old\" }" 'sleep = "3s"'
  jq -s --arg old "$old" '{
  cut: map(select(.event == "begin"))[0].ms,
  lost: map(select(.event == "member" and .node == $old and .state == "live"))[0],
  new: map(select(.event == "leader" and .leader != null and .leader != $old))[0],
}' out/events.jsonl | tee times
  jq -e '.lost.why == "the member knows no leader" and .new.ms > .cut + 800' times
  jq -e '.new | .unchanged_ms < .asked_ms and .asked_ms < .ms' times
  # shellcheck disable=SC2046,SC2183 # One argument per word.
  interval=$(printf '%.2f s to %.2f s' $(jq '.new | .unchanged_ms / 1e3, .ms / 1e3' times))
  grep -F "| $interval | $(jq -r .new.leader times) |" out/summary.md
}

# tier: slow
test_a_killed_leader_is_followed_by_none_and_then_by_another_node() {
  old=$(leader)
  run 'every = "20ms"' "run.command = 'kill -9 $(cat /run/$old.pid)'" "wait = { not-leader = '$old' }" 'sleep = "500ms"'
  leaders=$(jq -rs 'map(select(.event == "leader") | .leader // "none") | join(" ")' out/events.jsonl)
  [[ $leaders =~ ^$old( none)+( n[^${old#n}]| none)+$ ]] || fail "$leaders"

  # A proxy on the dead member's port does not bring it back.
  cat >proxy.py <<'END'
import socket, sys, threading
def copy(source, sink):
    while data := source.recv(65536):
        sink.sendall(data)
    sink.shutdown(socket.SHUT_WR)
server = socket.create_server(("", 2379))
while True:
    ends = server.accept()[0], socket.create_connection((sys.argv[1], 2379))
    for pair in ends, ends[::-1]:
        threading.Thread(target=copy, args=pair).start()
END
  other=$((${old#n} % 3 + 1))
  spawn "${old#n}" proxy python3 proxy.py 10.0.0.$other
  eventually etcdctl --endpoints "10.0.0.${old#n}:2379" endpoint health
  becomes "$old:unknown/unknown"
  becomes "n$other:yes/yes"
  ends 3 playdead quorum --nodes nodes.toml --wait 1ms
  says "node n$other reports the same member id"
}

# etcd answers a check through a gRPC connection to its own client port.
# tier: slow
test_checks_of_a_hung_member_cause_no_hits_on_its_internal_connection() {
  run 'every = "20ms"' 'sleep = "300ms"' 'fault = "hung-process n1:2379 --node n1 --except 10.0.0.2,10.0.0.3"' \
    'expect.no-quorum = "n1"'
  jq -es 'map(select(.event == "healed").packets) == [[0, 0]]' out/events.jsonl
}

# With a check every 10 ms, some of the injections come in the middle of one.
# tier: slow
test_a_check_in_progress_causes_no_hits_when_its_member_hangs() {
  fault='fault = "hung-process n1:2379 --node n1 --except 10.0.0.2,10.0.0.3", for = "20ms"'
  steps=()
  for _ in {1..20}; do steps+=("$fault" 'wait.quorum = "n1"' 'sleep = "300ms"'); done
  run 'every = "10ms", patience = "5s"' "${steps[@]}"
  jq -cs 'map(select(.event == "healed").packets)' out/events.jsonl | tee packets
  jq -e 'length == 20 and unique == [[0, 0]]' packets
}
