#!/usr/bin/env bash
# `quorum` and `heal` under the strict switch, on real etcd.

source "$TESTS/kit/src/cluster.sh"

quorum() { playdead quorum --nodes nodes.toml "$@"; }

# start_cluster COUNT [FLAG...]
start_cluster() {
  hosts 4
  nodes "$1" 'check = "etcd"'
  for n in $(seq "$1"); do start_etcd "$n" "$@"; done
  ends 0 quorum --strict --wait 60s
}

# fails_only_if_strict TEXT
fails_only_if_strict() {
  ends 0 quorum
  ends 3 quorum --strict
  says 'not healthy: ' "$1"
  PLAYDEAD_STRICT=1 ends 3 quorum --wait 1s
  says 'timed out: ' "$1"
}

# tier: slow
test_a_no_or_an_unknown_fails() {
  start_cluster 3
  ends 0 quorum --strict --timeout 10s
  playdead partition --isolate n1 --nodes nodes.toml
  fails_only_if_strict 'n1 has no quorum'
  # Only the members have caused hits.
  ends 0 playdead heal --strict --nodes nodes.toml
  ends 0 quorum --strict --wait 60s

  nodes 3 'check = "tcp", client-port = 2379'
  ends 0 quorum
  ends 3 quorum --strict
  says 'n1 is not known to have a quorum'
}

# tier: slow
test_a_learner_only_has_to_be_live() {
  start_cluster 1
  add_learner 2
  start_etcd 2 2 --initial-cluster-state existing
  nodes 2 'check = "etcd"'
  ends 0 quorum --strict --wait 60s
  signal KILL 2
  eventually has_no_listener 2
  fails_only_if_strict 'n2 is not live'
}

# tier: slow
test_an_alarm_fails() {
  start_cluster 1 --quota-backend-bytes 1000000
  is_full() { { head -c 300000 /dev/zero | etcdctl --endpoints 10.0.0.1:2379 put k 2>&1 || true; } | grep 'space exceeded'; }
  eventually is_full
  fails_only_if_strict 'alarm NOSPACE'
  ends 3 quorum --wait 1s --timeout 10s
  says 'timed out: the cluster rejects writes (alarm NOSPACE)'
  session_code() { playdead session <<<"{\"do\": \"quorum\", \"members\": [\"n1\"]$1}" | jq .ok.code; }
  [ "$(session_code '')/$(session_code ', "wait": "1s"')" = 0/3 ]
  ends 3 playdead quorum etcd://10.0.0.1:2379 --strict --json
  jq -e '.problems == ["the cluster rejects writes (alarm NOSPACE)"]' <<<"$said"
}

# tier: slow
test_the_connections_of_etcd_to_itself_are_no_hits() {
  start_cluster 1
  for fault in 'dead-process :2379' 'hung-process :2379' 'dead-host :2379' 'dead-host 10.0.0.1'; do
    sleep 1
    playdead $fault --netns n1
    sleep 2
    ends 3 playdead heal --netns n1 --strict
  done
  playdead hush :2379 --netns n1 --then "kill -9 $(cat /run/n1.pid)"
  eventually has_no_listener 1
  ends 3 playdead heal --netns n1 --strict
}
