#!/usr/bin/env bash
# The script's namespace is a Kubernetes node. n1 and n2 are clients, and n3 and n4 are the backends of a Service.

cat >server.py <<'END'
"""Logs each request and replies with this server's name."""
import socket, sys, threading
def serve(client):
    while request := client.recv(99):
        print(request.decode(), flush=True)
        client.send(sys.argv[1].encode())
def serve_datagrams():
    datagrams = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
    datagrams.bind(("::", 8080))
    while True:
        request, client = datagrams.recvfrom(99)
        print(request.decode(), flush=True)
        datagrams.sendto(sys.argv[1].encode(), client)
threading.Thread(target=serve_datagrams).start()
listener = socket.create_server(("::", 8080), family=socket.AF_INET6, dualstack_ipv6=True)
while True:
    threading.Thread(target=serve, args=[listener.accept()[0]]).start()
END
cat >client.py <<'END'
"""Sends one request and prints the reply. With `wait`, it then prints how the connection ends."""
import os, socket, sys
mode, host, port, request = sys.argv[1:]
client = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, 2 if mode == "udp" else 1)
# The kernel can reuse a port at once, and conntrack would then choose the backend of the earlier connection.
client.bind(("", 10000 + os.getpid() % 20000))
# Long enough for one SYN retransmission.
client.settimeout(1.5)
try:
    client.connect((host, int(port)))
    if "TimeoutError" not in os.environ.get("EXPECTED", ""):
        client.settimeout(15)
    client.send(request.encode())
    print(client.recv(99).decode(), flush=True)
    if mode == "wait":
        client.settimeout(None)
        print(client.recv(99).decode() or "EOF")
except OSError as error:
    print(type(error).__name__)
END

# ask N ADDRESS PORT [MODE] [REQUEST]
ask() { ip netns exec "n$1" /usr/bin/python3 -IS client.py "${4:-tcp}" "$2" "$3" "${5:-hello}"; }

# service N [ADDRESS]: the sorted results of two connections, one for each backend.
service() { for _ in 1 2; do ask "$1" "${2:-10.96.0.1}" 80; done | sort | xargs; }

# is EXPECTED COMMAND...
is() {
  local got
  got=$(EXPECTED=$1 "${@:2}")
  [ "$got" = "$1" ] || { echo "${*:2} printed \"$got\" instead of \"$1\""; return 1; }
}

serve() { spawn "$1" server /usr/bin/python3 -IS server.py "n$1"; eventually is "n$1" ask 2 "10.0.0.$1" 8080; }

# node bridged|routed
node() {
  local i
  hosts 4
  sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1 net.ipv4.conf.all.send_redirects=0
  sysctl -qw net.bridge.bridge-nf-call-iptables=1 net.bridge.bridge-nf-call-ip6tables=1
  ip addr add fd00::254/64 dev br0 nodad
  for i in 1 2 3 4; do
    ip -n "n$i" addr add "fd00::$i/64" dev eth0 nodad
    printf 'route add default via 10.0.0.254\nroute add default via fd00::254\n' | ip -n "n$i" -batch -
    [ "$1" = routed ] || continue
    printf '%s\n' "link set p$i nomaster" "addr add 10.0.0.254/32 dev p$i" "route add 10.0.0.$i dev p$i" | ip -batch -
    ip -n "n$i" route add 10.0.0.254 dev eth0
    ip -n "n$i" route replace 10.0.0.0/24 via 10.0.0.254
  done
  serve 3
  serve 4
}

# Port 80 of the Service alternates between the backends, and port 81 always leads to n3.
publish() {
  ip route add 10.96.0.0/16 dev br0
  nft -f - <<'END'
table inet proxy {
  chain pre {
    type nat hook prerouting priority -100
    ip daddr 10.96.0.1 tcp dport 80 dnat ip to numgen inc mod 2 map { 0 : 10.0.0.3 . 8080, 1 : 10.0.0.4 . 8080 }
    ip6 daddr fd96::1 tcp dport 80 dnat ip6 to numgen inc mod 2 map { 0 : fd00::3 . 8080, 1 : fd00::4 . 8080 }
    ip daddr 10.96.0.1 meta l4proto { tcp, udp } th dport 81 dnat ip to 10.0.0.3:8080
  }
  chain post { type nat hook postrouting priority 100; }
}
END
}

masquerade() { nft add rule inet proxy post ct status dnat masquerade; }

node_faults() { playdead status --json | jq '[.faults[] | select(.place == "here")]'; }

# The kinds of the node's active faults.
on_node() { node_faults | jq -r '[.[] | select(.active) | .kind] | sort | join(" ")'; }

node_is_clean() { nft list tables | not grep playdead; }
