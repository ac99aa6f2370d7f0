#!/usr/bin/env bash
# `probe --expect` must not pass on observations that do not prove the expectation.

source "$TESTS/kit/src/cluster.sh"
hosts 2
nodes 2
ip -n n1 addr add fd00::1/64 dev eth0 nodad
ip -n n2 addr add fd00::2/64 dev eth0 nodad

# serve PORT STATEMENTS: a server in n2 runs the Python statements for each `client`, in a thread of its own.
serve() {
  spawn 2 "server$1" python3 -c '
import socket, sys, threading, time
listener = socket.create_server(("", int(sys.argv[1])), family=socket.AF_INET6, dualstack_ipv6=True)
while True:
    threading.Thread(target=exec, args=(sys.argv[2], {"client": listener.accept()[0], "time": time})).start()' "$@"
  eventually listens "$1"
}

listens() { ip netns exec n2 ss -Hltn "sport = $1" | grep . >/dev/null; }

# session_code REQUEST COMMAND...: prints the exit code in the reply of a session that COMMAND starts.
session_code() { "${@:2}" session <<<"$1" | jq '.. | .code? | numbers'; }

test_a_greeting_is_not_an_answer() {
  serve 25 'client.send(b"220 ready\r\n"); time.sleep(600)'
  for peer in 10.0.0.2:25 '[fd00::2]:25'; do
    ends 3 playdead probe "$peer" --netns n1 --expect alive
    says 'got "connected, acknowledged, no answer"' "220 ready"
  done
  ends 3 playdead probe 10.0.0.2:25 --only writing --expect alive
  ends 0 playdead probe 10.0.0.2:25 --only connect --expect hung-process
  ends 3 scenario 'expect.probe = "n2:25 --node n1 --only connect --expect alive"'
  [ "$(session_code '{"do":"probe","peers":"10.0.0.2:25","only":"connect","expect":"alive"}' playdead)" = 3 ]

  serve 26 'client.send(b"421 too many connections\r\n"); client.close()'
  ends 3 playdead probe 10.0.0.2:26 --only connect --expect alive
}

test_a_server_that_answers_is_alive_with_or_without_a_greeting() {
  serve 25 'client.send(b"220 ready\r\n"); client.recv(99); client.send(b"500 unknown\r\n"); time.sleep(600)'
  serve 7 'client.send(client.recv(99)); time.sleep(600)'
  for port in 25 7; do ends 0 playdead probe 10.0.0.2:$port --only connect --timeout 60s --expect alive; done
}

# tier: slow
test_without_a_ping_a_dead_host_and_a_hushed_process_are_inconclusive() {
  unprivileged() { setpriv --reuid nobody --regid nogroup --clear-groups "$PLAYDEAD" "$@"; }
  without_raw_sockets() { setpriv --bounding-set -net_raw "$PLAYDEAD" "$@"; }
  for prefix in "" "ip netns exec n1"; do $prefix sysctl -qw net.ipv4.ping_group_range="1 0"; done
  ends 0 unprivileged probe 10.0.0.2:80 --expect dead-process

  for fault in "dead-host 10.0.0.2" "hush 10.0.0.2:80"; do
    playdead $fault --for 1h
    for kind in hush dead-host; do
      ends 1 unprivileged probe 10.0.0.2:80 --expect $kind --timeout 200ms
      says "$kind: inconclusive" "the ping probe could not run"
    done
    ends 1 unprivileged probe 10.0.0.2:80 --expect hush --timeout 200ms --json
    jq -e '.verdict | .met == false and (.inconclusive | length > 0)' <<<"$said"
    ends 3 unprivileged probe 10.0.0.2:80 --expect alive --timeout 200ms
    ends 1 without_raw_sockets probe --timeout 200ms
    says inconclusive
    [ "$(session_code '{"do":"probe","peers":"10.0.0.2:80","timeout":"200ms","expect":"hush"}' without_raw_sockets)" = 1 ]
    playdead heal
  done

  echo 'steps = [{ fault = "dead-host n2 --node n1 --no-require-hits" }, { expect.probe = "n2:80 --node n1 --timeout 200ms --expect hush" }]' >hush.toml
  ends 3 without_raw_sockets run hush.toml --nodes nodes.toml --privileged
  says inconclusive
}

test_a_closed_udp_port_is_no_mismatch_of_a_fault_on_replies() {
  for peer in 10.0.0.2:80 '[fd00::2]:80'; do
    playdead dead-host "$peer" --direction from --netns n1
    ends 0 playdead probe --netns n1 --timeout 500ms
    says "dead-host: as expected" "UDP was not verified: $peer has no UDP server"
    playdead heal --no-require-hits --netns n1
  done

  playdead dead-host 10.0.0.2:80 --direction from --proto udp --netns n1
  ends 1 playdead probe --netns n1 --timeout 500ms
  says "inconclusive: UDP was not verified"

  spawn 2 udp python3 -c '
import socket
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(("", 80))
while True:
    server.sendto(*server.recvfrom(100))'
  eventually playdead probe --netns n1 --timeout 500ms
}
