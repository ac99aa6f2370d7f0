"""Leaves each recipe idle. etcd closes the connection of a client whose keepalive breaks its rules."""

import re
import subprocess
import time
from pathlib import Path

from etcd_tables.lab import wait_until

from .catalog import ENDPOINTS, IDLE_OPERATIONS, IDLE_TIME, Program
from .process import Running
from .results import Idle
from .writer import Writer

START_TIMEOUT = 60
# Some libraries connect to the other members only after their first reply.
CONNECT_TIME = 3
DELIVERY_TIMEOUT = 5


def connections_of(client: Running) -> set[str]:
    """The local ends of its established connections."""
    command = ["ss", "--no-header", "--tcp", "--numeric", "--processes", "state", "established"]
    sockets = subprocess.check_output(command, text=True).splitlines()
    return {socket.split()[2] for socket in sockets if re.search(rf"pid={client.process.pid}\b", socket)}


def wait_until_working(clients: list[Running], writer: Writer) -> None:
    def all_have_worked() -> bool:
        writer.write()
        return all(client.successes() for client in clients)

    wait_until(all_have_worked, START_TIMEOUT)
    time.sleep(CONNECT_TIME)


def has_received_last_write(client: Running, writer: Writer) -> bool:
    expected = f"received {writer.value} "
    return wait_until(lambda: any(line.text.startswith(expected) for line in client.successes()), DELIVERY_TIMEOUT)


def observe(clients: list[Running], writer: Writer) -> list[Idle]:
    wait_until_working(clients, writer)
    before = [connections_of(client) if client.successes() else set() for client in clients]
    time.sleep(IDLE_TIME)
    after = [connections_of(client) for client in clients]

    writer.write()
    observed = []
    for client, opened, still_open in zip(clients, before, after, strict=True):
        has_missed_event = client.program.operation == "watch" and not has_received_last_write(client, writer)
        observed.append(Idle(client.program, len(opened), len(opened - still_open), has_missed_event))
    return observed


def observe_all(libraries: list[str], writer: Writer, records: Path) -> list[Idle]:
    """The writer's thread must not be running yet."""
    programs = [Program(library, operation, "fixed") for library in libraries for operation in IDLE_OPERATIONS]
    started = time.monotonic()
    clients = [Running(program, ENDPOINTS) for program in programs]
    records.mkdir()
    try:
        return observe(clients, writer)
    finally:
        for client in clients:
            client.stop()
            client.save_output(records, started)
