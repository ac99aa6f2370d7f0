#!/usr/bin/env bash
# A sound run prints two lines. Any further note is one that the user can act on, and its advice works.

source "$TESTS/kit/src/cluster.sh"

# redis N
redis() {
  spawn "$1" redis redis-server --protected-mode no --save ''
  eventually redis-cli -h "10.0.0.$1" ping
}

# is_sound ARGUMENT...: runs playdead, whose command must print nothing.
is_sound() {
  ends 0 playdead "$@"
  [[ $(wc -l <<<"$said") = 2 && $said = *$'\nplaydead: tested: hit by '* ]] || fail "$*: $said"
}

has_no_notes() {
  ends 0 playdead "$@"
  [[ $said != *note:* ]] || fail "$*: $said"
}

# suggested PATTERN: prints the part of the last output that the group in the sed pattern matches, without shell quotes.
suggested() { sed -En "s/.*$1.*/\1/p" <<<"$said" | tr -d "'" | grep . || fail "no $1 in: $said"; }

# tier: slow
test_a_sound_run_prints_the_fault_and_the_verdict() {
  hosts 2
  redis 1
  redis 2
  local client='timeout 0.3 redis-cli -h 10.0.0.2 ping >/dev/null 2>&1; true'
  for where in '--netns n1 --inside' '--netns n2' '' '--scope command'; do
    for fault in {dead-host,dead-process,hung-process,unreachable}' 10.0.0.2:6379' 'dead-host 10.0.0.2' \
      'lossy 10.0.0.2:6379 --percent 100' 'flap dead-host 10.0.0.2 --down 1m --up 1m'; do
      # shellcheck disable=SC2086 # Arguments.
      is_sound $fault $where -- sh -c "$client"
    done
  done
  # The fault expires while the client waits.
  is_sound dead-host 10.0.0.2 --for 2s -- sh -c 'timeout 3 redis-cli -h 10.0.0.2 ping >/dev/null 2>&1; true'
}

test_a_difference_from_the_real_failure_is_printed_only_after_a_failure_or_on_request() {
  hosts 1
  redis 1
  local fault='hung-process :6379 --netns n1' client='timeout 0.3 redis-cli -h 10.0.0.1 ping'
  is_sound $fault -- sh -c "$client; true"
  says 'hung-process 10.0.0.1:6379, 127.0.0.1:6379'
  ends 124 playdead $fault -- $client
  [ "$(grep -c 'still executes requests' <<<"$said")" = 1 ]
  ends 0 playdead $fault -v -- sh -c "$client; true"
  says 'still executes requests'
  playdead $fault --json --for 1ms | jq -e '.gaps[0] | contains("still executes requests")'
}

test_a_remote_hosts_gap_is_printed_once() {
  hosts 2
  echo 'nodes.n1.via = "ip netns exec n1"' >nodes.toml
  ends 0 playdead unreachable 127.0.0.9 --node n1 --nodes nodes.toml --no-require-hits -- true
  [ "$(grep -c 'no effect on loopback addresses' <<<"$said")" = 1 ] || fail "$said"
}

test_status_does_not_call_packets_hits() {
  hosts 1
  playdead dead-host 10.0.0.1
  ends 0 playdead status
  says 'matched 0 packets'
  [[ $said != *hits* ]]
}

test_a_port_is_suggested_only_for_an_ipv6_address_that_is_not_the_hosts_own() {
  hosts 1
  ends 0 playdead dead-host fd00::1:2379 --dry-run
  has_no_notes dead-host "$(suggested 'use (\S+)$')" --dry-run
  ip addr add fd00::1:2379/64 dev br0 nodad
  ends 0 playdead dead-host fd00::1:2379 --dry-run
  [[ $said != *'for port'* ]]
}

test_a_port_on_every_host_names_the_exception_for_the_targets_own_listener() {
  hosts 2
  redis 1
  redis 2
  ip -n n1 addr add fd00::1/64 dev eth0 nodad
  local fault='dead-process 0.0.0.0/0:6379 --netns n1 --inside' other
  ends 0 playdead $fault --no-require-hits -- true
  says 'own listener'
  other=$(suggested 'add the peer (\S+)')
  ends 0 playdead $fault "$other" --no-require-hits -- true
  is_sound $fault "$other" --except "$(suggested '--except.(\S+)$')" -- sh -ec '
    exec >/dev/null 2>&1; for host in 127.0.0.1 10.0.0.1 fd00::1; do redis-cli -h $host ping; done
    ! redis-cli -h 10.0.0.2 ping'
}

# tier: slow
test_an_etcd_url_on_a_member_names_the_peer_that_spares_its_host() {
  hosts 3
  for n in 1 2; do start_etcd $n 2; done
  redis 3
  eventually etcdctl --endpoints 10.0.0.1:2379 put a b
  ends 0 playdead dead-host etcd://10.0.0.2:2379 --netns n1 --no-require-hits -- true
  says 'the target runs the member m1'
  is_sound dead-host "$(suggested 'use the peer (\S+)$')" --netns n1 --inside -- sh -ec '
    exec >/dev/null 2>&1; redis-cli -h 10.0.0.3 ping; ! curl -m 0.3 10.0.0.1:2379 && ! curl -m 0.3 10.0.0.2:2379'
  has_no_notes dead-host etcd://10.0.0.2:2379 --netns n3 --dry-run
}

test_a_root_command_without_capabilities_is_told_about_privileged() {
  hosts 1
  local ping='ping -qc1 -W0.2 10.0.0.1'
  ends 2 playdead dead-host 10.0.0.1 -- $ping
  says 'socket: Operation not permitted'
  is_sound dead-host 10.0.0.1 "$(suggested 'add (--privileged)')" -- sh -c "! $ping >/dev/null"
}

test_a_command_outside_the_target_is_told_about_inside() {
  hosts 2
  local client='curl -sm 0.2 10.0.0.2; true'
  ends 3 playdead dead-host 10.0.0.2 --netns n1 -- sh -c "$client"
  is_sound dead-host 10.0.0.2 --netns n1 "$(suggested 'add (--inside)')" -- sh -c "$client"
}

test_no_advice_is_to_block_the_address_of_the_ssh_connection() {
  hosts 2
  redis 1
  ip -n n1 addr add 10.0.1.1/24 dev eth0
  ip -n n1 addr add 10.0.2.1/24 dev eth0
  exec 3<>/dev/tcp/10.0.0.1/6379
  SSH_CONNECTION="10.0.0.254 $(ss -Htn dport = :6379 | awk '{ sub(/.*:/, "", $4); print $4 }') 10.0.0.1 6379"
  export SSH_CONNECTION
  ends 0 playdead dead-host 10.0.1.1 --netns n1 --for 1ms
  ends 0 playdead dead-host 10.0.1.1 "$(suggested 'reachable at (.*); add')" --netns n1 --for 1ms
  [[ $said != *'; add '* ]]

  ends 2 playdead dead-host 10.0.0.1 --netns n1 --for 1ms
  ends 0 playdead dead-host 10.0.0.1 --netns n1 --except "$(suggested '--except.([^)]+)')" --for 1ms
}

test_a_unit_is_suggested_only_if_it_is_a_system_unit() {
  ip link set lo up
  local unit=playdead-test-$RANDOM$RANDOM.service port=8000 root
  root=$(findmnt -nt cgroup2 -o TARGET | sed -n 1p)
  echo "$root/$unit" >>"$ISOLATE_CGROUPS"
  for cgroup in "$unit" "$unit/app.slice/user-app.service"; do
    mkdir -p "$root/$cgroup"
    for _ in 1 2; do
      daemon server.log sh -c "echo \$\$ >$root/$cgroup/cgroup.procs; exec python3 -Im http.server $((++port))"
      eventually curl -sf 127.0.0.1:$port
    done
  done

  ends 0 playdead dead-process :8004 --dry-run
  says 'other processes of user-app.service' 'add their ports as peers'
  has_no_notes dead-process :8003 :8004 --dry-run
  ends 0 playdead dead-process :8001 --dry-run
  has_no_notes dead-process "$(suggested 'use the peer (\S+)')" --dry-run
}

# playdead cannot tell the replica's connections from those of the Sentinel on its host.
# tier: slow
test_a_replica_that_can_reconnect_is_reported_with_the_option_that_stops_it() {
  hosts 2
  spawn 1 master redis-server --protected-mode no --save '' --repl-diskless-sync-delay 0
  spawn 2 replica redis-server --protected-mode no --save '' --replicaof 10.0.0.1 6379
  echo 'sentinel monitor main 10.0.0.1 6379 1' >sentinel.conf
  spawn 2 sentinel redis-server sentinel.conf --sentinel
  eventually sh -c 'redis-cli -h 10.0.0.1 info replication | grep online && redis-cli -h 10.0.0.1 client list | grep sentinel'

  ends 0 playdead dead-process 10.0.0.2:6379 --netns n1 --dry-run
  ends 0 playdead dead-process 10.0.0.2:6379 --netns n1 --connects-to "$(suggested 'add --connects-to (\S+)')" -- \
    sh -c 'sleep 2; redis-cli -h 10.0.0.1 info replication'
  says connected_slaves:0
}
