#!/usr/bin/env bash
# A real etcd follower behind a slow link.

source "$TESTS/kit/src/cluster.sh"

# tier: slow
test_a_slow_follower_stays_in_its_cluster_and_the_other_members_are_not_delayed() {
  hosts 3
  nodes 3 'check = "etcd"'
  # The election timeout is long, so that a loaded machine cannot cause an election.
  for i in 1 2 3; do start_etcd $i 3 --election-timeout 5000; done
  becomes 'n1:yes/yes n2:yes/yes n3:yes/yes leader:n'
  leader=$(leader | tr -d n)
  slow=$((leader % 3 + 1))
  other=$((slow % 3 + 1))
  ctl() { etcdctl --command-timeout 30s --dial-timeout 30s --endpoints "10.0.0.$1:2379" "${@:2}"; }
  leader_and_term() {
    for i in 1 2 3; do ctl $i endpoint status -w json | grep -Eo '"(leader|raftTerm)":[0-9]+'; done
  }
  # The minimum ignores the delays of a loaded machine.
  least_ms() {
    ip netns exec "n$1" ping -q -c 10 -i 0.02 "10.0.0.$2" | awk -F '[=/.]' '/^rtt/ { print $5 + 0 }'
  }
  before=$(leader_and_term)
  [ "$(wc -l <<<"$before")" = 6 ]

  # The rules are on the other two members, so the traffic between those passes the rules too.
  playdead slow n$slow --delay 150ms --node n$leader --node n$other --nodes nodes.toml --name link >report &
  eventually grep -q active report
  for i in $(seq 20); do ctl $leader put key $i >/dev/null; done
  [ "$(ctl $slow get key --print-value-only)" = 20 ]
  ctl $slow put key 21
  [ "$(least_ms $leader $slow)" -ge 300 ]
  [ "$(least_ms $other $slow)" -ge 300 ]
  [ "$(least_ms $leader $other)" -lt 75 ]
  [ "$(leader_and_term)" = "$before" ]

  playdead heal --no-require-hits link --node n$leader --node n$other --nodes nodes.toml
  wait $!
  grep 'and dropped 0$' report
  [ "$(least_ms $leader $slow)" -lt 75 ]
  [ "$(leader_and_term)" = "$before" ]
}
