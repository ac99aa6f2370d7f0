"""pytest-xdist workers have their own sessions, but share the network namespace."""

TESTS = """
import pathlib, socket, time
import pytest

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
        meet("refused", worker_id)
        with playdead.dead_process((other, 80)) as identical:
            meet("repeated", worker_id)
            names = {active["name"] for active in playdead.status()}
            assert len(names) == 4 and identical.name.endswith("-2") and identical.name[:-2] in names
            with pytest.raises(ConnectionRefusedError):
                socket.create_connection((other, 80), timeout=30)
            meet("counted", worker_id)
        meet("healed", worker_id)
        assert len(playdead.status()) == 2
        meet("checked", worker_id)
"""


def test_workers_see_the_faults_of_each_other(pytester, playdead):
    pytester.makepyfile(TESTS)
    pytester.runpytest_subprocess("-n2", "--dist=each").assert_outcomes(passed=2)
    assert playdead.status() == []
