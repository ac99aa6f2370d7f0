#!/usr/bin/env bash
# The conditions of a scenario do not overlook an alarm or a removed member.

source "$TESTS/kit/src/cluster.sh"

# tier: slow
test_an_alarm_fails_every_condition_that_needs_a_quorum() {
  hosts 1
  cat >start <<'END'
setsid ip netns exec n1 etcd --data-dir /run/m1 --quota-backend-bytes 1000000 \
  --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://10.0.0.1:2379 >/run/n1-etcd.log 2>&1 &
echo $! >/run/n1.pid
END
  nodes 1 'check = "etcd", commands = { start = "sh start", kill = "kill -KILL $(cat /run/n1.pid)" }'
  restart='restart = { nodes = "n1", ready = "quorum", within = "10s" }'
  steps=('expect.quorum = "n1"' 'expect = { quorum = "all", stays = "100ms" }' 'expect = { steady = "1ms", within = "3s" }')
  ends 0 scenario "$restart" "${steps[@]}"

  while head -c 300000 /dev/zero | etcdctl --endpoints 10.0.0.1:2379 put k; do :; done
  ends 3 scenario "${steps[@]}" "$restart"
  [ "$(grep -c '^FAILED step.*rejects writes (alarm NOSPACE)' <<<"$said")" = 4 ] || fail "$said"
  ends 0 scenario 'expect.live = "all"'
  signal KILL 1
}

# tier: slow
test_a_node_that_is_not_in_the_member_list_must_be_expected() {
  hosts 3
  nodes 3 'check = "etcd"'
  for i in 1 2; do start_etcd $i 2; done
  becomes "n1:yes/yes n2:yes/yes"
  ends 3 scenario 'expect.quorum = "all"' 'wait = { steady = "1ms", within = "3s" }'
  [ "$(grep -c '^FAILED step.*n3 is not in the member list' <<<"$said")" = 2 ] || fail "$said"
  ends 0 scenario 'wait.quorum = "n1,n2"' 'wait = { steady = "1ms", no-quorum = "n3" }'

  storm=(playdead storm --nodes nodes.toml --kinds dead-host --every 2s --for 3s --seed 1)
  ends 3 "${storm[@]}" --quiet-end 8s
  says "n3 is not in the member list"
  sed -i '/n3/s/check/voter = false, check/' nodes.toml
  ends 0 scenario 'wait.steady = "1ms"'
}
