#!/usr/bin/env bash
# A storm on etcd fails if its COMMAND cannot reach the cluster, or if the cluster is unusable at the end.

source "$TESTS/kit/src/cluster.sh"

until_healed='until grep -q \"event\":\"healed\" o/events.jsonl; do sleep 0.05; done'
storm() {
  rm -rf o
  playdead storm --kinds dead-host --every "${every:-2s}" --seed 1 --privileged --out o "$@"
}

# tier: slow
test_a_storm_needs_a_route_from_the_command_to_the_lab() {
  mount -t tmpfs tmpfs /etc/netns
  mount -t tmpfs tmpfs /var/lib/playdead
  hosts 1
  ip route add default via 10.0.0.1
  playdead lab up
  # COMMAND must exit before the second fault, which would end too early to match a heartbeat.
  every=8s
  options="--quiet-end 60s"
  no_route="FAILED COMMAND had no route to etcd1, etcd2, etcd3 during the faults, so it was not tested"

  ends 3 storm $options -- sh -c "$until_healed"
  says "$no_route" "--node agent"
  [[ $said != *"matched no packets"* ]]
  ends 3 storm --quiet-end 60s --strict --no-require-hits -- sh -c "$until_healed"
  says "$no_route"
  ends 7 storm $options -- sh -c "playdead lab exec agent -- true; $until_healed; exit 7"
  says "$no_route"

  ends 0 storm $options --node agent -- sh -c "$until_healed"
  ends 0 storm $options -- sh -c "playdead lab exec agent -- sh -c '$until_healed'; true"
  ends 0 storm --quiet-end 60s --no-require-hits -- sh -c "$until_healed"
}

# runs_out_of_space ALARM [ETCD FLAG...]
runs_out_of_space() {
  hosts 3
  nodes 3 'check = "etcd"'
  for i in 1 2 3; do start_etcd $i 3 --quota-backend-bytes 1000000 "${@:2}"; done
  becomes "n1:yes/yes n2:yes/yes n3:yes/yes"
  jq -e '.views[0].alarms == []' /run/health.json
  ends 0 storm --nodes nodes.toml --quiet-end 60s -- sh -c "$until_healed"

  fill='until head -c 300000 /dev/zero | etcdctl --endpoints 10.0.0.1:2379 put k 2>&1 | grep -q "space exceeded"; do :; done'
  ends 3 storm --nodes nodes.toml --quiet-end 5s -- sh -c "$until_healed; $fill"
  says "FAILED step" "n1 rejects writes (alarm $1)"
  # An alarm does not affect the quorum.
  becomes "n1:yes/yes n2:yes/yes n3:yes/yes"
  jq -e --arg alarm "$1" '.views[0].alarms == [$alarm]' /run/health.json
  ends 3 playdead quorum etcd://10.0.0.1:2379 --wait 1s
  says "the cluster rejects writes (alarm $1)"
}

# tier: slow
test_a_storm_fails_if_etcd_is_out_of_space() {
  runs_out_of_space NOSPACE
}

# tier: slow
test_a_storm_fails_if_etcd_without_the_gateway_is_out_of_space() {
  runs_out_of_space "NOSPACE or CORRUPT" --enable-grpc-gateway=false
}

# tier: slow
test_a_storm_on_two_clusters_injects_nothing_until_one_is_left_out() {
  hosts 2
  nodes 2 'check = "etcd"'
  for i in 1 2; do start_etcd $i 2 --initial-cluster m$i=http://10.0.0.$i:2380; done
  eventually sh -c 'playdead quorum --nodes nodes.toml | grep "not in the same cluster"'
  ends 3 storm --nodes nodes.toml --quiet-end 1s
  says "unhealthy before the storm" "not in the same cluster" "--check NAME=none"
  not grep '"event":"fault"' o/events.jsonl
  ends 0 storm --nodes nodes.toml --check n2=none --quiet-end 60s --no-require-hits -- sh -c "$until_healed"
}
