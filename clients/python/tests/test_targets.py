"""Targets, flapping and quorum checks that need no container engine."""

import signal
import socket
import subprocess
import sys

import pytest
from conftest import PEER, inside
from playdead import Error
from waiting import eventually


def connects(link):
    try:
        link.connect()
    except OSError:
        return False
    return True


@pytest.fixture
def client_pid(link):
    command = ["ip", "netns", "exec", link.client, "cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as process:
        process.stdin.write(b"ready\n")
        process.stdout.readline()
        yield process.pid


def test_a_pid_selects_its_namespace(playdead, link, client_pid):
    with playdead.dead_process((PEER, 80), pid=client_pid, for_=60) as fault:
        fault.renew(600)
        assert playdead.status(link.client)[0]["left_ms"] > 60_000
        assert [active["name"] for active in playdead.status(pid=client_pid)] == [fault.name]
        playdead.probe((PEER, 80), expect="dead-process", only=["connect"], timeout=30, pid=client_pid)
    with playdead.partition([{"pid": client_pid}, link.peer]):
        assert not connects(link)
    eventually(lambda: connects(link))


@pytest.mark.parametrize("is_partition", [False, True])
def test_a_fault_flaps_until_it_is_healed(playdead, link, is_partition):
    options = {"up": 0.5, "down": "1s", "jitter": 10, "jitter_seed": 1, "cycles": 10_000}
    if is_partition:
        fault = playdead.partition([[link.client], [link.peer]], **options)
    else:
        fault = playdead.dead_process((PEER, 80), netns=link.client, **options)
    with fault:
        eventually(lambda: not connects(link))
        eventually(lambda: connects(link))
        eventually(lambda: not connects(link))
    assert playdead.status(link.client) == playdead.status(link.peer) == []


def test_a_missing_quorum_raises(playdead, link):
    with pytest.raises(AssertionError, match=f"(?s){link.peer}.*no quorum"):
        playdead.wait_for_quorum(link.peer, check="etcd:2379", wait=0.1)
    with pytest.raises(AssertionError, match=r"(?s)listens on 80, not on 2379.*quorum unknown"):
        playdead.wait_for_quorum(link.peer, wait=0.1)


def test_ctrl_c_ends_the_wait_for_a_quorum(link):
    script = f"import playdead; playdead.Session().wait_for_quorum('{link.peer}', wait='1h')"
    with inside(link.peer):
        server = socket.create_server(("", 2379))
    server.settimeout(60)
    with server, subprocess.Popen([sys.executable, "-c", script]) as process:
        try:
            server.accept()[0].close()
            process.send_signal(signal.SIGINT)
            assert process.wait(timeout=60) == -signal.SIGINT
        finally:
            process.kill()


@pytest.mark.parametrize("member", [5, None, {}, {"host": "db"}, {"container": "db", "pid": 1}])
def test_an_invalid_member_is_an_error(playdead, link, member):
    with pytest.raises(Error, match="a member must be"):
        playdead.partition([[link.client], [member]])
    with pytest.raises(Error, match="a member must be"):
        playdead.wait_for_quorum(member)
