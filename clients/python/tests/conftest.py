import ctypes
import os
import socket
import subprocess
from contextlib import contextmanager

import pytest

CLONE_NEWNET = 0x40000000
PEER = "10.99.0.2"

pytest_plugins = ["pytester"]
# Suites that need Redis, which tests/services/python.sh runs.
collect_ignore = ["redis_pool", "shared_redis"]


@contextmanager
def inside(netns):
    """Sockets that are opened meanwhile belong to this network namespace."""
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/thread-self/ns/net") as home, open(f"/run/netns/{netns}") as there:
        assert libc.setns(there.fileno(), CLONE_NEWNET) == 0, os.strerror(ctypes.get_errno())
        try:
            yield
        finally:
            assert libc.setns(home.fileno(), CLONE_NEWNET) == 0, os.strerror(ctypes.get_errno())


class Link:
    """Two network namespaces with a link between them, and a server on port 80 of the peer."""

    def __init__(self):
        self.client, self.peer = (f"py{os.urandom(4).hex()}{end}" for end in "cp")

    def connect(self, port=80):
        with inside(self.client):
            socket.create_connection((PEER, port), timeout=0.4).close()

    def __enter__(self):
        lines = [f"netns add {self.client}", f"netns add {self.peer}"]
        lines.append(f"link add eth0 netns {self.client} type veth peer name eth0 netns {self.peer}")
        for netns, address in (self.client, "10.99.0.1"), (self.peer, PEER):
            lines += [f"-n {netns} addr add {address}/24 dev eth0", f"-n {netns} link set eth0 up"]
            lines += [f"-n {netns} link set lo up"]
        for line in lines:
            subprocess.run(["ip", *line.split()], check=True)
        with inside(self.peer):
            self.server = socket.create_server((PEER, 80))
        return self

    def __exit__(self, *_):
        self.server.close()
        for netns in self.client, self.peer:
            subprocess.run(["ip", "netns", "del", netns], check=True)


@pytest.fixture
def link():
    with Link() as link:
        yield link
