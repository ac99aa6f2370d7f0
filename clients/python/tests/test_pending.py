"""When the client asks again for a pending verdict. redis_pool/ tests the same with a real session and server."""

import subprocess
import sys
from pathlib import Path

import pytest

SCRIPT = str(Path(__file__).with_name("scripted_session.py"))

INJECT = "inject require-hits=True"
ASK = "outcome heal=True later=True"

PRELUDE = """
import asyncio, sys
from playdead import Session

def start():
    return Session([sys.executable, *{arguments}], require_hits=True)

def log(event):
    with open("events", "a") as events:
        print(event, file=events)

class Pool:
    def __del__(self):
        log("collected")
"""

FIXTURES = """
import pytest

@pytest.fixture(scope="session")
def playdead_session():
    with start() as session:
        yield session

@pytest.fixture
def client():
    yield
    log("torn down")
"""

# Each defines `use(playdead)`, which has a pool in a local variable.
ENDINGS = {
    "with": "def use(playdead):\n    pool = Pool()\n    with playdead.dead_process('db:1'): pass\n    log('healed')",
    "heal": "def use(playdead):\n    pool = Pool()\n    playdead.dead_process('db:1').heal()\n    log('healed')",
    "heal_all": "def use(playdead):\n    pool = Pool()\n    playdead.dead_process('db:1'); playdead.heal(); log('healed')",
    "helper": """
def restart(playdead):
    with playdead.dead_process('db:1'): pass

def use(playdead):
    pool = Pool()
    restart(playdead)
    log('healed')
""",
    "coroutine": """
async def restart(playdead):
    with playdead.dead_process('db:1'): await asyncio.sleep(0)

async def main(playdead):
    pool = Pool()
    await restart(playdead)
    log('healed')

def use(playdead):
    asyncio.run(main(playdead))
""",
}


def prelude(verdict):
    return PRELUDE.format(arguments=[SCRIPT, verdict])


def events(pytester):
    return (pytester.path / "events").read_text().splitlines()


def run_test(pytester, verdict, code):
    pytester.makepyfile(prelude(verdict) + FIXTURES + code)
    return pytester.runpytest_subprocess()


def run_script(code):
    return subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)


@pytest.mark.parametrize("ending", ENDINGS)
def test_pytest_asks_again_before_the_locals_and_fixtures_end(pytester, ending):
    result = run_test(pytester, "tested", ENDINGS[ending] + "\ndef test(playdead, client): use(playdead)")
    result.assert_outcomes(passed=1)
    assert events(pytester) == [INJECT, ASK, "healed", ASK, "collected", "torn down"]


def test_a_fault_that_stays_untested_fails_in_the_call_phase(pytester):
    result = run_test(pytester, "untested", ENDINGS["with"] + "\ndef test(playdead): use(playdead)")
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["*AssertionError: db matched no packets*"])


def test_a_fault_that_the_test_leaves_is_judged_before_the_locals_and_fixtures_end(pytester):
    result = run_test(pytester, "tested", "def test(playdead, client): pool = Pool(); playdead.dead_process('db:1')")
    result.assert_outcomes(passed=1)
    assert events(pytester) == [INJECT, ASK, ASK, "collected", "torn down"]


def test_a_fault_that_ends_in_a_teardown_is_judged_at_once(pytester):
    fixture = "@pytest.fixture\ndef dead(playdead, client):\n    with playdead.dead_process('db:1'): yield\n"
    run_test(pytester, "untested", fixture + "def test(dead): pass").assert_outcomes(passed=1, errors=1)
    assert events(pytester) == [INJECT, ASK, ASK, "torn down"]


@pytest.mark.parametrize("then, outcome", [("pytest.skip()", "skipped"), ("assert False", "failed")])
def test_a_test_that_ends_early_releases_the_key_and_fails_at_most_once(pytester, then, outcome):
    result = run_test(pytester, "untested", f"def test(playdead): playdead.dead_process('db:1').heal(); {then}")
    result.assert_outcomes(**{outcome: 1})
    assert events(pytester) == [INJECT, ASK, ASK]
    assert ("playdead: db matched no packets" in result.stdout.str()) == (outcome == "failed")


def test_reading_the_hits_does_not_decide_a_pending_verdict(pytester):
    test = "def test(playdead):\n    with playdead.dead_process('db:1') as fault: pass\n    assert fault.hits"
    run_test(pytester, "untested", test).assert_outcomes(failed=1)
    assert events(pytester) == [INJECT, ASK, "outcome heal=False later=False", ASK]


@pytest.mark.parametrize("ending", ENDINGS)
@pytest.mark.parametrize("verdict, code", [("tested", 0), ("untested", 1)])
def test_a_script_asks_again_when_its_session_closes(pytester, ending, verdict, code):
    result = run_script(prelude(verdict) + ENDINGS[ending] + "\nwith start() as session: use(session); log('returned')")
    assert result.returncode == code, result.stderr
    assert events(pytester) == [INJECT, ASK, "healed", "returned", ASK, "collected"]


def test_a_session_without_a_with_block_asks_again_at_the_exit(pytester):
    assert run_script(prelude("untested") + ENDINGS["with"] + "\nuse(start())").returncode == 3
    assert events(pytester) == [INJECT, ASK, "healed", ASK, "collected"]


def test_a_fault_that_needs_no_hits_is_never_pending(pytester):
    test = "def test(playdead): playdead.dead_process('db:1', require_hits=False)"
    run_test(pytester, "tested", test).assert_outcomes(passed=1)
    assert events(pytester) == ["inject require-hits=False", "outcome heal=True later=False"]
