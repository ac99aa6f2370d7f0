#!/usr/bin/env bash
# A client in n1 and an echo server in n2, over IPv4 and IPv6. Needs cluster.sh.

# serve [N]: starts a TCP and UDP echo server on port 7000 of nN, by default n2.
serve() {
  spawn "${1:-2}" echo python3 -Ic '
import selectors, socket
listener = socket.create_server(("", 7000), family=socket.AF_INET6, dualstack_ipv6=True)
udp = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
udp.bind(("", 7000))
selector = selectors.DefaultSelector()
for one in listener, udp: selector.register(one, selectors.EVENT_READ)
while True:
    for key, _ in selector.select():
        one = key.fileobj
        try:
            if one is listener: selector.register(one.accept()[0], selectors.EVENT_READ)
            elif one is udp: one.sendto(*one.recvfrom(99))
            elif data := one.recv(99): one.send(data)
            else: raise ConnectionError
        except ConnectionError:
            selector.unregister(one)
            one.close()'
  eventually ip netns exec "n${1:-2}" grep -qi ':1b58 ' /proc/net/udp6
}

# observe COMMAND [EXPECTED]: connects from n1 over IPv4 and IPv6, runs the shell command, and prints what the open connection, a
# new connection and a datagram experience. Both address families must agree. An expected echo gets a long timeout.
observe() {
  ip netns exec n1 python3 -Ic '
import concurrent.futures, errno, socket, subprocess, sys
def echo(client, timeout=30):
    client.settimeout(timeout)
    client.send(b"x")
    return "echo" if client.recv(9) else "eof"
def connect(host, kind):
    client = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, kind)
    client.settimeout(2)
    client.connect((host, 7000))
    return client
def outcome(action):
    try: return action()
    except TimeoutError: return "silence"
    except OSError as error: return errno.errorcode[error.errno]
def view(host, old):
    new = lambda: connect(host, socket.SOCK_STREAM) and "connected"
    tcp_timeout = 30 if sys.argv[2].startswith("echo") else 2
    udp_timeout = 30 if sys.argv[2].endswith("echo") else 2
    actions = [lambda: echo(old, tcp_timeout), new, lambda: echo(connect(host, socket.SOCK_DGRAM), udp_timeout)]
    return [pool.submit(outcome, action) for action in actions]
clients = {host: connect(host, socket.SOCK_STREAM) for host in ("10.0.0.2", "fd00::2")}
assert all(echo(client) == "echo" for client in clients.values())
subprocess.run(["nsenter", "--net=/proc/1/ns/net", "sh", "-ec", sys.argv[1]], check=True, stdout=sys.stderr)
pool = concurrent.futures.ThreadPoolExecutor(6)
views = [view(host, old) for host, old in clients.items()]
print(*{" ".join(one.result() for one in view) for view in views}, sep=" / ")' "$1" "${2:-}"
}

# sees EXPECTED COMMAND
sees() {
  local seen
  seen=$(observe "$2" "$1")
  [ "$seen" = "$1" ] || fail "after \`$2\` the client sees \"$seen\" instead of \"$1\""
}

# A command for `observe` that kills the server and waits until its ports are closed.
export KILL_SERVER='kill -9 $(cat /run/n2.pid); while ip netns exec n2 ss -Hltun | grep -q .; do sleep 0.05; done'

# For the client, the bridge and the server.
export PLACES=('--netns n1' '' '--netns n2')

reachable() { ip netns exec n1 ping -qc1 -W1 10.0.0.2 >/dev/null; }
status_is() { playdead status --netns n1 --json | jq -en "input.faults | $1"; }
has_no_tables() { prints_nothing ip netns exec n1 nft list tables; }

hosts 2
for i in 1 2; do ip -n "n$i" addr add "fd00::$i/64" dev eth0 nodad; done
