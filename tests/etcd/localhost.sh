#!/usr/bin/env bash
# A cluster on 127.0.0.1, as etcd's Procfile starts it: its members are told apart by their processes.

# start_from_one_shell: three members that share this shell's cgroup and user.
start_from_one_shell() {
  local i cluster=m1=http://127.0.0.1:12380,m2=http://127.0.0.1:22380,m3=http://127.0.0.1:32380
  ip link set lo up
  for i in 1 2 3; do
    daemon "/run/m$i.log" etcd --name "m$i" --data-dir "/run/m$i" --initial-cluster "$cluster" --pre-vote \
      --listen-client-urls "http://127.0.0.1:${i}2379" --advertise-client-urls "http://127.0.0.1:${i}2379" \
      --listen-peer-urls "http://127.0.0.1:${i}2380" \
      --initial-advertise-peer-urls "http://127.0.0.1:${i}2380"
    members+=("$daemon_pid")
    echo "nodes.m$i = { pid = 1, addresses = [\"127.0.0.1\"], client-port = ${i}2379, peer-port = ${i}2380, check = \"etcd\" }"
  done >/run/nodes.toml
  for i in 1 2 3; do eventually curl -sf "http://127.0.0.1:${i}2379/health"; done
  trap 'kill -9 "${members[@]}"' EXIT
}

# Prints the id of the leader for each member that answers and has one.
cat >/run/leaders <<'END'
for i in 1 2 3; do curl -s -m 1 -d '{}' "127.0.0.1:${i}2379/v3/maintenance/status" | jq -r '.leader // empty'; done
END

# Waits until two members agree on a leader other than the one in its argument.
cat >/run/fails-over <<'END'
for _ in $(seq 100); do
  sh /run/leaders | grep -vx "$1" | uniq -d | grep . && exit
  sleep 0.3
done
exit 1
END

has_one_leader() { [ "$(sh /run/leaders | uniq -c | awk '{ print $1 }')" = 3 ]; }

# tier: slow
test_the_survivors_elect_a_leader_after_each_kind_of_fault() {
  start_from_one_shell
  for fault in 'dead-process etcd://127.0.0.1:12379?leader' 'dead-host etcd://127.0.0.1:12379?leader' \
    'dead-host leader --nodes /run/nodes.toml' 'partition --isolate leader --nodes /run/nodes.toml'; do
    eventually has_one_leader
    ends 0 playdead $fault --require-hits -- sh /run/fails-over "$(sh /run/leaders | sed -n 1p)"
  done
}

# tier: slow
test_without_the_cgroup_match_a_leader_that_keeps_leading_fails_the_test() {
  start_from_one_shell
  eventually has_one_leader
  PLAYDEAD_KERNEL_LACKS=cgroup ends 3 playdead dead-process 'etcd://127.0.0.1:12379?leader' --require-hits -- sleep 4
  says 'ended early' '("etcd") delivered'
}

# tier: slow
test_a_storm_fails_one_member_at_a_time() {
  start_from_one_shell
  ends 0 playdead storm --nodes /run/nodes.toml --kinds dead-host,dead-process,hung-process,partition --for 15s \
    --every 3s --seed 1 --require-hits
  [[ $said != *"shares its address"* ]] || fail "$said"
}
