#!/usr/bin/python3
"""Clients of Redis for the tests of `drill --server`. Each of the broken ones has one defect.

redis_clients.py NAME
"""

import os
import pathlib
import signal
import sys
import time
from contextlib import suppress

import redis

SCRIPT = "return redis.call('incr', 'jobs')"
TTL = 4

client = redis.Redis("server", socket_timeout=0.5, socket_connect_timeout=0.5)


def repeat(operation):
    while True:
        try:
            operation()
            print("ok", flush=True)
        except redis.RedisError as error:
            print(error, file=sys.stderr, flush=True)
        time.sleep(0.1)


def when_possible(operation):
    while True:
        with suppress(redis.RedisError):
            return operation()
        time.sleep(0.1)


def sound():
    """Waits for its server in silence."""
    when_possible(client.ping)
    repeat(lambda: client.eval(SCRIPT, 0))


def loads_script_once():
    digest = when_possible(lambda: client.script_load(SCRIPT))
    repeat(lambda: client.evalsha(digest, 0))


def needs_server_to_start():
    client.ping()
    repeat(client.ping)


def gives_up_after_handshake():
    """Stops for good if two new connections in a row end without a reply, as node-redis 5.8 does after one."""
    closes = 0

    def ping():
        nonlocal closes
        if closes > 2:
            raise redis.RedisError("the client is closed")
        try:
            client.ping()
            closes = 0
        except redis.ConnectionError as error:
            closes += "refused" not in str(error)
            raise

    repeat(ping)


def has_no_timeout():
    repeat(redis.Redis("server").ping)


def polls_rarely():
    while True:
        when_possible(client.ping)
        time.sleep(2.8)


def leaks_slots():
    """Takes one of two slots on the server, and another one after each error."""
    slot = None

    def work():
        nonlocal slot
        taken, slot = slot, None
        if taken is None:
            taken = next((name for name in ("a", "b") if client.set(name, "", nx=True)), None)
        if taken is None:
            raise redis.RedisError("no free slot")
        client.ping()
        slot = taken

    def leave(*_):
        client.delete(slot or "none")
        sys.exit()

    signal.signal(signal.SIGTERM, leave)
    repeat(work)


def trusts_timer():
    """A leader that steps down in time, but does not expect its lock to vanish earlier."""
    while not when_possible(lambda: client.set("lock", "", nx=True, ex=TTL)):
        time.sleep(0.1)
    signal.alarm(TTL - 1)
    pathlib.Path(os.environ["PLAYDEAD_WORK"], "leader.pid").write_text(f"{os.getpid()}\n")
    while True:
        time.sleep(0.5)
        with suppress(redis.RedisError):
            if client.expire("lock", TTL):
                signal.alarm(TTL - 1)


if __name__ == "__main__":
    globals()[sys.argv[1].replace("-", "_")]()
