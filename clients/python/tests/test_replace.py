"""A fault that a later injection removes keeps its counters, and healing it leaves its successor alone."""

import socket

import pytest
from conftest import PEER, inside
from playdead import Error, Session
from waiting import eventually


def send(link, packets):
    with inside(link.client), socket.socket(type=socket.SOCK_DGRAM) as udp:
        for _ in range(packets):
            udp.sendto(b"", (PEER, 9))


@pytest.mark.parametrize(
    "old_options, new_options",
    [
        ({}, {"replace": True}),
        ({"name": "old"}, {"name": "new", "replace": True}),
        ({"name": "db", "direction": "to"}, {"name": "db", "replace": True}),
        ({"for_": "10m"}, {"for_": "20m"}),
    ],
)
def test_a_replaced_fault_keeps_its_hits(playdead, link, old_options, new_options):
    link.connect()
    old = playdead.dead_host(f"{PEER}:9", netns=link.client, **old_options)
    send(link, 2)
    new = playdead.dead_host(f"{PEER}:9", netns=link.client, **new_options)
    send(link, 3)
    assert (old.hits, new.hits) == (2, 3)
    with pytest.raises(Error, match="has ended"):
        old.renew(60)
    old.heal()
    assert [active["name"] for active in playdead.status(link.client)] == [new.name]
    playdead.heal()
    assert playdead.status(link.client) == []


def test_the_teardown_checks_the_hits_of_a_replaced_fault(playdead, link):
    link.connect()
    # Without the port, the delayed ACK of the closed connection could match.
    playdead.dead_host(f"{PEER}:9", netns=link.client, name="unused")
    playdead.slow(PEER, delay="1ms", netns=link.client, replace=True)
    send(link, 1)
    playdead.dead_process(f"{PEER}:9", netns=link.client, replace=True)
    send(link, 1)
    with pytest.raises(AssertionError, match="unused matched no packet"):
        playdead.heal()
    assert playdead.status(link.client) == []


@pytest.mark.parametrize("name", ["old", "new"])
def test_a_partition_is_replaced(playdead, link, name):
    link.connect()
    old = playdead.partition([[link.client], [link.peer]], name="old")
    send(link, 2)
    with playdead.partition([[link.client], [link.peer]], name=name, replace=True):
        send(link, 1)
    assert old.hits >= 2
    playdead.heal()
    assert playdead.status(link.client) == playdead.status(link.peer) == []


def test_a_fault_with_the_same_name_in_another_namespace_stays(playdead, link):
    for netns in link.client, link.peer:
        playdead.dead_host("10.99.0.3", name="db", netns=netns, replace=True, require_hits=False)
    playdead.heal()
    assert playdead.status(link.client) == playdead.status(link.peer) == []


def test_an_expired_fault_survives_the_next_injection(playdead, link):
    expired = playdead.dead_host(PEER, for_="1ms", netns=link.client, require_hits=False)
    eventually(lambda: not playdead.status(link.client)[0]["left_ms"])
    playdead.dead_host("10.99.0.3", netns=link.client, require_hits=False)
    playdead.heal()
    assert playdead.status(link.client) == []
    assert expired.hits == 0


def test_removal_by_another_process_is_still_reported(playdead, link):
    removed = playdead.dead_host(PEER, for_="10m", netns=link.client, require_hits=False)
    with Session() as other:
        other.request("heal", netns=link.client)
    playdead.dead_host("10.99.0.3", netns=link.client, replace=True, require_hits=False).heal()
    with pytest.raises(Error, match="removed by another process"):
        removed.heal()


@pytest.mark.parametrize("outer_lease", [None, "10m"])
@pytest.mark.parametrize("inner_lease", [None, "10m"])
@pytest.mark.parametrize("is_partition", [False, True])
def test_an_identical_nested_fault_does_not_end_the_outer_one(playdead, link, outer_lease, inner_lease, is_partition):
    def inject(lease):
        if is_partition:
            return playdead.partition([[link.client], [link.peer]], for_=lease)
        return playdead.dead_host(f"{PEER}:9", netns=link.client, for_=lease)

    link.connect()
    with inject(outer_lease) as outer:
        with inject(inner_lease):
            send(link, 1)
        assert [active["name"] for active in playdead.status(link.client)] == [outer.name]
    assert playdead.status(link.client) == []
