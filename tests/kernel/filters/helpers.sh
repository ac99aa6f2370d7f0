#!/usr/bin/env bash
# The network of ports_and_exceptions.sh. n1, n2 and the router n3 (10.0.0.N, fd00::N) are on the bridge in the script's own
# namespace. n4 (10.1.0.4, fd01::4) is behind the router. Every host echoes TCP and UDP on ports 22, 53 and 80.

cat >echo.py <<'END'
import socket, threading

def tcp(listener):
    def echo(connection):
        while data := connection.recv(100):
            connection.send(data)
    while True:
        threading.Thread(target=echo, args=[listener.accept()[0]]).start()

def udp(server):
    while True:
        data, ancillary, _, client = server.recvmsg(100, 100)
        server.sendmsg([data], ancillary, 0, client)

for port in 22, 53, 80:
    server = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
    server.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
    server.bind(("::", port))
    threading.Thread(target=udp, args=[server]).start()
    listener = socket.create_server(("::", port), family=socket.AF_INET6, dualstack_ipv6=True)
    threading.Thread(target=tcp, args=[listener]).start()
END

cat >client.py <<'END'
import errno, os, socket, sys

expected = sys.argv[1]
for target in sys.argv[2:]:
    host, port = target.rsplit(":", 1)
    for kind in socket.SOCK_STREAM, socket.SOCK_DGRAM:
        client = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, kind)
        client.settimeout(0.15 if expected == "silence" else int(os.environ["DEADLINE"]))
        if expected == "EHOSTUNREACH":
            # UDP reports this error only with IP_RECVERR or IPV6_RECVERR.
            client.setsockopt(*((socket.IPPROTO_IPV6, 25) if ":" in host else (socket.IPPROTO_IP, 11)), 1)
        try:
            client.connect((host.strip("[]"), int(port)))
            client.send(b"echo")
            seen = client.recv(100).decode()
        except OSError as error:
            seen = errno.errorcode.get(error.errno, "silence")
        if seen != expected:
            sys.exit(f"{target} {kind.name}: {seen} instead of {expected}")
END

hosts 3
ip netns add n4
ip -n n3 link add eth1 up type veth peer name eth0 netns n4
printf 'addr add 10.1.0.3/24 dev eth1\naddr add fd01::3/64 dev eth1 nodad\n' | ip -n n3 -batch -
ip netns exec n3 sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1
printf '%s\n' 'link set lo up' 'link set eth0 up' 'addr add 10.1.0.4/24 dev eth0' 'addr add fd01::4/64 dev eth0 nodad' \
  'route add default via 10.1.0.3' 'route add default via fd01::3' | ip -n n4 -batch -
for i in 1 2 3; do ip -n "n$i" addr add "fd00::$i/64" dev eth0 nodad; done
for i in 1 2; do printf 'route add default via %s\n' 10.0.0.3 fd00::3 | ip -n "n$i" -batch -; done
for i in 1 2 3 4; do spawn "$i" echo /usr/bin/python3 echo.py; done
is_ready() { ip netns exec "$1" ss -Hltn | grep :80 >/dev/null && prints_nothing ip -n "$1" addr show tentative; }
for i in 1 2 3 4; do eventually is_ready "n$i"; done
ip netns attach bridge $$

# sees HOST RESULT ADDRESS:PORT...: TCP and UDP from the host get `echo`, `silence` or the errno.
sees() { ip netns exec "$1" /usr/bin/python3 client.py "${@:2}" || fail "from $1 with: ${fault:-}"; }

hits() { playdead status --json | jq -en '[input.faults[].hits[].packets] | add'; }

# blocked HOST ADDRESS:PORT...: the fault drops traffic from the host to each address.
blocked() {
  local target before
  for target in "${@:2}"; do
    before=$(hits)
    sees "$1" silence "$target"
    [ "$(hits)" -gt "$before" ] || fail "no hit from $1 to $target with: $fault"
  done
}

# inject NAMESPACE ARGUMENT...: replaces all faults by this one, and empties the neighbour caches.
inject() {
  local i
  fault="$*"
  ends 0 playdead heal --no-require-hits --netns bridge --netns n1 --netns n2 --netns n3
  ends 0 playdead_in "$@"
  for i in 1 2 3 4; do ip -n "n$i" neigh flush all; done
}
