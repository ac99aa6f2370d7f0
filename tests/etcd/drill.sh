#!/usr/bin/env bash
# `playdead drill` on a real etcd cluster, with etcdctl as the client.

source "$TESTS/kit/src/cluster.sh"

hosts 4
nodes 3 'check = "etcd"'
echo 'nodes.app.netns = "n4"' >>nodes.toml
for i in 1 2 3; do start_etcd $i 3; done
becomes 'n1:yes/yes n2:yes/yes n3:yes/yes leader:n[123]'

# drill CODE ARGUMENT...
drill() {
  local code=0
  playdead drill --nodes nodes.toml --json "${@:2}" >drill.json 2>drill.log || code=$?
  [ "$code" = "$1" ] || fail "drill exits with $code instead of $1: $(cat drill.log drill.json)"
}

each_fault() { jq -e ".rounds[1:] | length > 0 and all($1)" drill.json >/dev/null || fail "not true: $1: $(cat drill.json)"; }

# Prints a line for each write that any member has accepted.
cat >writer <<'END'
#!/bin/sh
while sleep 0.1; do
  for member in "$@"; do
    etcdctl --endpoints "10.0.0.$member:2379" --dial-timeout 1s --command-timeout 1s put key value
  done
done
END
chmod 755 writer

# tier: slow
test_each_round_hits_the_node_that_is_leader_then() {
  drill 0 leader --down 6s --kinds dead-process,dead-host -- ./writer 1 2 3
  each_fault '(.roles.leader | length) == 1 and .errors > 0'
  jq -e '.rounds[1].roles != .rounds[2].roles' drill.json
}

# tier: slow
test_a_watch_with_keepalives_recovers_beside_a_working_writer() {
  drill 0 n1:2379 --node app --inside --notice-within 25s --settle 2s --kinds forgotten -- sh -c '
    etcdctl --endpoints 10.0.0.1:2379 --keepalive-time 10s --keepalive-timeout 2s watch key >/dev/null & exec ./writer 1'
}

# tier: slow
test_a_watch_without_keepalives_fails_even_if_it_is_much_slower_than_the_writer() {
  while sleep 2; do etcdctl --endpoints 10.0.0.2:2379 put rare value >/dev/null; done &
  drill 3 n1:2379 --node app --inside --down 8s --timeout 8s --kinds forgotten -- \
    sh -c 'etcdctl --endpoints 10.0.0.1:2379 --keepalive-time 0 watch rare >/dev/null & exec ./writer 1'
  each_fault '.result == "failed" and .partial_recovery and .stuck[0].process == "etcdctl" and (.hint | test("pings"))'
}
