"""A scoped fault affects one program, and a default scope applies only in the namespace of the tests."""

import os
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest
from conftest import PEER
from playdead import Contact, Error, Session

SERVER = "127.0.0.9", 7000

# For each input line, prints the errno of a connection attempt.
CLIENT = f"""
import socket, sys
for _ in sys.stdin:
    with socket.socket() as client:
        print(client.connect_ex({SERVER}), flush=True)
"""

FORK = f"""
import os, socket
from playdead import Session

with Session(scope="process") as parent:
    if os.fork() == 0:
        with Session(scope=parent.scope, require_hits=False) as child, child.dead_host({SERVER}):
            assert [active["scope"] for active in child.status()] == [f"pid:{{os.getpid()}}"]
        os._exit(0)
    assert os.wait()[1] == 0
"""

SUITE = """
import os

def scope_of(session, **options):
    with session.dead_host("127.0.0.9", require_hits=False, **options):
        [active] = session.status()
    return active.get("scope")

def test_session_fixture(playdead_session):
    assert scope_of(playdead_session) == {expected}

def test_default(playdead):
    assert scope_of(playdead) == {expected}

def test_opt_out(playdead):
    assert scope_of(playdead, scope="namespace") is None
"""

OVERRIDE = """
import pytest
from playdead import Session

@pytest.fixture(scope="session")
def playdead_session():
    with Session({}) as session:
        yield session
"""


@pytest.fixture
def server():
    with socket.create_server(SERVER) as listener:
        yield listener


@contextmanager
def other_process():
    """Yields the PID of a child process, and a function that reports whether the child can connect."""
    with subprocess.Popen([sys.executable, "-c", CLIENT], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:

        def child_connects():
            os.write(child.stdin.fileno(), b"\n")
            return int(child.stdout.readline()) == 0

        yield child.pid, child_connects


def connects():
    with socket.socket() as client:
        return client.connect_ex(SERVER) == 0


def scopes(session, netns=None):
    return [active.get("scope") for active in session.status(netns)]


def test_the_process_scope_covers_threads_children_and_open_connections(playdead, server):
    cgroup = Path("/proc/self/cgroup").read_text()
    with other_process() as (_, child_connects), socket.create_connection(SERVER, timeout=30) as opened:
        with server.accept()[0], playdead.dead_process(SERVER, scope="process"), ThreadPoolExecutor() as threads:
            assert (connects(), threads.submit(connects).result(), child_connects()) == (False, False, False)
            assert opened.recv(1) == b""
        assert connects() and child_connects()
    assert Path("/proc/self/cgroup").read_text() == cgroup


def test_the_session_is_outside_the_scope(playdead):
    # No server is listening.
    with playdead.dead_host(SERVER, scope="process", require_hits=False) as fault:
        playdead.probe(SERVER, expect="dead-process", only=["connect"], timeout=30)
    assert not fault.hits


def test_a_pid_scope_spares_the_test(playdead, server):
    with other_process() as (pid, child_connects), playdead.dead_process(SERVER, scope=f"pid:{pid}") as fault:
        assert connects() and not fault.hits
        assert not child_connects()


@pytest.mark.parametrize(
    "kind, options",
    [
        *[(kind, {}) for kind in ("dead_host", "dead_process", "hung_process", "hush", "unreachable", "rebooted")],
        ("lossy", {"percent": 50}),
        ("slow", {"delay": 0.1}),
        ("dead_host", {"up": 1, "down": 60}),
    ],
)
def test_every_kind_takes_a_scope(playdead, server, kind, options):
    with getattr(playdead, kind)(SERVER, scope="process", require_hits=False, **options) as fault:
        assert scopes(playdead) == [f"pid:{os.getpid()}"]
    assert fault.contacted == []


def test_a_fault_without_hits_lists_what_the_process_contacted(playdead, server):
    expected = [Contact(endpoint="127.0.0.9:7001", proto="tcp")]
    fault = playdead.dead_host(SERVER, scope="process")
    with pytest.raises(AssertionError, match=r"matched no packets.*contacted 127.0.0.9:7001 \(tcp\)"), fault:
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("127.0.0.9", 7001))
        assert fault.contacted == expected
    assert fault.contacted == expected
    assert playdead.dead_host(SERVER, require_hits=False).contacted is None


def test_the_default_of_a_session_skips_targets_and_partitions(link):
    own = f"pid:{os.getpid()}"
    with Session(scope="process", require_hits=False) as session:
        for options, expected in [
            ({}, own),
            ({"scope": None, "netns": None}, own),
            ({"scope": "namespace"}, None),
            ({"pid": os.getpid()}, None),
            ({"netns": link.client}, None),
            ({"netns": link.client, "scope": "process"}, own),
        ]:
            with session.dead_host(PEER, **options):
                assert scopes(session, options.get("netns")) == [expected], options
        with session.partition([[link.client], [link.peer]]):
            assert scopes(session, link.client) == [None]
    for target in ["--netns", link.client], [f"--netns={link.client}"]:
        command = ["playdead", "session", *target]
        with Session(command, scope="process", require_hits=False) as session, session.dead_host(PEER):
            assert scopes(session, link.client) == [None]


def test_a_partition_takes_no_scope(playdead, link):
    with pytest.raises(Error, match="takes no scope"):
        playdead.partition([[link.client], [link.peer]], scope="process")
    assert playdead.status(link.client) == []


@pytest.mark.parametrize("scope", ["", "command", "Process", "process:1", "pid:", "pid:x", "unit:", 7, False])
def test_an_invalid_scope_does_not_widen_a_fault(playdead, scope):
    with pytest.raises(Error, match="invalid scope"):
        playdead.dead_host(SERVER, scope=scope)
    with pytest.raises(Error, match="invalid scope"):
        Session(scope=scope)
    assert playdead.status() == []


def test_the_session_looks_up_a_unit(playdead):
    with pytest.raises(Error, match="unit.*no-such-unit"):
        playdead.dead_host(SERVER, scope="unit:no-such-unit.service")


def test_a_forked_child_scopes_itself():
    subprocess.run([sys.executable, "-c", FORK], check=True)


@pytest.mark.parametrize(
    "arguments, is_scoped",
    [
        (None, True),
        ("", True),
        ('["playdead", "session", "-v"]', True),
        ('scope="namespace"', False),
        ('["playdead", "session", "--pid", str(__import__("os").getpid())]', False),
        ('["env", "playdead", "session"], scope="process"', True),
    ],
)
def test_the_ini_option_is_the_default_of_any_session_fixture(pytester, arguments, is_scoped):
    pytester.makeini("[pytest]\nplaydead_scope = process")
    pytester.makepyfile(SUITE.format(expected='f"pid:{os.getpid()}"' if is_scoped else None))
    if arguments is not None:
        pytester.makeconftest(OVERRIDE.format(arguments))
    pytester.runpytest_subprocess().assert_outcomes(passed=3)


def test_the_ini_option_does_not_guess_where_a_wrapper_runs_the_session(pytester, link):
    pytester.makepyfile(SUITE.format(expected=None))
    pytester.makeconftest(OVERRIDE.format(["ip", "netns", "exec", link.client, "playdead", "session"]))
    result = pytester.runpytest_subprocess("-o", "playdead_scope=process")
    result.assert_outcomes(failed=2, passed=1)
    result.stdout.fnmatch_lines(['E*session started through ip; pass scope="namespace" to Session*'])


def test_an_invalid_ini_option_is_one_error(pytester):
    pytester.makepyfile(SUITE.format(expected=None))
    result = pytester.runpytest_subprocess("-o", "playdead_scope=thread")
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    message = "ERROR: invalid playdead_scope 'thread'; use process, pid:N, unit:NAME or namespace"
    assert list(filter(None, result.outlines + result.errlines)) == [message]
