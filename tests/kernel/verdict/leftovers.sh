#!/usr/bin/env bash
# Packets that match a fault although no program meets it.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kernel/verdict/programs.sh"

# A session commits within the 40 ms for which the client's kernel delays its ACK.
# tier: slow
test_a_delayed_ack_is_no_hit() {
  client_and_server
  tell client 's = Session()'
  for host in 10.0.0.2 fd00::2; do
    for fields in '' "scope='process:${pids[client]}'" 'require_hits=False' 'netns="n2"' 'netns="n2", require_hits=False' \
      'direction="to"' 'direction="from"'; do
      tell client "c = connect('$host'); s.inject('dead-host', '$host', $fields); wait(); s.end('untested'); abort(c)"
    done
  done
}

# On a slow link, the kernel delays the ACKs of a stream for up to a round trip.
# tier: slow
test_a_delayed_ack_on_a_slow_link_is_no_hit() {
  client_and_server
  tell server 'serve(81, send_events)'
  hold slow 10.0.0.1 --netns n2 --delay 80ms
  tell client "s = Session(); c = socket.create_connection(('10.0.0.2', 81))"
  tell client "await_events(c); s.inject('dead-host', '10.0.0.2'); wait(1.5); s.end('untested'); abort(c)"
  release
}

# tier: slow
test_a_delayed_ack_on_loopback_is_no_hit_of_any_kind() {
  ip link set lo up
  program '' server
  program '' client
  tell server 'serve(80)'
  tell client 's = Session()'
  for kind in dead-host hung-process hush rebooted; do
    for fields in '' "scope='process:${pids[client]}'" 'require_hits=False'; do
      tell client "c = connect('127.0.0.1'); s.inject('$kind', '127.0.0.1:80', $fields); wait()"
      tell client "s.end('untested', later=True); s.reply('outcome', key='k', heal=True); abort(c)"
    done
  done
}

# An earlier fault has kept the close from the server, so the client's kernel still repeats it.
# tier: slow
test_a_socket_that_was_closed_before_is_no_hit() {
  client_and_server
  closed_before() {
    tell client "c = connect('$host'); wait(0.1)"
    playdead dead-host "$peer:80" --netns n2 --name earlier
    tell client 'c.sendall(b"lost"); c.close()'
    hold_here dead-host "$peer:80" --name later
    playdead heal --no-require-hits earlier --netns n2
    # shellcheck disable=SC2086 # The namespace's flags.
    [[ $where = *scope* ]] || eventually has_raw_counts ${where:-}
    is_untested
  }
  each_view closed_before
}

test_data_for_a_socket_that_is_gone_is_no_hit() {
  client_and_server
  tell client "c = connect('10.0.0.2'); wait(0.1)"
  playdead dead-host 10.0.0.2:80 --netns n1 --name earlier
  tell client 'abort(c)'
  tell server 'accepted[-1].sendall(b"late")'
  hold dead-host 10.0.0.2:80 --netns n1 --name later --replace
  eventually has_raw_counts --netns n1
  is_untested
}

test_a_request_that_was_stuck_before_is_no_hit() {
  client_and_server
  tell client "c = connect('10.0.0.2'); wait(0.1)"
  playdead dead-host 10.0.0.2:80 --netns n1 --name earlier
  tell client 'c.sendall(b"stuck"); wait()'
  hold dead-host 10.0.0.2:80 --netns n1 --name later --replace
  eventually has_raw_counts --netns n1
  is_untested
}

# tier: slow
test_a_close_that_no_program_reads_is_no_hit() {
  client_and_server
  idle_pool() {
    for how in fin reset; do
      tell client "c = connect('$host')"
      hold_here dead-process "$peer:80" --open-connections $how
      is_untested
      says '1 open connection closed'
      tell client 'abort(c)'
    done
  }
  each_view idle_pool
}

# tier: slow
test_a_servers_idle_timeout_is_no_hit() {
  client_and_server
  idle_timeout() {
    for fault in "dead-host $host" "hung-process $peer:80" "slow $peer:80 --delay 1ms"; do
      tell client "c = connect('$host')"
      # shellcheck disable=SC2086 # A kind, a peer and flags.
      hold_here $fault
      tell server 'accepted[-1].shutdown(socket.SHUT_RDWR); wait(0.05)'
      is_untested
      says 'that a program caused or noticed'
      tell client 'abort(c)'
    done
  }
  each_view idle_timeout
}

# tier: slow
test_closing_a_connection_that_an_earlier_fault_has_ended_is_no_hit() {
  client_and_server
  ended_before() {
    tell client "c = connect('$host')"
    hold_here dead-process "$peer:80"
    is_untested
    hold_here dead-process "$peer:80"
    tell client 'c.close(); wait(0.05)'
    is_untested
  }
  each_view ended_before
}

test_the_arp_of_a_command_that_reaches_the_healthy_server_is_no_hit() {
  client_and_server
  ip addr add fd00::254/64 dev br0 nodad
  for host in 10.0.0.2 fd00::2; do
    ends 3 playdead dead-host $host --netns n1 --require-hits -- \
      python3 -Ic "import socket; socket.create_connection(('$host', 80))"
    says 'matched no packets' 'add --inside'
  done
}

test_a_broadcast_that_reaches_a_dead_host_is_no_hit() {
  client_and_server
  nodes 2
  hold dead-host n2 --nodes nodes.toml
  tell client 'u = socket.socket(type=socket.SOCK_DGRAM); u.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)'
  tell client 'u.sendto(b"anyone", ("10.0.0.255", 9))'
  eventually has_raw_counts --netns n2
  is_untested
}

# tier: slow
test_keepalives_of_an_idle_connection_and_their_arp_are_no_hits() {
  client_and_server
  ip netns exec n1 sysctl -q net.ipv4.neigh.eth0.{base_reachable_time_ms=100,delay_first_probe_time=0,retrans_time_ms=100}
  ip netns exec n1 sysctl -q net.ipv4.tcp_keepalive_{time=1,intvl=1,probes=100}
  for where in '--netns n1' '--netns n2' ''; do
    tell client "c = connect('10.0.0.2'); c.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)"
    hold_here dead-host 10.0.0.2
    eventually sh -c 'ip -n n1 neigh show 10.0.0.2 | grep -q INCOMPLETE'
    is_untested
    tell client 'abort(c)'
    ip -n n1 neigh flush all
  done
}

# Planning a fault that forges packets pings a routed peer to count the hops.
test_the_ping_of_another_injection_is_no_hit() {
  client_and_server
  ip -n n2 addr add 10.1.0.2/32 dev lo
  ip -n n1 route add 10.1.0.2 via 10.0.0.2
  hold dead-host 10.1.0.2 --netns n1
  playdead dead-process 10.1.0.2:80 --netns n1 --dry-run >/dev/null
  playdead dead-process 10.1.0.2:80 --netns n1 --name other --for 1s
  has_raw_counts --netns n1
  is_untested
  ends 0 playdead dead-host 10.1.0.2 --netns n1 --inside --privileged --require-hits -- sh -c '! ping -c1 -W0.2 10.1.0.2'
}

# tier: slow
test_a_servers_connection_to_itself_is_no_hit() {
  client_and_server
  tell server '
def redial():
    while True:
        with contextlib.suppress(OSError), socket.create_connection(("10.0.0.2", 80)) as own:
            while own.sendall(b"ping") is None and own.recv(100):
                wait(0.05)
        wait(0.05)
threading.Thread(target=redial, daemon=True).start()'
  for kind in dead-process hung-process dead-host; do
    tell server 'wait(1)'
    hold $kind 10.0.0.2:80 --netns n2
    eventually has_raw_counts --netns n2
    is_untested
  done
}

# tier: slow
test_an_idle_etcd_does_not_test_itself() {
  hosts 1
  start_etcd 1 1
  eventually curl -sf 10.0.0.1:2379/v3/kv/range -d '{"key":"YQ=="}'
  for kind in dead-process hung-process; do
    ends 3 playdead $kind --netns n1 :2379 --require-hits -- sleep 2
  done
  ends 0 playdead dead-process --netns n1 :2379 --require-hits -- sh -c '! curl -s 10.0.0.1:2379/health'
}

# It listens only on 127.0.0.1, and redials itself at both addresses of localhost.
# tier: slow
test_an_etcd_that_redials_itself_at_another_address_does_not_test_itself() {
  ip link set lo up
  printf '127.0.0.1 localhost\n::1 localhost\n' >hosts
  mount --bind hosts /etc/hosts
  daemon etcd.log etcd --data-dir /run/etcd
  eventually curl -sf 127.0.0.1:2379/v3/kv/range -d '{"key":"YQ=="}'
  ends 3 playdead dead-process "pid:$daemon_pid" --require-hits -- sleep 4
  says 'that a program caused or noticed'
}

test_a_dead_servers_own_connects_and_datagrams_count_only_for_a_program_that_listens() {
  ip link set lo up
  program '' server
  program '' other
  tell server 'serve(7000)'
  for kind in dead-process hung-process; do
    for type in STREAM DGRAM; do
      hold $kind 127.0.0.1:7000
      tell server "contact('::1', socket.SOCK_$type)"
      is_untested
      says 'that a program caused or noticed'

      hold $kind 127.0.0.1:7000
      tell other "s = bind('::1', socket.SOCK_$type)"
      tell server "contact('::1', socket.SOCK_$type)"
      release 0
      says "tested: hit by python3 (pid ${pids[other]});"
      tell other 's.close()'
    done
  done
}

# has_recorded_data NAMESPACE: the counters of a partition also include neighbour discovery.
has_recorded_data() {
  ip netns exec "$1" nft -j list sets | jq -e '[.nftables[].set | select(.name == "hit_data4").elem[]?] | length > 0'
}

# leave_server_retransmitting ADDRESS: the client is gone, and the server has not learned of that.
leave_server_retransmitting() {
  tell client "c = connect('$1'); wait(0.1)"
  playdead dead-host 10.0.0.1 --netns n2 --name earlier
  tell client 'abort(c)'
  tell server 'accepted[-1].sendall(b"late"); wait(0.3)'
}

test_data_for_an_earlier_client_is_no_hit_of_a_partition_through_a_router() {
  client_and_server
  sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.{all,br0}.send_redirects=0
  ip -n n1 route add 10.0.0.2 via 10.0.0.254
  ip -n n2 route add 10.0.0.1 via 10.0.0.254
  nodes 2
  leave_server_retransmitting 10.0.0.2
  hold partition n1 n2 --nodes nodes.toml
  playdead heal --no-require-hits earlier --netns n2
  eventually has_recorded_data n1
  is_untested

  hold partition n1 n2 --nodes nodes.toml
  tell client "try_to_connect('10.0.0.2')"
  release 0
}

# tier: slow
test_data_for_an_earlier_client_is_no_hit_on_a_host_with_nat() {
  client_and_server
  ip -n n1 route add 10.9.9.9 dev eth0
  ip netns exec n1 nft 'add table ip engine; add chain ip engine out { type nat hook output priority -100; }
    add rule ip engine out ip daddr 10.9.9.9 dnat to 10.0.0.2'
  for address in 10.0.0.2 10.9.9.9; do
    leave_server_retransmitting $address
    hold dead-host 10.0.0.2:80 --netns n1
    playdead heal --no-require-hits earlier --netns n2
    eventually has_raw_counts --netns n1
    is_untested

    tell client "s = Session(); c = connect('$address'); s.inject('dead-host', '10.0.0.2:80'); wait(); s.end('untested')"
    tell client "abort(c); c = connect('$address')"
    hold dead-host 10.0.0.2:80 --netns n1
    tell server 'accepted[-1].sendall(b"event"); wait(0.05)'
    release 0
    says "tested: hit by python3 (pid ${pids[client]})"
    tell client 'abort(c)'
  done
}

test_an_earlier_clients_request_is_no_hit_of_a_partition() {
  client_and_server
  nodes 2
  tell client "c = connect('10.0.0.2')"
  hold partition n1 n2 --nodes nodes.toml
  tell client 'c.sendall(b"lost"); wait(0.1); c.close()'
  playdead dead-host 10.0.0.1 --netns n2 --direction from --proto tcp --name earlier
  release 0

  hold partition n1 n2 --nodes nodes.toml
  playdead heal --no-require-hits earlier --netns n2
  eventually has_recorded_data n2
  is_untested
}
