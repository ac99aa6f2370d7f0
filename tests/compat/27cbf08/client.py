"""A program written against the Python client of 27cbf08. scripts/check-upgrade runs it with that client."""

import subprocess

import playdead

PEER = "10.0.0.2:80"


def is_reachable(address, timeout=30):
    curl = ["ip", "netns", "exec", "n1", "curl", "-so", "/dev/null", "--max-time", str(timeout), address]
    return subprocess.run(curl, check=False).returncode == 0


def raises(kind, action):
    try:
        action()
    except kind:
        return True
    return False


with playdead.Session(require_hits=True) as session:
    with session.dead_process("0.0.0.0/0:80", except_="10.0.0.3", netns="n1", for_=60, name="leased") as fault:
        session.probe(PEER, expect="dead-process", only=["connect"], timeout=30, netns="n1")
        assert is_reachable("10.0.0.3")
        fault.renew("2m")
        assert [(one["name"], one["left_ms"] > 60_000) for one in session.status("n1")] == [("leased", True)]
    assert fault.hits > 0

    with session.slow(("10.0.0.2", 80), delay="1ms", rate="10mbit", netns="n1") as fault:
        assert is_reachable(PEER)
    assert fault.hits > 0 and fault.dropped == 0

    with session.partition([["n1"], ["n2", "n3"]], name="split"):
        assert not is_reachable(PEER, timeout=2)

    with session.dead_process(PEER, netns="n1", up=60, down=60):
        assert not is_reachable(PEER, timeout=2)

    with session.dead_process(PEER, netns="n1", name="first"):
        assert not is_reachable(PEER, timeout=2)
        with session.unreachable(PEER, netns="n1", name="second", replace=True):
            assert not is_reachable(PEER, timeout=2)
            assert [one["name"] for one in session.status("n1")] == ["second"]

    assert session.wait_for_quorum("n2", "n3", check="http:80/", timeout=30)["quorum"]["through"] == ["n2", "n3"]
    assert session.wait_for_quorum(nodes="playdead.toml", timeout=30, check="http:80/")["views"]

    session.dead_host("10.0.0.9", pid=1)
    assert raises(AssertionError, session.heal), "a fault without hits must fail"
    assert raises(playdead.Error, lambda: session.dead_process("10.0.0.2", netns="n1"))
    assert session.status("n1") == []
