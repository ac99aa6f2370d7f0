"""member.py NAME HOST:PORT [TARGET...]: a cluster member that keeps talking to its targets.

It appends what it receives to NAME.heard, as lines of `SENDER WAY TIME`. WAY is `stream` for a long connection, `reply`
for its other direction, `dial` for short connections and `udp` for datagrams. TIME is when the line was sent, in Unix
seconds. SIGUSR1 makes it listen on the next port too.
"""

import contextlib
import signal
import socket
import sys
import threading
import time

NAME, OWN, *TARGETS = sys.argv[1:]
INTERVAL = 0.05


def parse(text):
    host, port = text.rsplit(":", 1)
    return host.strip("[]"), int(port)


def family(address):
    return socket.AF_INET6 if ":" in address[0] else socket.AF_INET


def start(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def message(way):
    return f"{NAME} {way} {time.time()}\n".encode()


def record(data):
    with open(f"{NAME}.heard", "ab") as heard:
        heard.write(data)


def read_all(connection):
    with contextlib.suppress(OSError):
        while data := connection.recv(4096):
            record(data)


def keep_sending(connection, way):
    with connection, contextlib.suppress(OSError):
        start(read_all, connection)
        while True:
            connection.sendall(message(way))
            time.sleep(INTERVAL)


def serve(address):
    listener = socket.create_server(address, family=family(address), backlog=1000)
    while True:
        start(keep_sending, listener.accept()[0], "reply")


def stream(address):
    while True:
        with contextlib.suppress(OSError):
            connection = socket.create_connection(address, 0.5)
            connection.settimeout(None)
            keep_sending(connection, "stream")
        time.sleep(INTERVAL)


def dial(address):
    while True:
        with contextlib.suppress(OSError), socket.create_connection(address, 0.2) as connection:
            connection.sendall(message("dial"))
        time.sleep(INTERVAL)


def send_datagrams(address):
    sender = socket.socket(family(address), socket.SOCK_DGRAM)
    sender.connect(address)
    # As QUIC libraries do. The message replaces the priority of the socket.
    type_of_service = [(socket.IPPROTO_IP, socket.IP_TOS, b"\0")]
    while True:
        with contextlib.suppress(OSError):
            sender.send(message("udp"))
        with contextlib.suppress(OSError):
            sender.sendmsg([message("udp")], type_of_service)
        time.sleep(INTERVAL)


own = parse(OWN)
signal.signal(signal.SIGUSR1, lambda *_: start(serve, (own[0], own[1] + 1)))
record(b"")
receiver = socket.socket(family(own), socket.SOCK_DGRAM)
receiver.bind(own)
start(read_all, receiver)
start(serve, own)
for target in TARGETS:
    for talk in stream, dial, send_datagrams:
        start(talk, parse(target))
while True:
    time.sleep(INTERVAL)
