#!/usr/bin/env bash
# `dead-process` beside a process that is really killed, from wherever the rule is written.

source "$TESTS/kit/src/cluster.sh"

# serve_beside_twin_network PYTHON
# The namespace `a-twin` is searched before n1 and n2. It has their addresses, and a connection between them.
# A process in n2 listens as `server`, and then runs the Python code `serve`.
serve_beside_twin_network() {
  hosts 2
  ip netns add a-twin
  printf 'link set lo up\naddr add 10.0.0.1 dev lo\naddr add 10.0.0.2 dev lo\n' | ip -n a-twin -batch -
  ip netns exec a-twin python3 -Ic 'import socket, time
server = socket.create_server(("10.0.0.2", 7000))
kept = socket.create_connection(("10.0.0.2", 7000), source_address=("10.0.0.1", 40000)), server.accept()
open("twin.ready", "w")
time.sleep(600)' &
  eventually test -e twin.ready
  spawn 2 server python3 -Ic 'import socket, time
server = socket.create_server(("10.0.0.2", 7000))
open("server.ready", "w")
'"$1"'
time.sleep(600)'
  eventually test -e server.ready
}

test_unread_data_is_found_although_another_network_has_an_identical_connection() {
  serve_beside_twin_network 'kept = server.accept(), server.accept(); open("server.accepted", "w")'
  ends 0 ip netns exec n1 python3 -Ic 'import os, socket, subprocess, time
clients = [socket.create_connection(("10.0.0.2", 7000), 10, ("10.0.0.1", port)) for port in (40000, 40001)]
for client in clients: client.send(b"never read")
while not os.path.exists("server.accepted"): time.sleep(0.01)
subprocess.run([os.environ["PLAYDEAD"], "dead-process", "10.0.0.2:7000"], check=True)
def outcome(client):
    try: return client.recv(9) or "eof"
    except ConnectionResetError: return "reset"
print("sees", *map(outcome, clients))'
  says 'sees reset reset'
}

test_outgoing_connections_are_found_although_another_network_has_an_identical_connection() {
  serve_beside_twin_network 'kept = server.accept(), socket.create_connection(("10.0.0.1", 5432))'
  ends 0 ip netns exec n1 python3 -Ic 'import os, socket, subprocess
service = socket.create_server(("10.0.0.1", 5432))
client = socket.create_connection(("10.0.0.2", 7000), source_address=("10.0.0.1", 40000))
incoming, _ = service.accept()
subprocess.run([os.environ["PLAYDEAD"], "dead-process", "10.0.0.2:7000"], check=True)
incoming.settimeout(10)
print("sees", incoming.recv(9) or "eof")'
  says 'sees eof'
}
