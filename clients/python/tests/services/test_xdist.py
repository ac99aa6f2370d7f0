"""pytest-xdist workers have their own sessions, but share the network namespace."""

import pytest

MEET = """
import pathlib, socket, time
import pytest

def meet(step, worker_id):
    pathlib.Path(f"{step}-{worker_id}").touch()
    deadline = time.monotonic() + 60
    while len(list(pathlib.Path().glob(f"{step}-*"))) < 2:
        assert time.monotonic() < deadline
        time.sleep(0.01)
"""

TESTS = """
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

# gw0 ends its first test, and so heals, while gw1 keeps an identical fault.
SCOPED_TESTS = """
SERVER = "127.0.1.1", 80

def connects():
    with socket.socket() as client:
        return client.connect_ex(SERVER) == 0

@pytest.fixture(scope="module")
def server():
    with socket.create_server(SERVER, reuse_port=True):
        yield

def test_first(server, playdead, worker_id):
    meet("listening", worker_id)
    fault = playdead.dead_process(SERVER, **{options})
    meet("injected", worker_id)
    assert len(playdead.status()) == 2
    assert not connects()
    hits = fault.hits
    meet("refused", worker_id)
    if worker_id == "gw1":
        meet("healed", worker_id)
        assert [active["name"] for active in playdead.status()] == [fault.name]
        assert fault.hits == hits
        assert not connects()
        meet("checked", worker_id)

def test_second(server, worker_id):
    if worker_id == "gw0":
        assert connects()
        meet("healed", worker_id)
        meet("checked", worker_id)
"""


def test_workers_see_the_faults_of_each_other(pytester, playdead):
    pytester.makepyfile(MEET + TESTS)
    pytester.runpytest_subprocess("-n2", "--dist=each").assert_outcomes(passed=2)
    assert playdead.status() == []


@pytest.mark.parametrize("options", [{}, {"for_": 600}, {"replace": True}])
def test_a_worker_neither_replaces_nor_heals_the_scoped_fault_of_another(pytester, playdead, options):
    pytester.makepyfile(MEET + SCOPED_TESTS.format(options=options))
    pytester.runpytest_subprocess("-n2", "--dist=each", "-o", "playdead_scope=process").assert_outcomes(passed=4)
    assert playdead.status() == []
