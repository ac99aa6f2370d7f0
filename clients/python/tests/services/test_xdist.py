"""pytest-xdist workers have their own sessions, but share the network namespace."""

TESTS = """
import pathlib, socket, time
import pytest
from playdead import Error

def meet(step, worker_id):
    pathlib.Path(f"{step}-{worker_id}").touch()
    deadline = time.monotonic() + 60
    while len(list(pathlib.Path().glob(f"{step}-*"))) < 2:
        assert time.monotonic() < deadline
        time.sleep(0.01)

def test_workers(playdead, worker_id):
    own, other = ("127.0.1.1", "127.0.1.2")[:: 1 if worker_id == "gw0" else -1]
    with socket.create_server((own, 80)), playdead.dead_process((own, 80)):
        meet("injected", worker_id)
        assert len(playdead.status()) == 2
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((other, 80), timeout=30)
        with pytest.raises(Error, match="is held by|is already active"):
            playdead.dead_process((other, 80))
        meet("checked", worker_id)
"""


def test_workers_see_the_faults_of_each_other(pytester, playdead):
    pytester.makepyfile(TESTS)
    pytester.runpytest_subprocess("-n2", "--dist=each").assert_outcomes(passed=2)
    assert playdead.status() == []
