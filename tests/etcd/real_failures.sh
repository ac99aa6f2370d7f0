#!/usr/bin/env bash
# Real failures of etcd by a node's own commands. kernel/scenario/real_failures.sh has the cases for any server.

source "$TESTS/kit/src/cluster.sh"

# tier: slow
test_a_member_without_a_quorum_is_told_from_a_dead_one() {
  killed_by() { nodes 3 "check = 'etcd', commands = { kill = '$1', start = 'control-server start' }"; }
  hosts 3
  for i in 1 2; do start_etcd $i 3; done
  killed_by 'control-server kill'
  becomes 'n1:yes/yes n2:yes/yes'

  ends 3 scenario 'partition = "--isolate n3"' 'expect.no-quorum = "minority"' 'expect.not-able = "n3"'
  [ "$(grep -c '^FAILED step.*n3 has been down since before the run' <<<"$said")" = 2 ] || fail "$said"
  ends 0 scenario 'partition = "--isolate n1"' 'wait.no-quorum = "all"'

  # The new process accepts clients, but does not answer them.
  signal KILL 2
  killed_by 'control-server kill; control-server start'
  ends 3 scenario 'kill = "n1"' 'start = "n1"'
  says "n1 did not stay down"
  killed_by 'control-server kill'
  ends 0 scenario 'kill = "n1"' 'start = "n1"'
  [[ $said != *"cannot confirm"* ]]
}

# tier: slow
test_a_member_that_never_had_a_quorum_does_not_prove_a_partition() {
  hosts 3
  nodes 3 'check = "etcd"'
  for i in 1 2 3; do start_etcd $i 3; done
  becomes "n1:yes/yes n2:yes/yes n3:yes/yes"
  ip link set p3 down
  eventually ip netns exec n3 sh -c "curl -s 127.0.0.1:2379/metrics | grep -x 'etcd_server_has_leader 0'"
  harmless='fault = "dead-host 10.0.0.99 --node n3 --no-require-hits"'
  ends 3 scenario "$harmless" 'expect.no-quorum = "n3"'
  says "n3 has been without a quorum since before the run"
  ends 0 scenario 'expect.no-quorum = "n3"' "$harmless" 'expect.no-quorum = "n3"'
}
