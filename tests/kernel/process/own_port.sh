#!/usr/bin/env bash
# `:PORT` without a target: the server on that port in playdead's own namespace.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/sudo.sh"

# A dual-stack server on port 8000, an IPv4 loopback server on 8001, and the outside client n1.
start_servers() {
  hosts 1
  ip addr add fd00::254/64 dev br0 nodad
  ip -n n1 addr add fd00::1/64 dev eth0 nodad
  daemon /run/http-8000.log python3 -m http.server --bind :: 8000
  daemon /run/http-8001.log python3 -m http.server --bind 127.0.0.9 8001
  eventually ip netns exec n1 curl -s '[fd00::254]:8000'
  eventually curl -s 127.0.0.9:8001

  # all_clients CODE TIMEOUT: curl exits with this code at every address of port 8000.
  all_clients() {
    local host clients=()
    for host in 127.0.0.1 127.0.1.1 '[::1]' 10.0.0.254 '[fd00::254]'; do
      ends "$1" curl -sm "$2" "$host:8000" &
      clients+=($!)
    done
    for host in 10.0.0.254 '[fd00::254]'; do
      ends "$1" ip netns exec n1 curl -sm "$2" "$host:8000" &
      clients+=($!)
    done
    for client in "${clients[@]}"; do wait "$client"; done
  }
}

# tier: slow
test_the_server_fails_at_all_its_addresses_for_local_and_outside_clients() {
  start_servers
  for case in 'dead-host 28 0.5' 'hung-process 28 0.5' "dead-process 7 $DEADLINE"; do
    read -r kind code timeout <<<"$case"
    ends 0 as_tester playdead "$kind" :8000
    all_clients "$code" "$timeout"
    ends 0 curl -s 127.0.0.9:8001
    [ "$kind" != dead-process ] || ends 0 playdead probe :8000 --only connect --expect dead-process
    ends 3 playdead heal --no-require-hits :8001
    ends 3 playdead heal --no-require-hits .
    ends 0 playdead heal --no-require-hits :8000
    has_no_rules
  done
  all_clients 0 "$DEADLINE"
  ends 7 playdead dead-process :8001 --require-hits -- curl -s 127.0.0.9:8001
  ends 0 playdead dead-host :8000-8001 --except :8001 --no-require-hits -- curl -sm "$DEADLINE" 127.0.0.9:8001
  ends 0 playdead unreachable :8000 --dry-run
  says 'no effect on loopback'
}

# tier: slow
test_a_sudo_session_of_the_python_client_takes_it_with_and_without_a_scope() {
  start_servers
  cp -r "$REPOSITORY/clients/python/playdead" .
  ends 0 as_tester /usr/bin/python3 -B -c '
import socket, subprocess, playdead
def is_refused(family, host):
    with socket.socket(family) as client:
        return client.connect_ex((host, 8000)) == 111
other = subprocess.Popen(["sh", "-c", "read go; curl -so /dev/null localhost:8000"], stdin=subprocess.PIPE)
with playdead.Session(require_hits=True) as session:
    with session.dead_process(":8000"):
        assert is_refused(socket.AF_INET, "127.0.0.1") and is_refused(socket.AF_INET6, "::1")
    with session.dead_process(":8000", scope=f"pid:{other.pid}"):
        assert not is_refused(socket.AF_INET, "127.0.0.1")
        other.communicate(b"\n")
        assert other.returncode == 7
'
  ends 7 as_tester playdead dead-process :8000 --scope command -- curl -s localhost:8000
}

test_without_a_peer_a_named_namespace_fails_itself_unless_it_is_the_hosts() {
  hosts 1
  nodes 1
  ip addr add fd00::254/64 dev br0 nodad
  ip -n n1 addr add fd00::1/64 dev eth0 nodad
  spawn 1 http python3 -m http.server --bind :: 8000
  eventually curl -s '[fd00::1]:8000'
  for host in 10.0.0.1 '[fd00::1]'; do
    for target in '--netns n1' '--netns /run/netns/n1' '--node n1 --nodes nodes.toml'; do
      ends 7 playdead dead-process $target -- curl -s "$host:8000"
    done
    ends 28 playdead dead-host --netns n1 -- curl -sm 0.5 "$host:8000"
    ends 0 playdead dead-host --netns n1 --except :8000 --no-require-hits -- curl -s "$host:8000"
  done
  ends 0 playdead session <<<'{"do":"inject","kind":"dead-host","netns":"n1","require-hits":false}'
  says '"name":"dead-host'

  ends 2 playdead dead-host --netns /proc/self/ns/net
  says 'the whole host would fail'
}

# tier: slow
test_a_port_without_a_server_is_refused_and_so_is_the_callers_ssh_port() {
  start_servers
  for line in 'dead-host :8002' 'dead-host :8000 :8002' 'probe :8002' 'dead-host :8000 --netns n1'; do
    ends 2 playdead $line
    says 'nothing listens on :800' HOST:800
  done
  ends 0 playdead session <<<'{"do":"inject","kind":"dead-host","peers":[]}'
  says 'at least one peer'

  daemon /run/http-22.log python3 -m http.server --bind :: 22
  eventually curl -s localhost:22
  for ends in '10.0.0.1 10.0.0.254' 'fd00::1 fd00::254'; do
    read -r client server <<<"$ends"
    ip netns exec n1 python3 -c "import socket, signal
login = socket.create_connection(('$server', 22), source_address=('$client', 50000)); signal.pause()" &
    eventually sh -c "ss -Htn state established sport = :22 | grep -F '$client' | grep -q :50000"
    over_ssh() { SSH_CONNECTION="$client 50000 $server 22" as_tester playdead "$@"; }
    for line in 'dead-host :22' 'dead-process :22' 'slow :1-9000 --delay 1s'; do
      ends 2 over_ssh $line -- true
      says 'would cut off the SSH connection'
    done
    ends 0 over_ssh session <<<'{"do":"inject","kind":"dead-host","peers":":22"}'
    says 'would cut off the SSH'
    ends 0 over_ssh dead-host :1-9000 --except :22 --no-require-hits -- true
    ends 0 over_ssh dead-host :22 --allow-lockout --no-require-hits -- true
  done
  has_no_rules
}

test_losing_all_addresses_ends_a_fault_early_unless_its_peers_are_on_loopback() {
  hosts 1
  for case in '127.0.0.9 0' '10.0.0.1 3'; do
    read -r peer code <<<"$case"
    ip address replace 10.0.0.254/24 dev br0
    ends "$code" playdead dead-host "$peer" --require-hits --privileged -- \
      bash -c "echo >/dev/udp/$peer/9; ip address flush dev br0"
  done
  says 'lost its addresses'
}
