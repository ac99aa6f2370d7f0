#!/usr/bin/env bash
# A Redis behind a published port, which keeps sending to its subscribers.

source "$TESTS/kit/src/cluster.sh"

bash "$TESTS/kernel/nat/publish.sh" '' nft
daemon redis.log ip netns exec inside redis-server --port 2380 --protected-mode no --save ''
eventually ip netns exec inside redis-cli -p 2380 ping
for namespace in host client; do eventually ip netns exec $namespace redis-cli -h fd61::1 -p 2379 ping; done
daemon publisher.log ip netns exec inside redis-cli -p 2380 -r -1 -i 0.001 publish news x
publisher=$daemon_pid

# subscribe NAMESPACE HOST FAULT...: injects the fault on the host, while a subscriber runs in the namespace.
subscribe() {
  local subscriber="nsenter --net=/run/netns/$1 timeout ${limit:-10} redis-cli -h $2 -p 2379 subscribe news >/dev/null"
  ends 0 nsenter --net=/run/netns/host "$PLAYDEAD" "${@:3}" --after 1s --require-hits --privileged -- \
    sh -c "$subscriber; echo exit code \$?"
}

gets_eof() {
  subscribe "$@"
  says 'Server closed the connection' '1 open connection closed' 'exit code 1'
  [[ $said != *'could not close'* ]] || fail "$said"
}

test_a_subscriber_gets_eof_although_data_is_in_flight() {
  gets_eof host 10.61.0.1 dead-process 10.61.0.1:2379
}

# tier: slow
test_a_subscriber_gets_eof_wherever_it_runs_and_however_the_peer_is_named() {
  for namespace in host client; do
    gets_eof $namespace 10.61.0.1 dead-process 10.62.0.2:2380
    gets_eof $namespace fd61::1 dead-process '[fd61::1]:2379'
    gets_eof $namespace 10.61.0.1 dead-process 10.61.0.1:2379 --connections open
    PLAYDEAD_KERNEL_LACKS=all gets_eof $namespace 10.61.0.1 dead-process 10.61.0.1:2379
  done
  gets_eof host 10.61.0.1 dead-process 10.61.0.1:2379 --scope command
}

# tier: slow
test_the_server_is_not_named_as_a_witness() {
  for kind in dead-process dead-host hung-process; do
    limit=2.5 subscribe client 10.61.0.1 $kind 10.61.0.1:2379
    says 'tested: hit by redis-cli (pid '
    [[ $said != *redis-server* && $said != *'a program at'* ]]
  done
}

# on_host CODE ARGUMENT...
on_host() { ends "$1" nsenter --net=/run/netns/host "$PLAYDEAD" "${@:2}"; }

FAULTS=(10.61.0.1:2379 10.62.0.2:2380 ':2380 --netns inside')

# tier: slow
test_a_quiet_subscriber_that_reads_eof_counts() {
  kill "$publisher"
  for fault in "${FAULTS[@]}"; do
    # shellcheck disable=SC2086 # A peer and flags.
    on_host 0 dead-process $fault --after 1s --require-hits -- sh -c '! redis-cli -h 10.61.0.1 -p 2379 subscribe quiet'
    says 'tested: hit by redis-cli'
  done
}

# tier: slow
test_an_earlier_clients_request_is_no_hit() {
  kill "$publisher"
  local client='exec 3<>/dev/tcp/10.61.0.1/2379; until grep -q active log; do sleep 0.05; done; echo PING >&3; sleep 0.5'
  for fault in "${FAULTS[@]}"; do
    # shellcheck disable=SC2086 # A peer and flags.
    nsenter --net=/run/netns/host "$PLAYDEAD" dead-host $fault --after 1s --require-hits -- bash -c "$client" 2>log
    # shellcheck disable=SC2086 # A peer and flags.
    on_host 3 dead-host $fault --require-hits -- sleep 2
  done
}
