"""20 fault tests and 20 healthy tests share one Redis. This directory can be copied anywhere.

It needs pytest-xdist, redis-py and the playdead package:

    redis-server --port 6390 --bind 127.0.0.1 --save '' &
    REDIS_PORT=6390 pytest -n4                               # passes
    REDIS_PORT=6390 pytest -n4 -o playdead_scope=namespace   # fails
"""

import os
import time

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

HOST, PORT = REDIS = "127.0.0.1", int(os.environ["REDIS_PORT"])
# The timeout for a reply that must not arrive, and for one that must.
SHORT, LONG = 0.5, 30


def connection(timeout):
    """Connects on first use, and never retries."""
    return redis.Connection(HOST, PORT, socket_timeout=timeout, retry=Retry(NoBackoff(), 0))


def call(client, *command):
    client.send_command(*command)
    return client.read_response()


def open_connection(timeout):
    client = connection(LONG)
    assert call(client, "PING") == b"PONG"
    client._sock.settimeout(timeout)
    return client


def dead_host(playdead, client):
    with playdead.dead_host(REDIS) as fault, pytest.raises(redis.TimeoutError):
        call(client, "PING")
    return fault


def dead_process(playdead, client):
    with playdead.dead_process(REDIS) as fault, pytest.raises(redis.ConnectionError):
        call(client, "PING")
    return fault


def hung_process(playdead, client):
    with playdead.hung_process(REDIS) as fault, pytest.raises(redis.TimeoutError):
        call(client, "PING")
    return fault


def slow(playdead, client):
    with playdead.slow(REDIS, delay=0.1) as fault:
        start = time.monotonic()
        assert call(client, "PING") == b"PONG"
        assert time.monotonic() - start >= 0.2
    return fault


def flapping(playdead, client):
    with playdead.dead_host(REDIS, down=LONG, up=1) as fault, pytest.raises(redis.TimeoutError):
        call(client, "PING")
    return fault


KINDS = [(dead_host, SHORT), (dead_process, LONG), (hung_process, SHORT), (slow, LONG), (flapping, SHORT)]
CASES = [(kind, timeout, connect) for connect in (connection, open_connection) for kind, timeout in KINDS] * 2


@pytest.mark.parametrize("number", range(20), ids=[f"{kind.__name__}-{how.__name__}" for kind, _, how in CASES])
def test_fault(playdead, number):
    kind, timeout, connect = CASES[number]
    client = connect(timeout)
    fault = kind(playdead, client)
    client.disconnect()
    assert fault.hits
    open_connection(LONG).disconnect()


@pytest.mark.parametrize("number", range(20))
def test_healthy(playdead, number):
    """Uses one long connection and many new ones. The fixture heals at the end, while other workers have faults."""
    client, key = open_connection(LONG), f"playdead:{os.getpid()}:{number}"
    identity = call(client, "CLIENT", "ID")
    for count in range(1, 26):
        assert call(client, "INCR", key) == count
        other = open_connection(LONG)
        assert int(call(other, "GET", key)) == count
        other.disconnect()
        time.sleep(0.02)
    assert call(client, "DEL", key) == 1
    assert call(client, "CLIENT", "ID") == identity
    client.disconnect()
