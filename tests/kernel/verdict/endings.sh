#!/usr/bin/env bash
# Every backend gives the same verdict for every ending of a fault, and every entry point reports each verdict. The
# tables are in `endings/table.sh`, and `services` runs their Go column.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/sudo.sh"
source "$TESTS/kernel/verdict/endings/stall.sh"

# tier: slow
test_a_lapse_fails_a_fault_without_a_command() {
  hosts 2
  echo 'nodes = { n1.netns = "n1", far.via = "ip netns exec n1" }' >nodes.toml
  for case in 'env n1' 'as_tester n1' 'env far'; do
    read -r user node <<<"$case"
    : >log
    $user playdead slow 10.0.0.2 --delay 1ms --hold --nodes nodes.toml --node $node >log 2>&1 &
    eventually grep -q active log
    stall $! n1
    kill $!
    code=0
    wait $! || code=$?
    [ $code = 3 ] && grep -q 'ended early' log || {
      echo "$case exits with $code"
      cat log
      fail
    }
  done
}

# tier: slow
test_an_unrelated_remote_node_changes_nothing_for_local_faults() {
  hosts 3
  nodes 2
  echo 'nodes.far = { via = "ip netns exec n3" }' >>nodes.toml
  spawn 2 web python3 -m http.server 80
  eventually curl -s 10.0.0.2
  silent="playdead probe 10.0.0.2:80 --from n1 --only connect --timeout 200ms --expect dead-host"
  hush="hush n2:80 --node n1 --then 'kill \$(cat /run/n2.pid); sleep 2; $silent'"
  ends 0 scenario "fault = \"$hush\", for = \"500ms\""

  blocked="run.command = '$silent'"
  ends 0 scenario 'partition = "n1 n2"' "$blocked"
  ends 0 scenario 'flap = "dead-host n2 --node n1 --up 1m --down 1m"' "$blocked"
  mkfifo -m 666 ready ended
  for user in env as_tester; do
    for options in '' '--up 1m --down 1m'; do
      ends 0 $user playdead partition n1 n2 --nodes nodes.toml $options -- \
        sh -c 'echo >ready; read -r _ <ended' &
      timeout "$DEADLINE" cat ready
      $silent
      echo >ended
      wait $!
    done
    ends 0 $user playdead partition n1 n2 --nodes nodes.toml
    $silent
    ends 0 $user playdead heal --no-require-hits --nodes nodes.toml --node n1 --node n2
    has_no_rules
  done
}

# tier: slow
test_a_command_as_root_gets_every_verdict() {
  source "$TESTS/kernel/verdict/endings/table.sh"
  column command
}

# tier: slow
test_a_command_without_a_sudo_prefix_gets_every_verdict() {
  source "$TESTS/kernel/verdict/endings/table.sh"
  column sudo
}

# tier: slow
test_a_command_with_remote_nodes_gets_every_verdict() {
  source "$TESTS/kernel/verdict/endings/table.sh"
  column via
}

# tier: slow
test_a_scenario_gets_every_verdict() {
  source "$TESTS/kernel/verdict/endings/table.sh"
  column scenario
}

# tier: slow
test_a_drill_as_root_gets_every_verdict() {
  source "$TESTS/kernel/verdict/endings/table.sh"
  column drill
}

# tier: slow
test_a_drill_without_a_sudo_prefix_gets_every_verdict() {
  source "$TESTS/kernel/verdict/endings/table.sh"
  column drill_sudo
}

# tier: slow
test_a_session_gets_every_verdict() {
  source "$TESTS/kernel/verdict/endings/table.sh"
  column session
}

# tier: slow
test_the_rust_library_gets_every_verdict() {
  source "$TESTS/kernel/verdict/endings/table.sh"
  column library
}

# tier: slow
test_the_python_client_gets_every_verdict() {
  source "$TESTS/kernel/verdict/endings/table.sh"
  column python
}
