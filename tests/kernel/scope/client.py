"""client.py NAME HOST...: opens sockets to port 7000 of the hosts, and later reports what they experience.

It creates NAME.ready, reads the expected report from the FIFO NAME.in, and writes its report to NAME.out. Equal reports
of hosts are merged. The expected report only chooses the timeouts: a reply may be late on a busy machine.
"""

import concurrent.futures
import errno
import itertools
import pathlib
import socket
import sys

TCP, UDP = socket.SOCK_STREAM, socket.SOCK_DGRAM
SILENCE_TIMEOUT = 1.5
REPLY_TIMEOUT = 30


def new(host, kind):
    client = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, kind)
    client.settimeout(SILENCE_TIMEOUT)
    return client


def connect(client, host):
    client.connect((host, 7000))
    return client


def echo(client, timeout=REPLY_TIMEOUT):
    client.settimeout(timeout)
    client.send(b"x")
    return "echo" if client.recv(9) else "eof"


def outcome(action, expected):
    try:
        return action(REPLY_TIMEOUT if expected == "echo" else SILENCE_TIMEOUT)
    except TimeoutError:
        return "silence"
    except OSError as error:
        return errno.errorcode[error.errno]


def prepare(host):
    """The actions: an open connection, a new one, and a new datagram. The last three use sockets from before."""
    established, connected = (connect(new(host, kind), host) for kind in (TCP, UDP))
    assert echo(established) == echo(connected) == "echo"
    unconnected, unbound = new(host, TCP), new(host, UDP)
    return [
        lambda timeout: echo(established, timeout),
        lambda _: connect(new(host, TCP), host) and "connected",
        lambda timeout: echo(connect(new(host, UDP), host), timeout),
        lambda _: connect(unconnected, host) and "connected",
        lambda timeout: echo(connect(unbound, host), timeout),
        lambda timeout: echo(connected, timeout),
    ]


name, *hosts = sys.argv[1:]
prepared = [prepare(host) for host in hosts]
pathlib.Path(f"{name}.ready").touch()
# Of several merged reports, the last has the silences.
expected = pathlib.Path(f"{name}.in").read_text().split("/")[-1].split() or ["silence"]
pool = concurrent.futures.ThreadPoolExecutor(6 * len(hosts))
started = [pool.map(outcome, actions, itertools.cycle(expected)) for actions in prepared]
views = {" ".join(view) for view in started}
pathlib.Path(f"{name}.out").write_text(" / ".join(sorted(views)))
