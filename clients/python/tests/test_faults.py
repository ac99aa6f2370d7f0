import os
import signal
import socket
import time
from datetime import timedelta

import pytest

from conftest import PEER, Link, inside
from playdead import Error, Session


def test_a_fault_counts_packets_and_is_healed(playdead, link):
    link.connect()
    with playdead.dead_host(PEER, netns=link.client) as fault:
        with pytest.raises(socket.timeout):
            link.connect()
        assert fault.hits
        assert [active["name"] for active in playdead.status(link.client)] == [fault.name]
    link.connect()
    assert fault.hits
    assert playdead.status(link.client) == []


@pytest.mark.parametrize(
    "method, options, detail",
    [
        ("dead_host", {"with_": "10.99.0.1", "direction": "to"}, None),
        ("dead_process", {"open_connections": "reset", "connects_to": [2379, "8000-8010"]}, "reset"),
        ("hung_process", {"backlog": 5, "proto": "tcp"}, "5"),
        ("hush", {"name": "quiet"}, None),
        ("unreachable", {"code": "net", "connections": "new"}, "net"),
        ("lossy", {"percent": 20.5, "seed": 7}, "20.50%:seed=7"),
        ("slow", {"delay": timedelta(milliseconds=1.5), "delay_jitter": "1ms"}, "delay=1500us,delay-jitter=1ms"),
        ("slow", {"delay": "75ms", "delay_jitter": "100ms"}, "delay=75ms,delay-jitter=100ms"),
        ("slow", {"delay": "1s", "rate": 64_000, "reorder": 5}, "delay=1s,rate=64kbit,reorder=5%"),
        ("slow", {"rate": "1mbit", "duplicate": 1, "corrupt": 0.1}, "rate=1mbit,duplicate=1%,corrupt=0.1%"),
        ("rebooted", {"for_": timedelta(minutes=1)}, None),
    ],
)
def test_each_kind_takes_its_options(playdead, link, method, options, detail):
    with getattr(playdead, method)(f"{PEER}:80", netns=link.client, require_hits=False, **options) as fault:
        [active] = playdead.status(link.client)
    assert (active["kind"], active["detail"]) == (method.replace("_", "-"), detail)
    assert active["with"] == (["10.99.0.1/32"] if "with_" in options else [])
    assert active["direction"] == options.get("direction", "both")
    assert active["proto"] == options.get("proto", "tcp" if "connections" in options else "all")
    assert active["lease_ms"] == (60_000 if "for_" in options else None)
    assert fault.name == options.get("name", fault.name)
    assert playdead.status(link.client) == []


def test_a_slow_fault_delays_packets_and_counts_drops(playdead: Session, link: Link) -> None:
    with playdead.slow(PEER, delay="50ms", mtu=500, netns=link.client) as fault, inside(link.client):
        with socket.socket(type=socket.SOCK_DGRAM) as udp:
            udp.sendto(bytes(1000), (PEER, 9))
        start = time.monotonic()
        socket.create_connection((PEER, 80)).close()
        assert time.monotonic() - start >= 0.1
        assert fault.dropped == 1
    assert fault.hits and fault.dropped == 1
    with pytest.raises(Error, match="at least one"):
        playdead.slow(PEER, netns=link.client)


def test_a_partition_is_renewed_and_healed_in_all_its_namespaces(playdead, link):
    link.connect()
    with playdead.partition([[link.client], [link.peer]], for_="60s") as partition:
        with pytest.raises(socket.timeout):
            link.connect()
        partition.renew("90s")
        for netns in link.client, link.peer:
            assert playdead.status(netns)[0]["left_ms"] > 60_000
    link.connect()


def test_a_probe_raises_if_the_peer_looks_different(playdead, link):
    with playdead.dead_host(PEER, netns=link.client):
        report = playdead.probe(f"{PEER}:80", expect="dead-host", netns=link.client, timeout="300ms")
        assert report["verdict"]["met"]
        with pytest.raises(AssertionError, match="dead-process: NOT as expected"):
            playdead.probe(f"{PEER}:80", expect="dead-process", netns=link.client, timeout="300ms")


def test_errors_have_the_text_of_playdead(playdead):
    with pytest.raises(Error, match="needs a port, e.g. 10.0.0.1:PORT"):
        playdead.dead_process("10.0.0.1")
    with pytest.raises(Error, match="unknown field `colour`"):
        playdead.dead_host("10.0.0.1", colour="red")


def test_a_session_that_has_died_is_reported_and_its_faults_are_healed(playdead, link):
    with Session() as session:
        with pytest.raises(Error, match="ended with exit code -9"):
            with session.dead_host(PEER, netns=link.client):
                os.kill(session._process.pid, signal.SIGKILL)
                session._process.wait()
        with pytest.raises(Error, match="ended with exit code -9"):
            session.status()
    assert playdead.status(link.client) == []
    with Session(["sh", "-c", "echo no such host >&2; exit 7"]) as session:
        with pytest.raises(Error, match="exit code 7: no such host"):
            session.status()
