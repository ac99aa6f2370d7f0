#!/usr/bin/env bash
# Drills of release f8d0fa19. They judge gaps and stuck connections.

drill=(drill --node n1 --inside --json)
limits=(--down 5s --recover-within 1m --timeout 1m --settle 3s)
get='curl -so /dev/null 10.0.0.2'

record "${drill[@]}" n2 --max-gap 5s --stuck-within 20s --dry-run -- true
record "${drill[@]}" n2:81 --kinds dead-process -- sleep infinity 3>&1 | jq -cn 'input | .stdout |= {outcome}' >&3

# The first client is down throughout the fault, and the second moves to n3.
failover=("${drill[@]}" leader "${limits[@]}" --kinds dead-process --judge exit-code --max-gap 5s)
record "${failover[@]}" -- sh -c "$get"
record "${failover[@]}" -- sh -c "$get || curl -so /dev/null 10.0.0.3"

# This client of an echo server has no timeout, so its connection is stuck until the heal. Its port differs in each run.
ip netns exec n2 /usr/bin/python3 -c 'import socketserver as s
class Echo(s.StreamRequestHandler):
    def handle(self):
        for line in self.rfile: self.wfile.write(line)
s.ThreadingTCPServer(("", 7), Echo).serve_forever()' &
server=$!
trap 'kill $server' EXIT
eventually bash -c ': <>/dev/tcp/10.0.0.2/7'
record "${drill[@]}" n2:7 "${limits[@]}" --kinds dead-host --notice-within 3s --stuck-within 1s -- \
  bash -c 'exec 7<>/dev/tcp/10.0.0.2/7; while echo >&7 && read -ru 7; do echo ok; sleep 0.1 7>&-; done' 3>&1 |
  jq -cn 'input | .stdout |= (.rounds[1] | {result, stuck: .stuck | map(del(.local))})' >&3
