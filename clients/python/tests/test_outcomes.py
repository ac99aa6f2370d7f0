"""A fault that matched packets still fails its test if it did not last."""

import json
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from conftest import PEER, inside
from playdead import Error, Session


def run(*command):
    subprocess.run(command, check=True)


def hit(link, fault):
    with inside(link.client), socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.sendto(b"", (PEER, 9))
    assert fault.hits
    return fault


@pytest.fixture
def hosts(link):
    """The hosts file of the client, in which `db` is the peer."""
    path = Path("/etc/netns", link.client, "hosts")
    path.parent.mkdir(parents=True)
    path.write_text(f"{PEER} db\n")
    yield path
    shutil.rmtree(path.parent)


@pytest.fixture(params=["share_healed", "namespace_recreated", "table_flushed", "host_moved", "taken_over"])
def ended_early(request, playdead, link, hosts):
    """Returns a function that injects a fault, sends it a packet and ends it early, and the expected reason."""
    link.connect()
    groups = [[link.client], [link.peer]]

    def share_healed(**options):
        fault = hit(link, playdead.partition(groups, for_="10m", **options))
        # The share of the peer keeps the hits.
        run("playdead", "heal", fault.name, "--no-require-hits", "--netns", link.client)
        return fault

    def namespace_recreated(**options):
        fault = hit(link, playdead.partition(groups, **options))
        run("ip", "netns", "del", link.peer)
        run("ip", "netns", "add", link.peer)
        return fault

    def table_flushed(**options):
        fault = hit(link, playdead.dead_host(PEER, netns=link.client, for_="10m", **options))
        script = "nft list tables | sed 's/^/flush /' | nft -f -"
        run("ip", "netns", "exec", link.client, "sh", "-c", script)
        return fault

    def host_moved(**options):
        fault = hit(link, playdead.dead_host("db", netns=link.client, **options))
        hosts.write_text("10.99.0.3 db\n")
        return fault

    def taken_over(**options):
        fault = hit(link, playdead.dead_host(PEER, netns=link.client, **options))
        with Session(require_hits=False) as other:
            other.dead_host(PEER, netns=link.client, replace=True)
        return fault

    return {
        "share_healed": (share_healed, f"removed the rules .*{link.client}"),
        "namespace_recreated": (namespace_recreated, "restarted with a new network namespace"),
        "table_flushed": (table_flushed, "removed some of the rules"),
        "host_moved": (host_moved, f"db moved from {PEER} to 10.99.0.3"),
        "taken_over": (taken_over, "another process replaced it"),
    }[request.param]


def test_an_early_end_fails_if_hits_are_required(playdead, link, ended_early):
    inject, reason = ended_early
    with pytest.raises(AssertionError, match=f"ended early: .*{reason}"), inject():
        pass
    assert playdead.status(link.client) == playdead.status(link.peer) == []


def test_an_early_end_warns_otherwise(ended_early):
    inject, reason = ended_early
    with pytest.warns(UserWarning, match=f"ended early: .*{reason}"), inject(require_hits=False) as fault:
        pass
    assert fault.hits


def test_a_removed_fault_has_no_hits_and_leaves_its_successor_alone(playdead, link):
    fault = playdead.dead_host(PEER, netns=link.client, name="db", for_="10m")
    run("playdead", "dead-host", PEER, "--netns", link.client, "--name", "db", "--for", "1m", "--replace")
    for use in lambda: fault.hits, lambda: fault.renew("1h"), fault.heal, lambda: fault.hits:
        with pytest.raises(Error, match="db was removed by another process"):
            use()
    [successor] = playdead.status(link.client)
    assert successor["left_ms"] <= 60_000


FIXED_SESSION = """
import json, sys
for line in sys.stdin:
    print(json.dumps({"id": json.loads(line)["id"], "ok": json.loads(sys.argv[1])}), flush=True)
"""


def test_a_lost_fault_is_an_error_even_if_hits_are_optional():
    reply = {"version": "0.8.0", "name": "db", "notes": [], "verdict": "lost", "fails": True}
    reply.update(packets=[1, 1], problems=["db ended early: stalled"], early_ends=[{"cause": "lapsed"}])
    with Session([sys.executable, "-c", FIXED_SESSION, json.dumps(reply)]) as session:
        fault = session.dead_host(PEER)
        for use in lambda: fault.hits, fault.heal:
            with pytest.raises(Error, match="stalled"):
                use()
