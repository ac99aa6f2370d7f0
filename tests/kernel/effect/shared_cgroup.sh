#!/usr/bin/env bash
# Servers that were started from one shell share their cgroup and their user. Each can still fail alone.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kernel/effect/helpers.sh"

fails_alone() {
  local before
  before=$(cgroup_of a)
  hold "$@"
  hears_nothing b a
  hears b c stream reply dial udp
  release 0
  [[ $said != *'can still'* && $said != *'also affected'* ]] || fail "$said"
  [ "$(cgroup_of a)" = "$before" ]
  # The tags of its older sockets are gone too.
  ss -Htuanp --tos | grep "pid=${pids[a]}," | not grep 'class_id:0x5'
  ss -Huanpe | grep "pid=${pids[a]}," | not grep fwmark
  all_hear_each_other
}

# tier: slow
test_a_process_on_ipv4_loopback_fails_alone() {
  three_on_loopback 127.0.0.1
  fails_alone dead-process 127.0.0.1:7010
  fails_alone dead-process 127.0.0.1:7010 --open-connections reset
  fails_alone hung-process :7010
}

# tier: slow
test_a_process_on_ipv6_loopback_fails_alone() {
  three_on_loopback '[::1]'
  fails_alone dead-process '[::1]:7010'
  fails_alone hung-process a --nodes nodes.toml
}

# tier: slow
test_a_process_cannot_escape_through_the_other_ip_family() {
  member b '[::1]:7020'
  member a 127.0.0.1:7010 '[::1]:7020'
  hears b a stream dial udp
  hold dead-process 127.0.0.1:7010
  hears_nothing b a
  release 0
}

# tier: slow
test_a_node_that_shares_its_address_means_its_process() {
  three_on_loopback 127.0.0.1
  fails_alone dead-host a --nodes nodes.toml
  fails_alone lossy a --percent 100 --nodes nodes.toml

  # Its new connections get no replies.
  hold dead-host a --nodes nodes.toml --direction to
  hears_nothing a b
  hears c b stream reply dial udp
  release 0
}

# tier: slow
test_a_node_with_its_own_loopback_address_loses_that_and_its_connections() {
  member a 127.0.0.2:7010 127.0.0.3:7010
  member b 127.0.0.3:7010 127.0.0.2:7010
  nodes_on_loopback a=127.0.0.2:7010 b=127.0.0.3:7010
  hears b a stream reply dial udp
  hold dead-host a --nodes nodes.toml
  hears_nothing b a
  not ping -qc1 -W0.3 127.0.0.2
  ping -qc1 127.0.0.3
  release 0
}

test_different_servers_on_one_host_fail_together_with_a_note() {
  hosts 1
  echo 'nodes.db = { netns = "n1", check = "patroni" }
    nodes.store = { netns = "n1", check = "etcd" }' >nodes.toml
  ends 0 playdead dead-host db --nodes nodes.toml --for 1m
  says 'node db shares its address with store'
  not ping -qc1 -W0.3 10.0.0.1
  playdead heal --no-require-hits --netns n1
}

# tier: slow
test_remote_nodes_that_share_an_address_fail_separately() {
  three_on_loopback 127.0.0.1
  sed 's/pid = 1/via = "env PLAYDEAD_TRUST_CLIENT=1"/' nodes.toml >remote.toml
  fails_alone dead-host a --nodes remote.toml

  # A session that may not move the process would miss the connections that it opens.
  sed 's/pid = 1/via = "env"/' nodes.toml >untrusted.toml
  ends 2 playdead dead-host a --nodes untrusted.toml --for 1m
  says 'it cannot fail alone'
  prints_nothing nft list tables

  # The remedy that the message names.
  group=$(findmnt -nt cgroup2 -o TARGET | sed -n 1p)/playdead-test-$RANDOM$RANDOM
  echo "$group" >>"$ISOLATE_CGROUPS"
  mkdir "$group"
  echo "${pids[a]}" >"$group/cgroup.procs"
  ends 0 playdead dead-host a --nodes untrusted.toml --for 1m
}

# tier: slow
test_a_partition_separates_older_and_later_sockets() {
  three_on_loopback 127.0.0.1
  member client 127.0.0.1:7040 127.0.0.1:7010 127.0.0.1:7020
  before=$(cgroup_of a)
  hold partition --isolate a --nodes nodes.toml
  hears_nothing b a
  hears_nothing a c
  hears b c stream reply dial udp
  hears client a reply
  release 0
  [ "$(cgroup_of a)" = "$before" ]
  all_hear_each_other

  hold partition a b --one-way --nodes nodes.toml
  hears_nothing a b
  hears b a udp
  release 0
}

# A ZooKeeper server opens its quorum port only when it becomes the leader.
# tier: slow
test_a_partition_covers_a_port_that_a_member_opens_later() {
  member a 127.0.0.1:7010
  member b 127.0.0.1:7020 127.0.0.1:7011
  member c 127.0.0.1:7030 127.0.0.1:7011
  nodes_on_loopback a=127.0.0.1:7010 b=127.0.0.1:7020 c=127.0.0.1:7030
  hold partition a,c b --nodes nodes.toml
  kill -USR1 "${pids[a]}"
  hears a c stream dial
  hears_nothing a b
  release 0
}

# tier: slow
test_overlapping_faults_on_different_processes_all_hold() {
  three_on_loopback 127.0.0.1
  playdead partition a b --nodes nodes.toml --name first
  playdead partition c b --nodes nodes.toml --name second
  playdead hush 127.0.0.1:7010 --name third
  hears_nothing b a
  hears_nothing b c
  hears c a udp dial
  playdead heal --no-require-hits

  playdead hung-process 127.0.0.1:7010 --name first
  playdead hush 127.0.0.1:7020 --name second
  hears_nothing c a
  hears c b stream reply dial udp
  playdead heal --no-require-hits
}

test_a_fault_without_a_holder_keeps_its_cgroup_until_it_is_healed() {
  three_on_loopback 127.0.0.1
  before=$(cgroup_of a)
  playdead dead-process 127.0.0.1:7010 --name first
  playdead dead-process 127.0.0.1:7030 --name second
  playdead heal --no-require-hits second
  [ "$(cgroup_of c)" = "$before" ]
  hears_nothing b a
  ends 0 playdead probe
  playdead heal --no-require-hits first
  [ "$(cgroup_of a)" = "$before" ]
}

# tier: slow
test_a_held_fault_leaves_the_cgroup_to_a_fault_without_a_holder() {
  three_on_loopback 127.0.0.1
  before=$(cgroup_of a)
  playdead dead-process 127.0.0.1:7010 --proto tcp --name lasting
  hold dead-process 127.0.0.1:7010 --proto udp
  hears_nothing b a
  release 0
  [[ $(cgroup_of a) == *playdead-scope-pid-* ]]
  playdead heal --no-require-hits lasting
  [ "$(cgroup_of a)" = "$before" ]
}

# tier: slow
test_a_dry_run_and_a_refused_fault_move_nothing() {
  three_on_loopback 127.0.0.1
  before=$(cgroup_of a)
  ends 0 playdead dead-process 127.0.0.1:7010 --dry-run
  says "playdead-scope-pid-${pids[a]}-"
  ends 0 playdead partition --isolate a --nodes nodes.toml --dry-run
  playdead dead-host 10.9.9.9 --name taken
  ends 1 playdead dead-process 127.0.0.1:7010 --name taken
  [ "$(cgroup_of a)" = "$before" ]
  playdead heal --no-require-hits
}

# tier: slow
test_the_sudoers_rule_moves_only_the_callers_own_processes() {
  source "$TESTS/kit/src/sudo.sh"
  member b 127.0.0.1:7020
  as=as_tester member a 127.0.0.1:7010 127.0.0.1:7020
  member c 127.0.0.1:7030 127.0.0.1:7020
  before=$(cgroup_of c)
  hears b a stream dial udp
  as=as_tester hold dead-process 127.0.0.1:7010
  hears_nothing b a
  release 0

  as=as_tester hold dead-process 127.0.0.1:7030
  [ "$(cgroup_of c)" = "$before" ]
  hears b c stream
  release 3
  says 'despite the fault'

  nodes_on_loopback a=127.0.0.1:7010 c=127.0.0.1:7030
  ends 2 as_tester playdead partition a c --nodes nodes.toml -- true
  says "process ${pids[c]} belongs to another user"
  [ "$(cgroup_of a)" = "$before" ]
}

# tier: slow
test_a_process_with_more_sockets_than_playdead_may_open() {
  python3 -c '
import pathlib, socket, time
listener = socket.create_server(("127.0.0.1", 7010))
sockets = [socket.socket(type=socket.SOCK_DGRAM) for _ in range(1500)]
pathlib.Path("ready").touch()
time.sleep(600)' &
  eventually test -e ready
  ends 0 prlimit --nofile=256 "$PLAYDEAD" dead-host 10.9.9.9 --scope pid:$! --no-require-hits -- true
  ends 0 prlimit --nofile=256 "$PLAYDEAD" dead-process 127.0.0.1:7010 --no-require-hits -- true
  [[ $said != *'known gap'* ]] || fail "$said"
  kill $!
}

# tier: slow
test_replacing_a_scoped_fault_lets_no_reply_through() {
  hosts 1
  spawn 1 server python3 -c '
import socket, time
listener = socket.create_server(("", 7000), backlog=300)
clients = [listener.accept()[0] for _ in range(200)]
datagram = socket.socket(type=socket.SOCK_DGRAM)
datagram.bind(("", 7000))
_, client = datagram.recvfrom(1)
while True:
    datagram.sendto(b"x", client)
    time.sleep(0.0002)'
  eventually ip netns exec n1 grep -qi ':1b58 ' /proc/net/tcp
  python3 -c '
import os, pathlib, select, socket, sys, time
clients = [socket.create_connection(("10.0.0.1", 7000)) for _ in range(200)]
datagram = socket.socket(type=socket.SOCK_DGRAM)
datagram.connect(("10.0.0.1", 7000))
while not select.select([datagram], [], [], 0.1)[0] or datagram.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
    datagram.send(b"x")
pathlib.Path("ready").touch()
while not os.path.exists("injected"): time.sleep(0.05)
while select.select([datagram], [], [], 0.1)[0]: datagram.recv(1)
pathlib.Path("drained").touch()
while not os.path.exists("replaced"): time.sleep(0.05)
sys.exit("a reply has passed" if select.select([datagram], [], [], 0)[0] else 0)' &
  client=$!
  eventually test -e ready
  playdead dead-host 10.0.0.1:7000 --scope pid:$client
  touch injected
  eventually test -e drained
  for kind in hung-process dead-host hung-process dead-host; do
    playdead $kind 10.0.0.1:7000 --scope pid:$client --replace
  done
  for kind in hung-process dead-host; do
    playdead $kind 10.0.0.1:7000 --scope pid:$client --replace --at "$(date -ud '+3 seconds' +%FT%T.%NZ)"
  done
  touch replaced
  wait $client
  playdead heal --no-require-hits
}

# tier: slow
test_a_restart_ends_the_fault_early_only_for_a_server_that_connects_out() {
  member b 127.0.0.1:7020
  member a 127.0.0.1:7010 127.0.0.1:7020
  hears b a stream
  hold dead-process 127.0.0.1:7010
  kill -9 "${pids[a]}"
  eventually prints_nothing ss -Hltun sport = :7010
  rm a.heard
  member a 127.0.0.1:7010
  eventually sh -c 'ss -Hltn sport = :7010 | grep .'
  release 3
  says 'restarted in a new cgroup'

  serve_files() {
    python3 -m http.server --bind 127.0.0.1 7030 >/dev/null 2>&1 &
    eventually sh -c "ss -Hltnp sport = :7030 | grep pid=$!,"
  }
  serve_files
  server=$!
  hold dead-process 127.0.0.1:7030
  kill -9 $server
  wait $server || true
  serve_files
  not curl -s 127.0.0.1:7030
  release 0
}

test_replacing_a_fault_puts_back_a_server_that_only_it_had_moved() {
  member a 127.0.0.1:7010
  eventually sh -c 'ss -Hltn sport = :7010 | grep .'
  before=$(cgroup_of a)
  playdead dead-process 127.0.0.1:7010 --name db
  [ "$(cgroup_of a)" != "$before" ]
  playdead dead-host 10.9.9.9 --name db --replace
  [ "$(cgroup_of a)" = "$before" ]
  playdead heal --no-require-hits
}

# tier: slow
test_a_server_on_a_wildcard_is_silent_at_every_address() {
  local fault url
  hosts 1
  python3 -m http.server --bind :: 7010 >/dev/null 2>&1 &
  eventually curl -sf 127.0.0.2:7010
  nodes_on_loopback a=127.0.0.1:7010
  for fault in 'hung-process :7010' 'dead-process :7010' 'dead-host a --nodes nodes.toml'; do
    hold $fault
    ip addr add 10.0.0.100/24 dev br0
    ip addr add fd00::100/64 dev br0 nodad
    for url in 127.0.0.2:7010 '[fd00::100]:7010'; do not curl -s -m 0.5 "$url"; done
    not ip netns exec n1 curl -s -m 0.5 10.0.0.100:7010
    release 0
    for url in 127.0.0.2:7010 '[fd00::100]:7010'; do eventually curl -sf "$url"; done
    eventually ip netns exec n1 curl -sf 10.0.0.100:7010
    ip addr del 10.0.0.100/24 dev br0
    ip addr del fd00::100/64 dev br0
  done
}

test_with_refuses_a_node_on_loopback() {
  member a 127.0.0.1:7010
  member c 127.0.0.3:7030 127.0.0.1:7010
  hears a c stream
  nodes_on_loopback a=127.0.0.1:7010 b=127.0.0.1:7020 c=127.0.0.3:7030
  for fault in 'dead-process a --with b' 'dead-host a --with c'; do
    ends 2 playdead $fault --nodes nodes.toml
    says 'from other programs on loopback; use `playdead partition`'
  done
}

# tier: slow
test_with_selects_a_loopback_node_that_connects_from_its_own_address() {
  member a 127.0.0.2:7010
  member b 127.0.0.1:7020 127.0.0.2:7010
  python3 -Ic 'if True:
        import socket, time
        listener = socket.create_server(("127.0.0.3", 7030))
        connection = socket.create_connection(("127.0.0.2", 7010), source_address=("127.0.0.3", 0))
        while True:
            connection.sendall(f"c stream {time.time()}\n".encode())
            time.sleep(0.05)' &
  pids[c]=$!
  hears a c stream
  nodes_on_loopback a=127.0.0.2:7010 b=127.0.0.1:7020 c=127.0.0.3:7030
  hold dead-host a --with c --nodes nodes.toml
  hears_nothing a c
  hears a b stream dial udp
  release 0
  says 'misses connections that it opens from another'
}

test_a_scope_covers_an_older_udp_socket_that_sets_its_type_of_service() {
  member b 127.0.0.1:7020
  member a 127.0.0.1:7010 127.0.0.1:7020
  hears b a udp
  hold dead-host 127.0.0.1:7020 --scope "pid:${pids[a]}"
  hears_nothing b a
  release 0
}

# tier: slow
test_a_process_fails_beside_a_slow_one() {
  three_on_loopback 127.0.0.1
  daemon slow.log "$PLAYDEAD" slow 127.0.0.1:7020 --delay 5ms
  eventually grep active slow.log
  for kind in dead-process hung-process; do fails_alone $kind 127.0.0.1:7010; done
}

# dockerd creates one inside a container. It lists no processes, and a new child of it accepts none.
# tier: slow
test_a_process_in_a_threaded_cgroup_fails_alone() {
  local domain
  domain=$(findmnt -nt cgroup2 -o TARGET | sed -n 1p)/playdead-test-$RANDOM$RANDOM
  echo "$domain" >>"$ISOLATE_CGROUPS"
  mkdir -p "$domain/threaded"
  echo threaded >"$domain/threaded/cgroup.type"
  printf '#!/bin/sh\necho $$ >%s/threaded/cgroup.procs\nexec "$@"\n' "$domain" >/run/bin/threaded
  chmod +x /run/bin/threaded
  as=threaded three_on_loopback 127.0.0.1
  kill -USR1 "${pids[a]}"
  eventually sh -c 'ss -Hltn sport = :7011 | grep .'

  fails_alone dead-process 127.0.0.1:7010
  says 127.0.0.1:7011
  fails_alone hung-process 127.0.0.1:7010
  prints_nothing find "$domain" -name 'playdead-scope-*'
}
