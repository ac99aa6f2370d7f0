"""An echo server and the measurements of slow.sh."""

import contextlib
import errno
import fcntl
import os
import socket
import struct
import subprocess
import sys
import threading
import time

TIMEOUT = 30
MAX_ATTEMPTS = 20
SO_RCVBUFFORCE = 33
TUNSETIFF = 0x400454CA
TUN_WITHOUT_HEADER = 0x1001


def start(work, *arguments):
    threading.Thread(target=work, args=arguments).start()


def echo_stream(connection):
    with connection:
        while data := connection.recv(1 << 16):
            connection.sendall(data)


def accept_all(listener):
    while True:
        start(echo_stream, listener.accept()[0])


def echo_datagrams(udp):
    while True:
        data, ancillary, _, sender = udp.recvmsg(1 << 16, 256)
        # Reply from the address that the datagram was sent to.
        udp.sendmsg([data], [(level, kind, info[:16] + bytes(4)) for level, kind, info in ancillary], 0, sender)


def serve():
    for port in (7, 8):
        udp = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
        udp.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 16 << 20)
        udp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
        udp.bind(("::", port))
        start(echo_datagrams, udp)
        start(accept_all, socket.create_server(("::", port), family=socket.AF_INET6, dualstack_ipv6=True))


def connect(protocol, address, port=7):
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    client = socket.socket(family, socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM)
    if protocol == "udp":
        client.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 16 << 20)
    client.settimeout(TIMEOUT)
    client.connect((address, int(port)))
    return client


def fastest(action, attempts, limit_ms):
    """Times the action in milliseconds. Load only adds time, so it continues while the result is over the limit."""
    times = []
    while len(times) < attempts or (min(times) >= float(limit_ms) and len(times) < MAX_ATTEMPTS):
        begin = time.monotonic()
        action()
        times.append(round((time.monotonic() - begin) * 1000))
    return min(times)


def ask(client):
    client.send(b"?")
    client.recv(1)


def round_trip(protocol, address, port, limit_ms):
    """Prints the fastest of several round trips in milliseconds."""
    client = connect(protocol, address, port)
    print(fastest(lambda: ask(client), 4, limit_ms))


def refusal(protocol, address, limit_ms):
    """Prints the error with which the echo port is refused, and the fastest refusal in milliseconds."""
    errors = []

    def be_refused():
        try:
            with connect(protocol, address) as client:
                ask(client)
            sys.exit("the server replied")
        except OSError as error:
            errors.append(errno.errorcode.get(error.errno, "silence"))

    ms = fastest(be_refused, 2, limit_ms)
    print("+".join(sorted(set(errors))), ms)


def returned(address, count):
    """Sends datagrams, and prints how many come back before a second of silence."""
    client, replies = connect("udp", address), 0
    client.settimeout(1)
    for _ in range(int(count)):
        client.send(b"?")
        time.sleep(0.0001)
    with contextlib.suppress(TimeoutError):
        while client.recv(1):
            replies += 1
    print(replies)


def stream(address, size):
    """Checks that random bytes return unchanged, and prints the milliseconds that they took."""
    client, data, received = connect("tcp", address), os.urandom(int(size)), bytearray()
    begin = time.monotonic()
    start(client.sendall, data)
    while len(received) < len(data):
        received += client.recv(1 << 20) or sys.exit("the connection was closed")
    assert received == data
    print(round((time.monotonic() - begin) * 1000))


def datagrams(address, count, size="100", pause="0.0005"):
    """Sends numbered datagrams. Then prints the replies as they arrive, until it is killed."""
    client = connect("udp", address)
    for number in range(int(count)):
        client.send(f"{number}".ljust(int(size)).encode())
        time.sleep(float(pause))
    print("sent", flush=True)
    while True:
        print(client.recv(1 << 16).decode().strip(), flush=True)


def tunnel(near, far):
    """Joins two namespaces with TUN devices, like a VPN."""

    def device(namespace):
        tun = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(tun, TUNSETIFF, struct.pack("16sH22x", b"tun0", TUN_WITHOUT_HEADER))
        subprocess.run(["ip", "link", "set", "tun0", "netns", namespace], check=True)
        return tun

    def copy(source, sink):
        while True:
            packet = os.read(source, 1 << 16)
            try:
                os.write(sink, packet)
            except OSError:
                continue  # The other end is still down.

    one, other = device(near), device(far)
    start(copy, one, other)
    start(copy, other, one)


COMMANDS = {command.__name__: command for command in (serve, round_trip, refusal, returned, stream, datagrams, tunnel)}
COMMANDS[sys.argv[1].replace("-", "_")](*sys.argv[2:])
# Newer versions of Python refuse to start threads once the main thread has ended.
for thread in threading.enumerate()[1:]:
    thread.join()
