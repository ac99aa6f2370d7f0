"""client.py NAME HOST...: opens sockets to port 7000 of the hosts, and later reports what they experience.

It creates NAME.ready, waits for the FIFO NAME.in, and writes its report to NAME.out. Equal reports of hosts are merged.
"""

import concurrent.futures
import errno
import pathlib
import socket
import sys

TCP, UDP = socket.SOCK_STREAM, socket.SOCK_DGRAM


def new(host, kind):
    client = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, kind)
    client.settimeout(1.5)
    return client


def connect(client, host):
    client.connect((host, 7000))
    return client


def echo(client):
    client.send(b"x")
    return "echo" if client.recv(9) else "eof"


def outcome(action):
    try:
        return action()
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
        lambda: echo(established),
        lambda: connect(new(host, TCP), host) and "connected",
        lambda: echo(connect(new(host, UDP), host)),
        lambda: connect(unconnected, host) and "connected",
        lambda: echo(connect(unbound, host)),
        lambda: echo(connected),
    ]


name, *hosts = sys.argv[1:]
prepared = [prepare(host) for host in hosts]
pathlib.Path(f"{name}.ready").touch()
pathlib.Path(f"{name}.in").read_text()
pool = concurrent.futures.ThreadPoolExecutor(6 * len(hosts))
started = [[pool.submit(outcome, action) for action in actions] for actions in prepared]
views = {" ".join(one.result() for one in view) for view in started}
pathlib.Path(f"{name}.out").write_text(" / ".join(sorted(views)))
