#!/usr/bin/env bash
# Faults in a namespace that masquerades or redirects traffic.

source "$TESTS/kit/src/cluster.sh"

# The script's namespace is the node, n1 is a client, and n2 serves 10.96.0.1:80 on its port 2379.
hosts 2
sysctl -qw net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=1
for n in n1 n2; do ip -n $n route add default via 10.0.0.254; done
nft -f - <<END
table ip nat {
  chain pre { type nat hook prerouting priority -100; ip daddr 10.96.0.1 meta l4proto { tcp, udp } dnat to 10.0.0.2:2379; }
  chain post { type nat hook postrouting priority 100; }
}
END
cat >server.py <<END
import socket
listener = socket.create_server(("", 2379))
datagrams = socket.socket(type=socket.SOCK_DGRAM)
datagrams.bind(("", 2379))
while True:
    print(datagrams.recv(99).decode(), flush=True)
END
cat >client.py <<END
import socket, sys
client = socket.socket(type=getattr(socket, sys.argv[1]))
client.settimeout(1)
try:
    client.connect(("10.96.0.1", 80))
    if sys.argv[2:]:
        client.send(sys.argv[2].encode())
        client.recv(1)
    print("connected")
except OSError as error:
    print(type(error).__name__)
END
client() { ip netns exec n1 /usr/bin/python3 client.py "$@"; }
is_served() { client SOCK_STREAM | grep connected >/dev/null; }
spawn 2 server /usr/bin/python3 server.py
eventually is_served

# tier: slow
test_a_dead_process_on_a_bridge_refuses_through_a_service() {
  refused() { for request in SOCK_STREAM "SOCK_DGRAM x"; do
    ends 0 client $request
    says ConnectionRefusedError
  done; }
  for masquerade in no yes; do
    [ $masquerade = no ] || nft add rule ip nat post ct status dnat masquerade
    for options in "" "--with 10.0.0.1"; do
      playdead dead-process 10.0.0.2:2379 $options
      refused
      playdead heal --no-require-hits
      eventually is_served
    done
  done
  signal KILL 2
  eventually has_no_listener 2
  refused
}

# tier: slow
test_a_dead_host_on_a_bridge_receives_nothing_through_a_service() {
  for masquerade in no yes; do
    [ $masquerade = no ] || nft add rule ip nat post ct status dnat masquerade
    for options in "" "--with 10.0.0.1"; do
      playdead dead-host 10.0.0.2 $options
      ends 0 client SOCK_DGRAM "leaked with masquerade=$masquerade $options"
      says TimeoutError
      playdead heal --no-require-hits
      eventually is_served
    done
  done
  client SOCK_DGRAM healed
  eventually grep -q healed /run/n2-server.log
  ends 1 grep leaked /run/n2-server.log
}
