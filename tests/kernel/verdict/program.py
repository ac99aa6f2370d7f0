"""A program that runs the statements that a test writes to the FIFO NAME.in, and confirms each on NAME.out."""

import contextlib
import json
import os
import select  # noqa: F401 - The tests' statements use it.
import socket
import struct
import subprocess
import sys
import threading
import time
import traceback
from pathlib import Path

EVENTS = 20

accepted = []


def echo(connection):
    with connection, contextlib.suppress(OSError):
        while data := connection.recv(100):
            connection.sendall(data)


def relay(connection, host):
    with connection, socket.create_connection((host, 80)) as server, contextlib.suppress(OSError):
        while data := connection.recv(100):
            server.sendall(data)
            connection.sendall(server.recv(100))


def send_events(connection):
    """Sends EVENTS single bytes. The first few use up the quick ACKs of a new connection."""
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    for _ in range(EVENTS):
        connection.sendall(b".")
        time.sleep(0.2)


def await_events(connection):
    """Leaves them unread, because a read would send the ACK."""
    while len(connection.recv(EVENTS, socket.MSG_PEEK)) < EVENTS:
        time.sleep(0.001)


def serve(port, handle=echo):
    listener = socket.create_server(("", port), family=socket.AF_INET6, dualstack_ipv6=True)
    threading.Thread(target=accept, args=[listener, handle], daemon=True).start()


def accept(listener, handle):
    while True:
        connection, _ = listener.accept()
        accepted.append(connection)
        threading.Thread(target=handle, args=[connection], daemon=True).start()


def connect(host, port=80):
    """Two exchanges make the kernel delay its ACKs."""
    connection = socket.create_connection((host, port), timeout=10)
    for _ in range(2):
        connection.sendall(b"ping")
        assert connection.recv(100) == b"ping"
    return connection


def connect_from(source_port, host):
    """Takes the port even if an earlier connection from it is in TIME-WAIT."""
    connection = socket.socket(family_of(host))
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    connection.settimeout(10)
    connection.bind(("", source_port))
    connection.connect((host, 80))
    connection.sendall(b"ping")
    assert connection.recv(100) == b"ping"
    return connection


def echoes(connection, timeout):
    connection.settimeout(timeout)
    connection.sendall(b"ping")
    try:
        return connection.recv(100) == b"ping"
    except TimeoutError:
        return False
    finally:
        connection.settimeout(10)


def close_first(connection):
    """Waits for the other end's FIN, which leaves this end in TIME-WAIT."""
    with connection:
        connection.shutdown(socket.SHUT_WR)
        assert connection.recv(100) == b""


def in_background(function, *arguments):
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread


def query_until_error(connection):
    with connection, contextlib.suppress(OSError):
        while connection.send(b"ping") and connection.recv(100):
            time.sleep(0.0005)


def try_to_connect(host, port=80):
    with contextlib.suppress(OSError):
        socket.create_connection((host, port), timeout=0.3).close()


def family_of(host):
    return socket.AF_INET6 if ":" in host else socket.AF_INET


def bind(host, kind):
    """A TCP or UDP server at one address, which never answers."""
    server = socket.socket(family_of(host), kind)
    server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    server.bind((host, 80))
    if kind == socket.SOCK_STREAM:
        server.listen()
    return server


def contact(host, kind):
    """Sends a SYN or a datagram."""
    with socket.socket(family_of(host), kind) as client, contextlib.suppress(OSError):
        client.settimeout(0.1)
        client.connect((host, 80))
        client.send(b"ping")


def abort(connection):
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    connection.close()


def read_end(connection):
    with contextlib.suppress(ConnectionResetError):
        assert connection.recv(100) == b""


def read_and_close(connection, replies):
    with connection:
        replies.append(connection.recv(100))


def await_reset(connection):
    connection.settimeout(60)
    with contextlib.suppress(ConnectionResetError):
        connection.recv(100)
        raise AssertionError("the connection was not reset")


def flood(connection):
    with contextlib.suppress(OSError):
        connection.sendall(bytes(16 << 20))


def read_until_timeout(connection):
    connection.settimeout(0.2)
    with contextlib.suppress(TimeoutError):
        while True:
            assert connection.recv(1 << 20)


def wait(seconds=0.5):
    """Long enough for a retransmission."""
    time.sleep(seconds)


class Session:
    def __init__(self):
        command = [os.environ["PLAYDEAD"], "session"]
        environment = {**os.environ, "PLAYDEAD_TRUST_CLIENT": "1"}
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment)
        self.ask("capabilities")

    def reply(self, do, **fields):
        request = {"do": do, **{name.replace("_", "-"): value for name, value in fields.items()}}
        self.process.stdin.write(json.dumps(request).encode() + b"\n")
        self.process.stdin.flush()
        return json.loads(self.process.stdout.readline())

    def ask(self, do, **fields):
        reply = self.reply(do, **fields)
        assert "ok" in reply, reply
        return reply["ok"]

    def inject(self, kind, peer, **fields):
        self.ask("inject", kind=kind, peers=[peer], name="f", key="k", **fields)

    def end(self, verdict, **fields):
        outcome = self.ask("outcome", key="k", heal=True, require_hits=True, **fields)
        assert (outcome["verdict"], outcome["fails"]) == (verdict, verdict != "tested"), outcome
        assert (outcome["packets"] == [0, 0]) == (verdict == "untested"), outcome
        return outcome


def main(name):
    variables = dict(globals())
    while True:
        statements = Path(f"{name}.in").read_text()
        try:
            exec(statements, variables)  # noqa: S102 - Only the test writes to the FIFO.
            result = "done"
        except Exception:  # noqa: BLE001 - The test prints every error.
            result = traceback.format_exc()
        Path(f"{name}.out").write_text(result)


main(sys.argv[1])
