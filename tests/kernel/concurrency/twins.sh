#!/usr/bin/env bash
# Identical faults at the same time: each gets its own name, counts its hits and outlasts the others.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/echo.sh"
source "$TESTS/kernel/concurrency/helpers.sh"

use_fallback() {
  export PLAYDEAD_KERNEL_LACKS=all
}

use_remote_nodes() {
  nodes 2
  sed -i 's/netns = "/via = "ip netns exec /' nodes.toml
}

# kind_overlaps KIND PEER ORDER MISSING_KERNEL_FEATURES
# The next four tests cover every pair of values of these arguments.
kind_overlaps() {
  local kind=$1 peer=$2
  traffic() { shows "$kind" "$peer"; }
  PLAYDEAD_KERNEL_LACKS=${4:-${PLAYDEAD_KERNEL_LACKS:-}} overlap_in_order "$3" traffic "$kind" "$peer" --netns n1
}

# tier: slow
test_identical_dead_hosts_overlap() {
  serve
  serve 1
  kind_overlaps dead-host '10.0.0.2:7000' 'a b' ''
  kind_overlaps dead-host '[fd00::2]:7000' 'b a' all
  kind_overlaps dead-host '127.0.0.1:7000' 'a c b' ''
  kind_overlaps dead-host '[::1]:7000' 'b c a' all
}

# tier: slow
test_identical_dead_processes_overlap() {
  serve
  serve 1
  kind_overlaps dead-process '10.0.0.2:7000' 'b a' ''
  kind_overlaps dead-process '[fd00::2]:7000' 'a c b' all
  kind_overlaps dead-process '127.0.0.1:7000' 'b c a' ''
  kind_overlaps dead-process '[::1]:7000' 'a b' all
}

# tier: slow
test_identical_hung_processes_overlap() {
  serve
  serve 1
  kind_overlaps hung-process '10.0.0.2:7000' 'a c b' all
  kind_overlaps hung-process '[fd00::2]:7000' 'b c a' ''
  kind_overlaps hung-process '127.0.0.1:7000' 'a b' all
  kind_overlaps hung-process '[::1]:7000' 'b a' ''
}

# Nothing listens on port 7001.
# tier: slow
test_identical_hushes_overlap() {
  serve
  serve 1
  kind_overlaps hush '10.0.0.2:7001' 'b c a' all
  kind_overlaps hush '[fd00::2]:7001' 'a b' ''
  kind_overlaps hush '127.0.0.1:7001' 'b a' all
  kind_overlaps hush '[::1]:7001' 'a c b' ''
}

# No router refuses what a host sends to itself.
# tier: slow
test_identical_unreachable_faults_overlap() {
  serve
  kind_overlaps unreachable 10.0.0.2:7000 'a b' ''
  kind_overlaps unreachable 10.0.0.2:7000 'a c b' all
  kind_overlaps unreachable '[fd00::2]:7000' 'b a' all
  kind_overlaps unreachable '[fd00::2]:7000' 'b c a' ''
}

# reboots_overlap PEER ORDER
reboots_overlap() {
  local peer=$1 order=$2
  host=$(tr -d '[]' <<<"${peer%:*}")
  rm -f requests
  mkfifo requests
  ip netns exec n1 python3 -Iuc '
import socket, sys
clients = [socket.create_connection((sys.argv[1], 7000), 10) for _ in range(3)]
print("connected")
for client in clients:
    sys.stdin.readline()
    try: client.send(b"x"); print(client.recv(9))
    except ConnectionResetError: print("reset")' "$host" <>requests >client &
  eventually grep -q connected client
  for id in a b c; do hold $id rebooted "$peer" --netns n1; done
  resets=0
  for id in $order; do
    echo >requests
    eventually awk "/reset/ { n++ } END { exit n != $((++resets)) }" client
    shows rebooted "$peer"
    finish $id
  done
  rm client
}

# tier: slow
test_identical_reboots_overlap() {
  serve
  serve 1
  reboots_overlap 10.0.0.2:7000 'a b c'
  reboots_overlap '[::1]:7000' 'c b a'
  use_fallback
  reboots_overlap '[fd00::2]:7000' 'c b a'
  reboots_overlap 127.0.0.1:7000 'a b c'
}

identical_partitions_overlap() {
  nodes 2
  serve
  # An unresolved neighbour is asked only once a second, so a short probe would send nothing.
  traffic() {
    ip -n n1 neigh flush all
    shows dead-host 10.0.0.2:7000
    shows dead-host '[fd00::2]:7000'
  }
  overlap traffic partition n1 n2 --nodes nodes.toml
}

# tier: slow
test_identical_partitions_overlap_natively() {
  identical_partitions_overlap
}

# tier: slow
test_identical_partitions_overlap_with_the_fallback() {
  use_fallback
  identical_partitions_overlap
}

each_twin_counts_each_packet_once_wherever_it_is() {
  eventually reachable
  serve
  for place in "${PLACES[@]}"; do
    for fault in "dead-host 10.0.0.2:7000" "dead-process 10.0.0.2:7000" "lossy --percent 100 10.0.0.2:7000"; do
      for id in a b c; do hold $id $fault $place; done
      for _ in 1 2 3; do ip netns exec n1 bash -c 'echo >/dev/udp/10.0.0.2/7000'; done
      for id in c a b; do
        finish $id
        ends 0 hits $id
        says "matched 3 packets to the peer and 0 from it"
      done
    done
  done
}

# tier: slow
test_each_twin_counts_each_packet_once_wherever_it_is_natively() {
  each_twin_counts_each_packet_once_wherever_it_is
}

# tier: slow
test_each_twin_counts_each_packet_once_wherever_it_is_with_the_fallback() {
  use_fallback
  each_twin_counts_each_packet_once_wherever_it_is
}

each_twin_counts_what_a_local_process_sends() {
  eventually reachable
  as_server="setpriv --reuid 4242 --regid 4242 --clear-groups"
  mkfifo -m 666 hosts
  spawn 1 server $as_server /usr/bin/python3 -Ic 'if True:
          import socket
          listener = socket.create_server(("", 7000))
          while True:
              for host in open("hosts").read().split():
                  socket.socket(type=socket.SOCK_DGRAM).sendto(b"?", (host, 9))
              open("hosts", "w").close()'
  eventually ip netns exec n1 grep -qi ':1b58 ' /proc/net/tcp
  spawn 1 receiver python3 -Ic 'if True:
          import socket, time
          (receiver := socket.socket(type=socket.SOCK_DGRAM)).bind(("127.0.0.1", 9))
          time.sleep(600)'
  eventually ip netns exec n1 grep -qi ':0009 ' /proc/net/udp
  for id in a b c; do hold $id dead-process 127.0.0.1:7000 --netns n1; done
  sent=0
  for id in a c b; do
    echo 10.0.0.2 127.0.0.1 >hosts
    cat hosts
    finish $id
    ends 0 hits $id
    says "matched 0 packets to the peer and $((sent += 2)) from it"
  done
  ends 0 ip netns exec n2 nstat -asz UdpNoPorts
  [[ $said =~ UdpNoPorts\ +0 ]]
}

# tier: slow
test_each_twin_counts_what_a_local_process_sends_natively() {
  each_twin_counts_what_a_local_process_sends
}

# tier: slow
test_each_twin_counts_what_a_local_process_sends_with_the_fallback() {
  use_fallback
  each_twin_counts_what_a_local_process_sends
}

# tier: slow
test_a_twin_counts_the_connections_that_another_fault_drops() {
  serve
  for fault in "dead-host --connections new" "hung-process --backlog 0"; do
    for id in a b; do hold $id $fault 10.0.0.2:7000 --netns n1; done
    for _ in 1 2 3; do playdead probe --from n1 10.0.0.2:7000 --only poll-connect --timeout 100ms; done
    finish a
    finish b
  done
}

# tier: slow
test_injecting_a_twin_is_no_hit_for_the_first_fault() {
  ip -n n1 route add 10.9.0.0/24 via 10.0.0.2
  for fault in dead-host dead-process rebooted; do
    for peer in 10.0.0.2 10.9.0.1; do
      [ $fault != dead-process ] || peer+=:7000
      for id in a b; do hold $id $fault $peer --netns n1; done
      finish a 3
      finish b 3
    done
  done
}

commands_that_start_at_the_same_time_all_run() {
  nodes 2
  for fault in "dead-host 10.0.0.2 --netns n1" "partition n1 n2 --nodes nodes.toml" "dead-host 10.0.0.2 --netns n1 --at"; do
    for _ in 1 2 3; do
      at=
      [[ $fault != *--at ]] || at=$(date -u -d '3 seconds' +%FT%T.%NZ)
      for id in a b c d; do start $id $fault $at; done
      for id in a b c d; do runs $id; done
      is_intact
      for id in a b c d; do
        ip -n n1 neigh flush all
        ends 1 ip netns exec n1 ping -c1 -W0.1 10.0.0.2
        finish $id
      done
      has_suffixes ""
    done
  done
}

# tier: slow
test_commands_that_start_at_the_same_time_all_run_natively() {
  commands_that_start_at_the_same_time_all_run
}

# tier: slow
test_commands_that_start_at_the_same_time_all_run_with_the_fallback() {
  use_fallback
  commands_that_start_at_the_same_time_all_run
}

# tier: slow
test_flaps_slow_faults_and_delayed_faults_get_suffixes() {
  eventually reachable
  traffic() { ip netns exec n1 ping -c3 -i0.05 -W0.2 10.0.0.2 >/dev/null || true; }
  overlap traffic slow 10.0.0.2 --delay 5ms --netns n1
  overlap traffic flap dead-host 10.0.0.2 --down 1m --up 1s --netns n1
  hold a dead-host 10.0.0.2 --netns n1
  start b dead-host 10.0.0.2 --netns n1 --after 100ms
  eventually grep -q -- '-2)' b.log
  traffic
  finish a
  finish b
}

# tier: slow
test_only_a_derived_name_that_another_process_holds_changes() {
  fault="dead-host 10.0.0.9 --netns n1"
  hold a $fault --name one
  ends 1 playdead $fault --name one -- true
  says one
  finish a 3
  hold a $fault
  for _ in 1 2; do
    ends 0 playdead $fault --for 1m
    has_suffixes "1 2"
  done
  hold b $fault
  has_suffixes "1 2 3"
  finish a 3
  hold a $fault
  has_suffixes "1 2 3"
  finish a 3
  finish b 3
}

# tier: slow
test_identical_remote_faults_overlap_and_may_start_at_the_same_time() {
  use_remote_nodes
  traffic() {
    ip -n n1 neigh flush all
    ends 1 ip netns exec n1 ping -c1 -W0.1 10.0.0.2
    is_intact
  }
  for fault in "dead-host 10.0.0.2 --node n1" "partition n1 n2"; do
    overlap traffic $fault --nodes nodes.toml
    for id in a b c; do start $id $fault --nodes nodes.toml; done
    for id in a b c; do runs $id; done
    has_suffixes "1 2 3"
    for id in a b c; do
      traffic
      finish $id
    done
    for _ in 1 2; do
      ends 0 playdead $fault --nodes nodes.toml --for 1m
      has_suffixes 1
    done
    playdead heal --no-require-hits --nodes nodes.toml
  done
}
