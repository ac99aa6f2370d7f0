#!/usr/bin/env bash
# Linux gives the same source port to connections with different destinations, whichever programs open them.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kernel/verdict/programs.sh"

# The program `failing` on port 81 and its bystander `server` are in n2. Port 80 echoes on each host.
start_programs() {
  client_and_server
  program 2 failing
  program 3 third
  tell failing 'serve(81)'
  tell client 'serve(80)'
  tell third 'serve(80)'
  cat >nodes.toml <<'END'
nodes.failing = { netns = "n2", client-port = 81 }
nodes.server = { netns = "n2", client-port = 80 }
END
  port=45000
}

add_dnat() {
  ip netns exec n2 nft -f - <<'END'
table ip service {
  chain output { type nat hook output priority -100; ip daddr 10.0.0.99 dnat to 10.0.0.1; }
}
END
}

# connect_both OWN_HOST OTHER_HOST: both programs connect from one new port.
connect_both() {
  port=$((port + 1))
  tell failing "c = connect_from($port, '$1')"
  tell server "c = connect_from($port, '$2')"
}

# only_its_own_connection_hangs OTHER_HOST
only_its_own_connection_hangs() {
  tell failing 'assert not echoes(c, 0.3)'
  tell server 'assert echoes(c, 10); abort(c)'
  tell server "abort(connect_from($port, '$1'))"
}

# tier: slow
test_a_connection_with_the_source_port_of_the_failed_process_is_spared() {
  start_programs
  for lacks in '' cgroup; do
    for kind in dead-host hung-process; do
      for pair in '10.0.0.1 10.0.0.3' 'fd00::1 fd00::3' '127.0.0.1 127.0.0.2'; do
        connect_both $pair
        PLAYDEAD_KERNEL_LACKS=$lacks ends 0 playdead $kind failing --nodes nodes.toml
        only_its_own_connection_hangs "${pair#* }"
        ends 0 playdead heal --nodes nodes.toml
        tell failing 'assert c.recv(100) == b"ping"; abort(c)'
      done
    done
  done
}

# tier: slow
test_a_held_fault_spares_the_other_connection_and_reports_no_leak() {
  start_programs
  for fault in dead-host 'lossy --percent 100' 'slow --delay 20s'; do
    connect_both 10.0.0.1 10.0.0.3
    hold $fault failing --nodes nodes.toml
    only_its_own_connection_hangs 10.0.0.3
    release
    tell failing 'abort(c)'
  done
}

# tier: slow
test_the_connection_of_the_failed_process_is_recognized_after_dnat() {
  start_programs
  add_dnat
  for fault in dead-host 'slow --delay 20s'; do
    connect_both 10.0.0.99 10.0.0.3
    PLAYDEAD_KERNEL_LACKS=cgroup hold $fault failing --nodes nodes.toml
    only_its_own_connection_hangs 10.0.0.3
    release
    tell failing 'abort(c)'
  done
}

# tier: slow
test_a_half_closed_connection_is_recognized_after_dnat() {
  start_programs
  add_dnat
  tell client 'serve(82, lambda c: c.shutdown(socket.SHUT_WR))'
  for lacks in '' cgroup; do
    tell failing "c = socket.create_connection(('10.0.0.99', 82)); assert c.recv(1) == b''"
    PLAYDEAD_KERNEL_LACKS=$lacks hold dead-host failing --nodes nodes.toml
    tell failing 'c.sendall(b"ping")'
    tell client 'assert not select.select([accepted[-1]], [], [], 0.3)[0]'
    # The data is no hit, because the other end had closed before the fault.
    tell client "try_to_connect('10.0.0.2', 81)"
    release
    tell client 'assert accepted[-1].recv(100) == b"ping"'
    tell failing 'abort(c)'
  done
}

# The rules are on the bridge, and cannot see the sockets.
# tier: slow
test_a_process_in_another_namespace_loses_only_its_own_connection() {
  start_programs
  for pair in '10.0.0.1 10.0.0.3 10.0.0.2:81' 'fd00::1 fd00::3 [fd00::2]:81'; do
    read -r own other peer <<<"$pair"
    connect_both "$own" "$other"
    hold hung-process "$peer"
    only_its_own_connection_hangs "$other"
    release
    tell failing 'abort(c)'
  done
}

test_nft_accepts_the_rules_for_open_connections() {
  start_programs
  tell failing "connections = [connect('10.0.0.1'), connect('fd00::1')]"
  export PLAYDEAD_KERNEL_LACKS=cgroup
  playdead dead-host failing --nodes nodes.toml --dry-run | ip netns exec n2 nft --check -f -
  ends 0 playdead dead-host failing --nodes nodes.toml
  ip netns exec n2 nft list ruleset >saved.nft
  grep -q 'set connections6' saved.nft
  ends 0 playdead heal --nodes nodes.toml --no-require-hits
  ip netns exec n2 nft --check -f saved.nft
}
