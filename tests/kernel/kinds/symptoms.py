"""symptoms.py ACTION=EXPECTED...: uses the echo server at 10.0.0.2:7000, and fails unless each outcome is as expected.

Descriptor 3 is an open connection to the server. Only an expected silence has a short timeout. That timeout starts
after the packet has been sent, so a slow CPU cannot miss it.
"""

import errno
import os
import select
import socket
import sys
import time

SERVER = ("10.0.0.2", 7000)
DEADLINE = int(os.environ["DEADLINE"])
SILENCE_TIMEOUT = 1.5


def echo(connection, timeout):
    connection.settimeout(timeout)
    connection.send(b"x")
    return "echo" if connection.recv(9) else "eof"


def use_open_connection(timeout):
    return echo(socket.socket(fileno=os.dup(3)), timeout)


def connect(timeout):
    socket.create_connection(SERVER, timeout)
    return "connected"


def request(timeout):
    try:
        connection = socket.create_connection(SERVER, DEADLINE)
    except TimeoutError:
        return "no connection"
    return echo(connection, timeout)


def measure_delay(timeout):
    """Uses the fastest round trip, so that a stalled CPU does not look like a slow link."""
    connection = socket.create_connection(SERVER, timeout)
    for _ in range(3):
        start = time.monotonic()
        if echo(connection, timeout) != "echo":
            return "eof"
        if time.monotonic() - start < 0.5:
            return "under-500ms"
    return "500ms"


def numbered_replies(timeout):
    """Sends numbered datagrams and yields the numbers that return. They keep their order, so a gap is a loss."""
    client = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    client.connect(SERVER)
    deadline = time.monotonic() + timeout
    number = 0
    while time.monotonic() < deadline:
        client.send(b"%d" % number)
        number += 1
        time.sleep(0.01)
        while select.select([client], [], [], 0)[0]:
            yield int(client.recv(99))
    raise TimeoutError


def measure_loss(timeout):
    """With 50% loss in each direction, 25 ± 4 of 100 datagrams return."""
    returned = 0
    for number in numbered_replies(timeout):
        if number >= 100:
            break
        returned += 1
    return "most" if 0 < returned < 55 else f"{100 - returned}%"


def await_outages(timeout):
    """Waits until the server has gone silent and returned twice."""
    outages = 0
    replies = numbered_replies(timeout)
    previous = next(replies)
    while outages < 2:
        number = next(replies)
        if number > previous + 1:
            outages += 1
        previous = number
    return "repeated"


ACTIONS = {
    "open": use_open_connection,
    "connect": connect,
    "request": request,
    "delay": measure_delay,
    "loss": measure_loss,
    "outages": await_outages,
}


def outcome(action, timeout):
    try:
        return ACTIONS[action](timeout)
    except TimeoutError:
        return "silence"
    except OSError as error:
        return errno.errorcode[error.errno]


for argument in sys.argv[1:]:
    action, expected = argument.split("=")
    seen = outcome(action, SILENCE_TIMEOUT if expected == "silence" else DEADLINE)
    if seen != expected:
        sys.exit(f"{action}: the client sees {seen} instead of {expected}")
print("the client saw", *sys.argv[1:])
