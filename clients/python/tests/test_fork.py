"""A forked child neither keeps its parent's session open nor uses it."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress

from conftest import PEER
from waiting import eventually

DAEMON = """
import multiprocessing, pathlib, signal

def test_daemon(playdead):
    playdead.dead_host("{peer}", netns="{netns}", require_hits=False)
    multiprocessing.get_context("fork").Process(target=signal.pause, daemon=True).start()
    pathlib.Path("forked").touch()
    {then}
"""

# The lock stands for a thread in the middle of a request. The child leaves through both `with` statements.
CHILD = """
import os, sys
import pytest
from playdead import Error, Session

peer, netns = sys.argv[1:]
with Session(require_hits=True) as session, session.dead_process((peer, 80), netns=netns) as fault:
    session._lock.acquire()
    if os.fork() == 0:
        for use in session.status, fault.heal, lambda: fault.hits, lambda: session.wait_for_quorum(netns):
            with pytest.raises(Error, match="a forked child must start its own Session"):
                use()
        session.heal()
        with Session(require_hits=False) as own, own.dead_host("10.99.0.3", netns=netns):
            if os.fork() == 0:
                sys.exit()
            assert os.wait()[1] == 0
            assert len(own.status(netns)) == 2
        sys.exit()
    session._lock.release()
    assert os.wait()[1] == 0
    assert [active["name"] for active in session.status(netns)] == [fault.name]
    session.probe((peer, 80), expect="dead-process", only=["connect"], timeout=30, netns=netns)
"""


@contextmanager
def python(*arguments):
    """Runs Python, and kills it and its children at the end."""
    with subprocess.Popen([sys.executable, *arguments], stderr=subprocess.PIPE, start_new_session=True) as process:
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


def test_pytest_exits_although_a_daemon_runs(pytester, link):
    pytester.makepyfile(DAEMON.format(peer=PEER, netns=link.client, then=""))
    with python("-m", "pytest") as run:
        assert run.wait(timeout=60) == 0


def test_killing_pytest_heals_although_a_daemon_survives(pytester, playdead, link):
    pytester.makepyfile(DAEMON.format(peer=PEER, netns=link.client, then="signal.pause()"))
    with python("-m", "pytest") as run:
        eventually((pytester.path / "forked").exists)
        assert playdead.status(link.client)
        run.kill()
        run.wait()
        eventually(lambda: not playdead.status(link.client))
        os.killpg(run.pid, 0)


def test_a_child_cannot_use_or_heal_the_session(link):
    with python("-W", "error::ResourceWarning", "-c", CHILD, PEER, link.client) as run:
        assert (run.communicate(timeout=60)[1].decode(), run.returncode) == ("", 0)
