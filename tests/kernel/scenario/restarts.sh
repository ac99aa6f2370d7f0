#!/usr/bin/env bash
# A node that restarts has a new namespace, and often a new address. `services` repeats this with containers and pods.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kernel/scenario/helpers.sh"

# `./restart OCTET` gives n2 a new namespace with that address. `./stop` only removes it.
helpers='#!/bin/bash'"
set -e; ports=\$\$
$(declare -f abort add_host daemon fail print_calls supervise spawn serve signal)"
echo "$helpers"'; signal KILL 2; ip -n n2 link del eth0; ip netns del n2' >stop
echo "$helpers"'; [ ! -e /run/netns/n2 ] || ./stop; add_host 2 $1; serve 2' >restart
chmod +x stop restart

test_a_scenario_follows_a_node_into_its_new_namespace() {
  nodes 2 'check.http = "/", client-port = 8080, commands = { kill = "./stop", start = "echo >>starts; ./restart 22" }'
  ends 0 scenario 'kill = "n2"' 'expect = { not-live = "n2", no-quorum = "n2" }' 'start = "n2"' \
    'wait.quorum = "all"' 'wait = { quorum = "all", from = "n1" }' 'wait = { quorum = "all", from = "n2" }' \
    'run = { command = "echo $PLAYDEAD_ADDRESS", node = "n2", output = "10.0.0.22" }' \
    'fault = "dead-process n2:8080 --node n1"' 'expect = { command = "curl n2:8080", node = "n1", exit = 7 }'
  [ "$(wc -l <starts)" = 1 ]
  ./stop
  ends 3 playdead quorum --nodes nodes.toml --wait 1ms
  says "no: not running" "node n2: "
}

# tier: slow
test_a_restart_that_ends_a_fault_fails_require_hits() {
  nodes 2
  traffic="ip netns exec n1 ping -c 1 -W 0.2 10.0.0.2; ip netns exec n2 ping -c 1 -W 0.2 10.0.0.1"
  under() { ends "$1" playdead $2 --nodes nodes.toml --require-hits --privileged -- sh -c "$traffic; $3"; }
  under 0 "partition n1 n2" true
  under 3 "partition n1 n2" "./restart 2"
  says "ended early: n2 restarted"
  sed -i 's/netns = "/via = "ip netns exec /' nodes.toml
  under 3 "partition n1 n2" "./restart 2"
  says "ended early: n2 restarted"
  nodes 2
  under 0 "dead-host n2 --node n1" "./restart 2"
  under 3 "dead-host n2 --node n1" "./restart 22"
  says "ended early: node n2 moved from 10.0.0.2 to 10.0.0.22"

  nodes 2 'commands.start = "./restart 2"'
  ends 3 scenario 'partition = "n1 n2"' "run.command = '$traffic; true'" 'start = "n2"'
  says "ended early"
  expired='playdead status --json | jq -en "all(input.faults[]; .active == false)"'
  # The new server must outlive the scenario.
  restart='env -u PLAYDEAD_RUN setsid -w ./restart 2'
  ends 3 scenario 'partition = "n1 n2 --for 5s"' "run.command = '$restart; until $expired; do sleep 0.1; done'"
  says "ended early"
  ends 0 scenario 'partition = "n1 n2"' "run.command = '$traffic; true'" 'heal = "all"' 'start = "n2"'
}

# tier: slow
test_status_marks_a_fault_that_a_restart_has_made_stale() {
  nodes 2
  stale() { playdead status --json "$@" | jq -r '[.faults[].stale] | unique | .[]'; }
  sed 's/netns = "/via = "ip netns exec /' nodes.toml >remote.toml
  playdead partition n1 n2 --nodes nodes.toml --name split
  for scope in "" "--netns n1" "--nodes nodes.toml"; do [ "$(stale $scope)" = null ]; done
  ./restart 2
  for scope in "" "--netns n1" "--nodes nodes.toml"; do
    ends 0 stale $scope
    says "only 1 of its 2 namespaces"
  done
  ends 0 playdead status
  says "partition (STALE)" "split is stale"
  ends 3 playdead probe --timeout 50ms
  says "only 1 of its 2 namespaces"
  playdead heal --everywhere --no-require-hits

  playdead partition n1 n2 --nodes remote.toml --for 1h
  for scope in "" "--nodes remote.toml" "--nodes remote.toml --node n1"; do [ "$(stale $scope)" = null ]; done
  ./restart 2
  ends 0 stale --nodes remote.toml
  says "only 1 of its 2 namespaces"
  playdead heal --everywhere --no-require-hits

  playdead dead-host n2 --node n1 --nodes nodes.toml
  ./restart 22
  ends 0 stale --nodes nodes.toml
  says "node n2 moved from 10.0.0.2 to 10.0.0.22"
}
