"""A program written against the Python client of 2cadd90. scripts/check-upgrade runs it with that client."""

import os
import runpy
import socket
import subprocess
from pathlib import Path

import playdead

PEER = ("10.0.0.2", 80)


def is_reachable():
    try:
        socket.create_connection(PEER, timeout=30).close()
    except ConnectionRefusedError:
        return False
    return True


# This client sends other requests for the same program.
raises = runpy.run_path(str(Path(os.environ["RELEASE"]).parent / "27cbf08/client.py"))["raises"]

with playdead.Session(require_hits=True, scope="process") as session:
    with session.dead_process(PEER) as fault:
        assert not is_reachable()
        session.probe(PEER, expect="alive", only=["connect"], timeout=30)
        assert [one["scope"] for one in session.status()] == [f"pid:{os.getpid()}"]
    assert fault.hits > 0 and fault.contacted == [playdead.Contact("10.0.0.2:80", "tcp")]

    with session.dead_process(PEER, scope="namespace") as outer:
        with session.dead_process(PEER, scope="namespace", require_hits=False) as inner:
            assert inner.name != outer.name
        session.probe(PEER, expect="dead-process", only=["connect"], timeout=30)
    assert outer.contacted is None

    other = subprocess.Popen(["sleep", "infinity"])
    with session.dead_process(PEER, scope=f"pid:{other.pid}", require_hits=False) as fault:
        assert is_reachable()
    assert fault.hits == 0 and fault.contacted == []
    other.kill()
    other.wait()

    fault = session.dead_process(PEER, for_=600, name="removed")
    subprocess.run(["playdead", "heal", "removed"], check=True)
    assert raises(playdead.Error, fault.heal), "a fault that another process removed must fail"
    assert session.status() == []

assert "playdead-scope" not in Path("/proc/self/cgroup").read_text()
