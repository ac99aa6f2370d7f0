#!/usr/bin/env bash
# `pick` finds the member that a background command uses.

source "$TESTS/kit/src/cluster.sh"

hosts 3
nodes 2 'check = "tcp", client-port = 7000'
echo 'nodes.app.netns = "n3"' >>nodes.toml

# The server sends a stream to a client that asks for one.
cat >server.py <<'END'
import socket, socketserver, time
class Handler(socketserver.BaseRequestHandler):
    def handle(self):
        if self.request.recv(1):
            while True:
                self.request.sendall(b"x" * 100)
                time.sleep(0.1)
socketserver.ThreadingTCPServer.address_family = socket.AF_INET6
socketserver.ThreadingTCPServer(("::", 7000), Handler).serve_forever()
END
for i in 1 2 3; do ip -n "n$i" addr add "fd00::$i/64" dev eth0 nodad; done
for i in 1 2; do spawn $i server /usr/bin/python3 server.py; done
becomes "n1:yes/.* n2:yes/"

# pick_for COMMAND: runs the command on this host, and writes the member that it uses to the file `picked`.
pick_for() {
  scenario "name = 'app', run = { background = true, keeps-running = true, command = '$1' }" \
    'pick = { as = "member", used-by = "app" }' 'fault = "dead-host {{member}} --node app --no-require-hits"' \
    'run.command = "echo {{member}} >picked"'
}

test_the_member_that_sends_data_is_found_in_another_session_and_namespace() {
  echo 'exec 3<>/dev/tcp/10.0.0.1/7000 4<>/dev/tcp/fd00::2/7000; echo >&4; cat <&4' >client
  ends 0 pick_for 'setsid -w ip netns exec n3 bash client'
  says '"app" uses n2 (bytes received in 3 s: 0 from n1, ' "dead-host n2 --node app --no-require-hits: ok"
  [ "$(cat picked)" = n2 ]
}

test_the_only_connected_member_is_found_although_another_program_is_busy() {
  daemon /run/other.log bash -c 'exec 3<>/dev/tcp/10.0.0.2/7000; echo >&3; exec cat <&3'
  ends 0 pick_for 'sleep 1; bash -c "sleep 987 3<>/dev/tcp/10.0.0.1/7000"'
  [ "$(cat picked)" = n1 ]
}

test_an_unclear_member_is_not_guessed() {
  ends 1 pick_for 'bash -c "sleep 987 3<>/dev/tcp/10.0.0.1/7000 4<>/dev/tcp/10.0.0.2/7000"'
  says "cannot tell which member the command uses (bytes received in 3 s: 0 from n1, 0 from n2)"
  ends 1 scenario "name = 'app', run = { background = true, command = 'true' }" 'pick = { as = "member", used-by = "app" }' \
    'run.command = "echo {{member}} >picked"'
  says "the command has exited"
  [ ! -e picked ]

  nodes 2
  ends 2 pick_for true
  says "no node has a health check"
}
