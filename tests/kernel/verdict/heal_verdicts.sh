#!/usr/bin/env bash
# What heal can tell from a fault's tables.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/echo.sh"

serve
nodes 2 'check = "tcp", client-port = 7000'

request() { ip netns exec n1 curl -gsm 0.5 "${1:-10.0.0.2}:7000" >/dev/null || true; }
inject() { playdead dead-host 10.0.0.2 --netns n1 --name f "$@"; }
has_packets() { playdead status $place --json | jq -e '[.. | .packets? | numbers] | add > 0'; }

# heal_fails TEXT [NAME...]
heal_fails() {
  ends 3 playdead heal --everywhere "${@:2}"
  says "$1"
  has_no_tables
}

# Connects, sends a keepalive every second, and sends data once the file `send` exists.
start_idle_client() {
  spawn 1 client python3 -Ic '
import os, socket, time
client = socket.create_connection(("10.0.0.2", 7000))
client.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
for option, value in (socket.TCP_KEEPIDLE, 1), (socket.TCP_KEEPINTVL, 1), (socket.TCP_KEEPCNT, 100):
    client.setsockopt(socket.IPPROTO_TCP, option, value)
open("connected", "w").close()
while not os.path.exists("send"): time.sleep(0.05)
client.send(b"x")
open("sent", "w").close()
time.sleep(1000)'
  eventually test -e connected
}

# tier: slow
test_each_kind_is_judged_in_each_place() {
  for kind in dead-host dead-process hung-process unreachable 'lossy --percent 100'; do
    for place in "${PLACES[@]}"; do
      for host in 10.0.0.2 '[fd00::2]'; do
        echo "$kind $host $place"
        playdead $kind "$host:7000" $place
        heal_fails 'matched no packets'
        playdead $kind "$host:7000" $place
        request "$host"
        ends 0 playdead heal $place
        for n in 1 2; do eventually prints_nothing ip netns exec n$n ss -Htn exclude time-wait exclude listening; done
      done
    done
  done
}

# tier: slow
test_keepalives_and_health_checks_are_no_hits_but_data_is() {
  start_idle_client
  inject
  eventually status_is '.[0].hits.to.packets > 0'
  ends 3 playdead quorum --nodes nodes.toml --from n1 --strict
  heal_fails 'no packets that a program caused'

  inject
  touch send
  eventually test -e sent
  ends 0 playdead heal f --netns n1
}

# tier: slow
test_the_retransmissions_of_a_client_that_has_exited_are_no_hits() {
  for host in 10.0.0.2 '[fd00::2]'; do
    for place in "${PLACES[@]}"; do
      for kind in dead-host dead-process hung-process; do
        echo "$kind $host $place"
        ip netns exec n1 bash -ec "exec 3<>/dev/tcp/${host//[][]/}/7000
          nsenter --net=/proc/1/ns/net playdead dead-host '$host:7000' $place --name f 3>&-
          echo request >&3"
        playdead $kind "$host:7000" $place --name f --replace
        # dead-process may have ended the connection itself.
        if [ $kind = dead-process ]; then sleep 1; else eventually has_packets; fi
        heal_fails 'matched no packets'
      done
    done
  done
}

# tier: slow
test_old_retransmissions_are_no_hits_if_the_server_has_lost_its_socket() {
  for place in "${PLACES[@]}"; do
    # This keeps the resets from the client.
    ip netns exec n1 bash -ec "exec 3<>/dev/tcp/10.0.0.2/7000
      nft 'table inet no_replies { chain input { type filter hook input priority -500; tcp sport 7000 drop; }; }'
      nsenter --net=/proc/1/ns/net playdead dead-process 10.0.0.2:7000 --netns n2 --name f 3>&-
      echo request >&3"
    eventually prints_nothing ss -N n2 -Htn
    playdead heal --no-require-hits f --netns n2

    playdead dead-host 10.0.0.2:7000 $place
    eventually has_packets
    ends 3 playdead heal $place
    says 'matched no packets'
    ip netns exec n1 nft delete table inet no_replies
    eventually prints_nothing ss -N n1 -Htn
  done
}

test_a_scope_whose_process_has_exited_fails() {
  start_idle_client
  inject --scope "pid:$(cat /run/n1.pid)"
  touch send
  eventually test -e sent
  signal KILL 1
  eventually status_is '.[0].stale'
  heal_fails 'has exited'
}

# tier: slow
test_a_remote_heal_judges_as_a_local_one_does() {
  echo 'nodes.n1.via = "ip netns exec n1"' >remote.toml
  remote() { playdead "$@" --node n1 --nodes remote.toml; }
  remote dead-host 10.0.0.9 --name unused --for 5m
  remote dead-host 10.0.0.8 --name optional --for 5m --no-require-hits
  remote dead-host 10.0.0.2 --name f --for 5m
  request
  ends 0 remote heal f optional --json
  jq -e 'has("evidence") | not' <<<"$said"
  ends 3 remote heal f
  says 'f was not active'
  ends 3 playdead heal --nodes remote.toml
  says 'unused matched no packets'

  remote dead-host 10.0.0.9 --for 5m
  ends 0 remote heal --no-require-hits
  has_no_tables
}

test_hush_needs_a_server_that_stopped() {
  playdead hush :7000 --netns n2
  request
  heal_fails 'matched no packets'

  start_idle_client
  playdead hush :7000 --netns n2 --then "$KILL_SERVER"
  ends 0 playdead heal --netns n2
}

wait_until_expired() { eventually status_is 'all(.active | not)'; }

# inject_and_expire: the fault has a hit.
inject_and_expire() {
  inject --for 5m
  request
  playdead renew f --for 1ms --netns n1
  wait_until_expired
}

test_an_expired_fault_fails_if_it_is_named_or_had_no_hits() {
  inject_and_expire
  ends 0 playdead heal --netns n1
  says 'healed f'

  for selection in f 10.0.0.2 --strict; do
    inject_and_expire
    heal_fails 'f ended early: it expired' $selection
  done

  inject --for 1ms
  wait_until_expired
  heal_fails 'f matched no packets'
}

test_expired_tables_do_not_pile_up_and_their_faults_still_fail() {
  for name in a b c; do
    playdead dead-host 10.0.0.9 --netns n1 --name $name --for 1ms --strict
    wait_until_expired
    status_is "map(.name) == [\"$name\"]"
  done
  ends 3 playdead heal a --netns n1
  says 'a was not active' --no-require-hits
}

test_the_table_remembers_that_no_hits_are_required() {
  for place in "${PLACES[@]}"; do
    playdead dead-host 10.0.0.2 $place --no-require-hits
    ends 0 playdead heal $place
  done
  inject --no-require-hits --for 1ms
  wait_until_expired
  ends 0 playdead heal f --netns n1

  for option in --require-hits --strict; do
    inject --no-require-hits
    heal_fails 'matched no packets' $option
    inject --no-require-hits $option
    heal_fails 'matched no packets'
  done

  # The setting belongs to one injection.
  inject --no-require-hits
  inject
  heal_fails 'matched no packets'
}

test_a_cleanup_has_no_verdict() {
  inject
  ends 0 playdead heal f --netns n1 --no-require-hits
  has_no_tables
  ends 0 playdead heal f --netns n1 --no-require-hits
  ends 0 playdead heal --netns n1
  says 'nothing to heal'
}

test_a_client_that_only_reads_the_close_gets_the_cure() {
  start_idle_client
  playdead dead-process 10.0.0.2:7000 --netns n1
  heal_fails 'nothing was tested'
  says 'wrap such a test with `-- COMMAND`'
}

# tier: slow
test_one_side_of_a_partition_has_no_verdict_but_the_whole_has() {
  sed 's/netns = "/via = "ip netns exec /' nodes.toml >remote.toml
  for file in nodes.toml remote.toml; do
    playdead partition n1 n2 --nodes $file --for 5m --name split
    ends 0 playdead heal split --node n1 --nodes $file
    ends 0 ip netns exec n2 "$PLAYDEAD" heal split
    has_no_tables

    for nodes in '' '--node n1,n2'; do
      playdead partition n1 n2 --nodes $file --for 5m
      ends 3 playdead heal --nodes $file $nodes
      says 'matched no packets'
    done

    playdead partition n1 n2 --nodes $file --for 5m --no-require-hits
    ends 0 playdead heal --nodes $file
  done
}

test_a_damaged_or_missing_fault_fails() {
  inject
  request
  ip netns exec n1 nft flush table inet playdead-f
  heal_fails 'f ended early'

  inject
  request
  ip netns exec n1 nft flush ruleset
  heal_fails 'f was not active' f
  heal_fails 'no fault was healed' --strict
}

# tier: slow
test_a_partition_that_lost_a_share_fails() {
  sed 's/netns = "/via = "ip netns exec /' nodes.toml >remote.toml
  for file in nodes.toml remote.toml; do
    playdead partition n1 n2 --nodes $file --for 5m
    request
    ip netns exec n1 nft flush ruleset
    ends 3 playdead heal --nodes $file
    says 'only 1 of its 2 namespaces'
  done
}

test_raw_counts_are_no_evidence() {
  inject --proto ip --dry-run | sed 's/checks_/other_/' | ip netns exec n1 nft -f -
  request
  heal_fails 'has no readable record of its hits'
}

test_only_the_healed_faults_are_judged() {
  inject
  playdead dead-host 10.0.0.9 --netns n1 --name unused
  request
  ends 0 playdead heal f --netns n1
  ends 3 playdead heal f --netns n1
  heal_fails 'unused matched no packets'
}
