"""Both ends of many connections through `drill --forward`.

forward.py serve        sends one byte on each connection, and keeps it open
forward.py hold COUNT   opens all connections before it uses any, writes the file `held`, and then closes them
"""

import pathlib
import resource
import socket
import sys

ADDRESS = ("127.0.0.1", 6000)


def serve():
    listener = socket.create_server(ADDRESS, backlog=4096)
    connections = []
    while True:
        connection, _ = listener.accept()
        connection.sendall(b"x")
        connections.append(connection)


def hold(count):
    connections = [socket.create_connection(ADDRESS) for _ in range(int(count))]
    for connection in connections:
        assert connection.recv(1) == b"x"
    pathlib.Path("held").write_text(count)


hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
globals()[sys.argv[1]](*sys.argv[2:])
