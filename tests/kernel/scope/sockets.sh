#!/usr/bin/env bash
# Which sockets belong to the program.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/sudo.sh"
source "$TESTS/kit/src/echo.sh"
source "$TESTS/kernel/scope/helpers.sh"

# Python with `fault(ARGUMENTS)`, which injects a fault for the script itself, and `other(CODE)`, which runs code in a
# process outside the scope and returns its output.
write_prelude() {
  cat >prelude.py <<'END'
import os, socket, subprocess, sys
LOOP = """
import sys
from socket import *
setdefaulttimeout(60)
for line in sys.stdin:
    try: exec(line)
    except Exception as error: print(repr(error))"""
helper = subprocess.Popen(["setsid", "-f", sys.executable, "-uc", LOOP],
    stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
helper.wait()
def other(code):
    print(code, file=helper.stdin)
    return helper.stdout.readline().strip()
def fault(arguments):
    subprocess.run(["playdead", *arguments.split(), "--scope", f"pid:{os.getpid()}"], check=True)
def is_silent(action):
    try: action()
    except TimeoutError: return True
socket.setdefaulttimeout(0.5)
END
  script() {
    cat prelude.py - >script.py
    python3 -I script.py
  }
}

test_a_source_port_that_another_program_reuses_is_not_affected() {
  write_prelude
  serve
  serve 0
  script <<'END'
import struct
cases = [(host, kind) for host in ("10.0.0.2", "fd00::2", "127.0.0.1") for kind in ("SOCK_STREAM", "SOCK_DGRAM")]
def bound(host, kind, port):
    one = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, getattr(socket, kind))
    one.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    one.bind(("", port))
    return one
def use(one, host):
    one.connect((host, 7000)); one.send(b"x"); one.recv(9)
older = {port: bound(*case, port) for port, case in enumerate(cases, 20000)}
fault("dead-host 10.0.0.2:7000 [fd00::2]:7000 127.0.0.1:7000 --direction from")
newer = {port: bound(*case, port) for port, case in enumerate(cases, 21000)}
for (port, one), (host, kind) in zip((older | newer).items(), cases * 2):
    assert is_silent(lambda: use(one, host)), (port, host, kind)
    one.close()
    reused = f"s = socket({one.family}, {kind}); s.bind(('', {port})); s.connect(('{host}', 7000)); s.send(b'x')"
    assert (seen := other(f"{reused}; print(s.recv(9))")) == "b'x'", (port, host, kind, seen)
END
}

test_the_same_port_on_another_local_address_is_not_affected() {
  write_prelude
  serve 0
  script <<'END'
fault("dead-host 127.0.0.1:7000")
assert other("s = create_connection(('127.0.0.1', 7000), source_address=('127.0.0.3', 20000)); print(1)") == "1"
assert is_silent(lambda: socket.create_connection(("127.0.0.1", 7000), source_address=("127.0.0.2", 20000)))
assert other("s.send(b'x'); print(s.recv(9))") == "b'x'"
END
}

test_the_peer_cannot_reach_the_program_on_sockets_that_were_idle() {
  write_prelude
  script <<'END'
def listen(kind, port):
    one = socket.socket(socket.AF_INET, kind); one.bind(("127.0.0.1", port))
    kind == socket.SOCK_STREAM and one.listen()
    return one
other("server = create_server(('127.0.0.9', 7000)); udp = socket(2, 2); udp.bind(('127.0.0.9', 7000)); print()")
subscriber = socket.create_connection(("127.0.0.9", 7000))
connected = listen(socket.SOCK_DGRAM, 7001); connected.connect(("127.0.0.9", 7000))
servers = {7002: listen(socket.SOCK_DGRAM, 7002), 7003: listen(socket.SOCK_STREAM, 7003)}
fault("dead-host 127.0.0.9")
servers |= {7004: listen(socket.SOCK_DGRAM, 7004), 7005: listen(socket.SOCK_STREAM, 7005)}
assert other("print(server.accept()[0].send(b'x'))") == "1"
assert is_silent(lambda: subscriber.recv(9))
for port, one in {7001: connected, **servers}.items():
    if one.type == socket.SOCK_DGRAM:
        assert other(f"print(udp.sendto(b'x', ('127.0.0.1', {port})))") == "1"
        assert is_silent(lambda: one.recv(9)), port
    else:
        assert "Timeout" in other(f"create_connection(('127.0.0.1', {port}), 0.5, ('127.0.0.9', 0)); print()"), port
        assert "7000" not in other(f"print(create_connection(('127.0.0.1', {port})).getsockname())")
        assert one.accept()[1][0] == "127.0.0.1"
        one.close()
        reused = f"s = create_server(('127.0.0.1', {port})); create_connection(s.getsockname(), 5, ('127.0.0.9', 0))"
        assert other(f"{reused}; print(1)") == "1", port
END
}

# tier: slow
test_a_server_that_the_program_has_started_keeps_serving_others() {
  write_prelude
  script <<'END'
server = subprocess.Popen([sys.executable, "-um", "http.server", "7000"], stdout=subprocess.PIPE)
server.stdout.readline()
get = "s.send(b'HEAD / HTTP/1.0\\r\\n\\r\\n'); print(s.recv(4))"
for kind in "dead-host", "dead-process", "hung-process":
    other("s = create_connection(('127.0.0.1', 7000)); print()")
    fault(f"{kind} 127.0.0.1:7000 --replace")
    assert other(get) == "b'HTTP'", kind
    assert other(f"s = create_connection(('127.0.0.1', 7000)); {get}") == "b'HTTP'", kind
assert is_silent(lambda: (own := socket.create_connection(("127.0.0.1", 7000))).send(b"x\n") and own.recv(4))
END
}

test_healing_restores_the_priority_of_older_sockets() {
  write_prelude
  script <<'END'
one = socket.socket()
one.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, 5)
fault("dead-host 10.0.0.2")
assert is_silent(lambda: one.connect(("10.0.0.2", 1)))
subprocess.run(["playdead", "heal", "--no-require-hits"], check=True)
assert one.getsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY) == 5
END
}

# tier: slow
test_descendants_are_affected_even_as_daemons() {
  serve
  SILENCE='silence silence silence silence silence silence'
  export CLIENT
  mkfifo daemon.in
  # The daemon connects before the fault, and its parent is long gone.
  playdead dead-host 10.0.0.2 --scope command --after 5s --require-hits -- sh -c '
    setsid -f env -i python3 -Ic "$CLIENT" daemon 10.0.0.2
    until [ -s daemon.out ]; do sleep 0.1; done' 2>fault.log &
  eventually test -e daemon.ready
  eventually grep -q active fault.log
  echo >daemon.in
  wait $!
  [ "$(cat daemon.out)" = "$SILENCE" ]

  # A child from before the fault, and one from after it.
  rm daemon.*
  mkfifo child.in daemon.in go
  (
    python3 -Ic "$CLIENT" child 10.0.0.2 &
    read -r _ <go
    setsid -f sh -c 'curl -sm1 10.0.0.2:9; echo $? >daemon.out'
    wait
  ) &
  parent=$!
  eventually test -e child.ready
  hold dead-host 10.0.0.2 --scope pid:$parent
  echo >go
  echo >child.in
  wait $parent
  eventually test -s daemon.out
  [ "$(cat daemon.out)" = 28 ]
  [ "$(cat child.out)" = "$SILENCE" ]
  release
}

# tier: slow
test_the_delayed_ack_of_an_earlier_exchange_is_not_a_hit() {
  write_prelude
  serve
  script <<'END'
import itertools, struct, time
for kind, sends in itertools.product(["dead-host", "unreachable", "lossy --percent 100", "slow --delay 1ms"], [False, True]):
    client = socket.create_connection(("10.0.0.2", 7000))
    arguments = ["playdead", *kind.split(), "10.0.0.2", "--scope", f"pid:{os.getpid()}", "--require-hits", "--", "sh", "-c", "echo; cat"]
    holder = subprocess.Popen(arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    holder.stdout.readline()
    # Linux delays an ACK for too short a time to test, so a keepalive stands in for it.
    segments_sent = lambda: client.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 140)[136:]
    before = segments_sent()
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 1)
    client.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    while segments_sent() == before: time.sleep(0.05)
    if sends: client.send(b"x")
    holder.stdin.close()
    assert holder.wait() == (0 if sends else 3), kind
    client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0)); client.close()
END
}
