#!/usr/bin/env bash
# `-- COMMAND` on remote nodes, where the fault has a short lease that playdead renews.

source "$TESTS/kit/src/cluster.sh"

hosts 2
nodes 2
sed -i 's/netns = "/via = "ip netns exec /' nodes.toml
ping="ip netns exec n1 ping -c 1 -W 0.2 10.0.0.2"
under() { ends "$1" playdead partition n1 n2 --nodes nodes.toml --privileged "${@:3}" -- sh -c "$2"; }

# tier: slow
test_a_remote_fault_outlasts_its_lease_and_ends_with_the_command() {
  under 0 "sleep 11; ! $ping" --require-hits
  says "matched"
  ends 0 playdead status
  says "nothing is active"
  under 7 "exit 7"
  ends 3 playdead dead-host 10.0.0.9 --node n1 --nodes nodes.toml --require-hits -- true
  says "matched no packet"
  ends 0 scenario 'partition = "n1 n2"' "run.command = '! $ping'" 'heal = "all"' "wait.command = '$ping'"
}

test_a_command_fails_if_its_remote_fault_could_not_be_renewed() {
  sessions='$(ip netns pids n1; ip netns pids n2)'
  under 3 "kill -STOP $sessions; until $ping; do :; done; kill -CONT $sessions"
  says "ended early"
}

test_a_scenario_fails_if_it_loses_a_remote_fault() {
  ends 3 scenario 'partition = "n1 n2"' 'run.command = "playdead heal --no-require-hits --netns n1"'
  says "ended early"
}

# tier: slow
test_a_remote_fault_expires_after_its_controller_is_killed() {
  under 137 "$ping || kill -9 \$PPID"
  eventually $ping
}

test_notes_of_remote_nodes_are_printed_with_json() {
  ip netns exec n1 sysctl -qw net.ipv4.ip_forward=1
  for option in --dry-run ""; do
    ends 0 playdead partition n1 n2 --nodes nodes.toml --for 1m --json $option
    says "forwarding is enabled in n1"
  done
}
