"""A redis-py pool meets a fault only if the test uses it. Needs `-p pytester` and a Redis at REDIS_PORT."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.parametrize("scope", ["namespace", "process"])

PRELUDE = """
import os, time
import pytest, redis
from playdead import Session

DB = "127.0.0.1", int(os.environ["REDIS_PORT"])

def connect():
    client = redis.Redis(*DB)
    client.ping()
    client.ping()
    return client

@pytest.fixture
def pooled():
    client = connect()
    yield client
    client.connection_pool.disconnect()
"""

POOLS = {"local": ("playdead", "client = connect()"), "fixture": ("playdead, pooled", "client = pooled")}


def run_tests(pytester, scope, *lines, repeats=1):
    """Runs the lines as a test, once with each kind of pool."""
    source = PRELUDE
    for name, (fixtures, set_up) in POOLS.items():
        source += f"@pytest.mark.parametrize('run', range({repeats}))\ndef test_{name}({fixtures}, run):\n"
        source += "".join(f"    {line}\n" for line in [set_up, *lines])
    pytester.makepyfile(source)
    return pytester.runpytest_subprocess("-o", f"playdead_scope={scope}")


def assert_untested(result, tests):
    result.assert_outcomes(failed=tests)
    result.stdout.fnmatch_lines(["E*AssertionError: *matched no packets*"] * tests)


def test_the_delayed_ack_of_the_set_up_is_no_hit(pytester, scope):
    result = run_tests(pytester, scope, "with playdead.dead_host(DB): time.sleep(0.1)", repeats=10)
    assert_untested(result, 10 * len(POOLS))


@pytest.mark.parametrize("close", ["fin", "reset"])
def test_closing_an_idle_pool_is_no_hit(pytester, scope, close):
    block = f"with playdead.dead_process(DB, open_connections='{close}'): time.sleep(0.1)"
    assert_untested(run_tests(pytester, scope, block), len(POOLS))


@pytest.mark.parametrize("kind", ["dead_host", "dead_process"])
def test_the_end_of_the_pool_is_no_hit_for_a_fault_that_the_test_leaves(pytester, scope, kind):
    assert_untested(run_tests(pytester, scope, f"playdead.{kind}(DB)", "time.sleep(0.1)"), len(POOLS))


@pytest.mark.parametrize("close", ["fin", "reset"])
def test_a_reconnection_after_the_block_is_a_hit(pytester, scope, close):
    result = run_tests(
        pytester,
        scope,
        "before = client.client_id()",
        f"with playdead.dead_process(DB, open_connections='{close}') as fault: pass",
        "assert client.client_id() != before",
        "assert fault.hits",
    )
    result.assert_outcomes(passed=len(POOLS))


@pytest.mark.parametrize("then, is_tested", [("client.ping()", True), ("pass", False)])
def test_a_script_is_judged_when_its_session_closes(scope, then, is_tested):
    script = f"""{PRELUDE}
def main(session):
    client = connect()
    with session.dead_process(DB): pass
    {then}

with Session(require_hits=True, scope="{scope}") as session:
    main(session)
"""
    result = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=False)
    assert (result.returncode == 0, "matched no packets" not in result.stderr) == (is_tested, is_tested), result.stderr
