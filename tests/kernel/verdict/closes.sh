#!/usr/bin/env bash
# A client that closes its socket during a fault. It would often have done the same without the fault.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kernel/verdict/programs.sh"

# tier: slow
test_an_idle_client_that_exits_is_no_hit_of_any_kind() {
  ip link set lo up
  daemon redis.log redis-server --port 6379 --save ''
  eventually redis-cli ping
  local idle='exec 3<>/dev/tcp/127.0.0.1/6379; until grep -q active log; do sleep 0.05; done; sleep 0.5'
  for fault in dead-host dead-process 'dead-process --open-connections reset' hung-process rebooted \
    'lossy --percent 100' 'slow --delay 1ms' 'dead-host --scope command' 'dead-process --scope command' \
    'flap dead-host --down 1m --up 1m'; do
    # shellcheck disable=SC2086 # A kind and flags.
    playdead $fault 127.0.0.1:6379 --after 500ms --require-hits -- bash -c "$idle" 2>log && fail "$(cat log)"
    grep -q 'nothing was tested' log || fail "$(cat log)"
  done
}

# tier: slow
test_an_idle_clients_close_is_no_hit() {
  client_and_server
  teardown() {
    for kind in dead-host dead-process; do
      tell client "c = connect('$host')"
      hold_here $kind "$peer:80"
      tell client 'c.close()'
      is_untested
    done
  }
  each_view teardown
}

test_a_close_after_reading_eof_counts() {
  client_and_server
  late_reader() {
    tell client "c = connect('$host')"
    hold_here dead-process "$peer:80"
    tell client 'wait(0.3); read_end(c); c.close()'
    release
    says "tested: hit by python3 (pid ${pids[client]})"
  }
  each_view late_reader
}

# tier: slow
test_a_subscriber_that_exits_at_the_close_counts() {
  ip link set lo up
  daemon redis.log redis-server --port 6379 --save ''
  eventually redis-cli ping
  for how in fin reset; do
    ends 0 playdead dead-process :6379 --open-connections $how --after 1s --require-hits -- sh -c '! redis-cli subscribe a'
    says 'tested: hit by redis-cli'
  done
}

# tier: slow
test_a_client_that_shuts_down_its_sending_side_and_waits_counts() {
  client_and_server
  half_close() {
    for kind in dead-host hung-process; do
      tell client "c = connect('$host')"
      hold_here $kind "$peer:80"
      tell client 'c.shutdown(socket.SHUT_WR); wait(0.05)'
      release
      tell client 'abort(c)'
    done
  }
  each_view half_close
}

# tier: slow
test_a_half_closed_client_that_gives_up_and_exits_counts() {
  ip link set lo up
  program '' server
  tell server 'serve(80)'
  ends 0 playdead dead-host :80 --after 1s --require-hits -- python3 -Ic '
import socket, time
client = socket.create_connection(("127.0.0.1", 80))
time.sleep(2)
client.shutdown(socket.SHUT_WR)
time.sleep(1.5)'
}

# The commit cannot wait for ACKs, so the client's last request may be older than the fault.
# tier: slow
test_a_busy_client_that_gives_up_counts_for_a_scheduled_fault() {
  client_and_server
  for host in 10.0.0.2 fd00::2; do
    tell client "thread = in_background(query_until_error, c := connect('$host')); c.settimeout(0.5)"
    hold dead-host $host --netns n1 --at "$(date -ud '+3 seconds' +%FT%T.%NZ)"
    tell client 'thread.join()'
    release
  done
}

# tier: slow
test_a_client_whose_keepalives_time_out_counts() {
  client_and_server
  ip netns exec n1 sysctl -q net.ipv4.tcp_keepalive_{time=1,intvl=1,probes=1}
  for where in '--netns n2' '--netns n1'; do
    tell client "c = connect('10.0.0.2'); c.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)"
    hold_here dead-host 10.0.0.2:80
    tell client 'select.select([c], [], []); c.close()'
    release
  done
}

# tier: slow
test_an_idle_client_that_closes_before_its_keepalives_time_out_is_no_hit() {
  client_and_server
  ip netns exec n1 sysctl -q net.ipv4.tcp_keepalive_{time=1,intvl=1,probes=100}
  for where in '--netns n2' '--netns n1'; do
    tell client "pool = closed, aborted, unread = [connect('10.0.0.2') for _ in range(3)]"
    tell client 'unread.send(b"ping"); select.select([unread], [], [])'
    tell client 'for c in pool: c.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)'
    hold_here dead-host 10.0.0.2:80
    tell client 'wait(2); closed.close(); abort(aborted); unread.close()'
    is_untested
  done
}
