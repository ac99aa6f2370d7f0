"""Every way to end a fault gives its verdict, unless the test is skipped."""

import re
import subprocess
import sys
from pathlib import Path

import pytest
from playdead import Session

README = Path(__file__).parents[1] / "README.md"

PRELUDE = """
import asyncio, contextlib, socket, sys, unittest
import pytest
from playdead import Session

DB = "127.0.0.9", 9

def send(port):
    with socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.sendto(b"", ("127.0.0.9", port))
"""

# Each uses the session `playdead`, and runs `work()` under the fault.
ENDINGS = {
    "with": "with playdead.dead_host(DB): work()",
    "heal": "fault = playdead.dead_host(DB); work(); fault.heal()",
    "heal_in_with": "with playdead.dead_host(DB) as fault: work(); fault.heal()",
    "heal_in_finally": "fault = playdead.dead_host(DB)\ntry: work()\nfinally: fault.heal()",
    "heal_in_except": "fault = playdead.dead_host(DB); work()\ntry: 1 / 0\nexcept ArithmeticError: fault.heal()",
    "heal_all": "playdead.dead_host(DB); work(); playdead.heal()",
    "heal_all_in_finally": "playdead.dead_host(DB)\ntry: work()\nfinally: playdead.heal()",
    "raw_heal": "fault = playdead.dead_host(DB); work(); playdead.request('heal', names=[fault.name])",
    "left_active": "playdead.dead_host(DB); work()",
    "replaced": "playdead.dead_host(DB); work(); playdead.dead_process(DB, replace=True, require_hits=False)",
    "caught_exception": "with contextlib.suppress(ArithmeticError), playdead.dead_host(DB): work(); 1 / 0",
    "exit_stack": "with contextlib.ExitStack() as stack: stack.enter_context(playdead.dead_host(DB)); work()",
    "coroutine": "async def main():\n    with playdead.dead_host(DB): await asyncio.sleep(0); work()\nasyncio.run(main())",
    "own_session": "with Session(require_hits=True) as own: own.dead_host(DB); work()",
}

FIXTURES = {
    "with": "with playdead.dead_host(DB): yield",
    "heal": "fault = playdead.dead_host(DB); yield; fault.heal()",
    "own_session": "with Session(require_hits=True) as own: own.dead_host(DB); yield",
}


def indent(code):
    return "    " + code.replace("\n", "\n    ")


def run_endings(pytester, work, scope="namespace"):
    tests = [f"def test_{name}(playdead):\n{indent(code)}" for name, code in ENDINGS.items()]
    pytester.makepyfile("\n".join([PRELUDE, f"def work(): {work}", *tests]))
    return pytester.runpytest_subprocess("-o", f"playdead_scope={scope}")


def run_fixtures(pytester, work, mark=""):
    parts = [PRELUDE]
    for name, code in FIXTURES.items():
        parts.append(f"@pytest.fixture\ndef by_{name}(playdead):\n{indent(code)}")
        parts.append(f"{mark}\ndef test_{name}(by_{name}): {work}")
    pytester.makepyfile("\n".join(parts))
    return pytester.runpytest_subprocess()


def run_script(code):
    script = PRELUDE.replace("import pytest\n", "") + code
    return subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=False)


def count_verdicts(result):
    return len(re.findall(r"^E .*matched no packets", result.stdout.str(), re.MULTILINE))


@pytest.mark.parametrize("scope", ["namespace", "process"])
def test_every_ending_fails_the_test_only_without_hits(pytester, scope):
    run_endings(pytester, "send(9)", scope=scope).assert_outcomes(passed=len(ENDINGS))
    result = run_endings(pytester, "send(10)", scope=scope)
    result.assert_outcomes(failed=len(ENDINGS))
    assert count_verdicts(result) == len(ENDINGS)


@pytest.mark.parametrize(
    "work, outcome",
    [("pytest.skip()", "skipped"), ("raise unittest.SkipTest", "skipped"), ("pytest.xfail()", "xfailed")],
)
def test_a_skip_after_the_injection_is_no_failure(pytester, work, outcome):
    run_endings(pytester, work).assert_outcomes(**{outcome: len(ENDINGS)})
    run_fixtures(pytester, work).assert_outcomes(**{outcome: len(FIXTURES)})


def test_an_expected_failure_needs_no_hits(pytester):
    result = run_fixtures(pytester, "raise OSError", "@pytest.mark.xfail(raises=OSError, strict=True)")
    result.assert_outcomes(xfailed=len(FIXTURES))


def test_a_failed_test_is_reported_once_and_with_the_verdict(pytester):
    result = run_endings(pytester, "assert 'the client' == 'fails over'")
    result.assert_outcomes(failed=len(ENDINGS))
    assert count_verdicts(result) == len(ENDINGS)


def test_the_fault_of_a_fixture_gets_its_verdict(pytester):
    run_fixtures(pytester, "send(9)").assert_outcomes(passed=len(FIXTURES))
    result = run_fixtures(pytester, "send(10)")
    result.assert_outcomes(failed=1, passed=2, errors=2)
    result.stdout.fnmatch_lines(["FAILED *::test_heal*", "ERROR *::test_with*", "ERROR *::test_own_session*"])


@pytest.mark.parametrize(
    "first, second, outcomes",
    [
        ("pytest.skip()", "pytest.skip()", {"skipped": 2}),
        ("pytest.skip()", "pass", {"skipped": 1, "passed": 1, "errors": 1}),
        ("pass", "pytest.skip()", {"skipped": 1, "passed": 1, "errors": 1}),
    ],
)
def test_a_skip_does_not_excuse_a_fault_that_another_test_shares(pytester, first, second, outcomes):
    fixture = "@pytest.fixture(scope='module', autouse=True)\ndef dead(playdead_session):\n"
    fixture += "    with playdead_session.dead_host(DB): yield"
    pytester.makepyfile(f"{PRELUDE}\n{fixture}\ndef test_first(): {first}\ndef test_second(): {second}")
    pytester.runpytest_subprocess().assert_outcomes(**outcomes)


def test_a_teardown_that_contacts_the_peer_is_no_hit(pytester):
    fixture = "@pytest.fixture\ndef client():\n    yield\n    send(9)"
    pytester.makepyfile(f"{PRELUDE}\n{fixture}\ndef test_idle(playdead, client): playdead.dead_host(DB)")
    pytester.runpytest_subprocess().assert_outcomes(failed=1)


def test_the_parallel_example_of_the_readme_names_a_wrong_port_as_the_cause(pytester):
    [example] = re.findall(r"```py\n(.*?)```", README.read_text(), re.DOTALL)
    example = example.replace('hung_process("127.0.0.1:8000"', 'hung_process("127.0.0.1:8001"')
    pytester.makepyfile(example.replace("range(8)", "range(1)"))
    server = [sys.executable, "-u", "-m", "http.server", "-b", "127.0.0.1", "8000"]
    with subprocess.Popen(server, stdout=subprocess.PIPE) as process:
        try:
            assert b"Serving" in process.stdout.readline()
            result = pytester.runpytest_subprocess()
        finally:
            process.kill()
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["E*DID NOT RAISE*", "*playdead: *matched no packets*contacted 127.0.0.1:8000 (tcp)*"])


@pytest.mark.parametrize("ending", ENDINGS)
def test_every_ending_fails_a_script_only_without_hits(ending):
    script = f"with Session(require_hits=True) as playdead:\n{indent(ENDINGS[ending])}"
    tested = run_script(f"def work(): send(9)\n{script}")
    assert (tested.returncode, tested.stderr) == (0, "")
    untested = run_script(f"def work(): send(10)\n{script}")
    assert untested.returncode == 1
    assert re.match("AssertionError: .*matched no packets", untested.stderr.splitlines()[-1])


@pytest.mark.parametrize("block", ["with playdead.dead_host(DB): sys.exit()", "playdead.dead_host(DB); sys.exit(0)"])
def test_a_successful_exit_does_not_hide_the_verdict(block):
    result = run_script(f"with Session(require_hits=True) as playdead:\n    {block}")
    assert result.returncode == 1 and "matched no packets" in result.stderr


def test_heal_gives_the_verdict_that_a_caught_exception_has_deferred():
    lines = [
        "def work(): pass",
        "playdead = Session(require_hits=True)",
        ENDINGS["caught_exception"],
        "playdead.heal()",
    ]
    result = run_script("\n".join(lines))
    assert result.returncode == 1 and "matched no packets" in result.stderr


@pytest.mark.parametrize("require_hits", [False, True])
@pytest.mark.parametrize("error", [TimeoutError, KeyboardInterrupt])
def test_the_exception_of_a_block_propagates_with_one_note_for_each_fault(error, require_hits):
    with pytest.raises(error) as raised, Session(require_hits=require_hits) as session:
        session.dead_host("127.0.0.9", name="left")
        with session.dead_host("127.0.0.10", name="block"):
            raise error
    notes = [note.split(",")[0] for note in raised.value.__notes__]
    assert notes == ["playdead: block matched no packets", "playdead: left matched no packets"]


def test_heal_reports_every_untested_fault(playdead):
    playdead.dead_host("127.0.0.9", name="first")
    playdead.dead_host("127.0.0.10", name="second")
    with pytest.raises(AssertionError, match="second matched no packets") as raised:
        playdead.heal()
    assert "first matched no packets" in raised.value.__notes__[0]


UNITTEST = """
class Skips(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.session = Session(require_hits=True).__enter__()
        cls.addClassCleanup(cls.session.__exit__, None, None, None)

    def test_in_a_block(self):
        with self.session.dead_host(DB):
            self.skipTest("no server")

    def test_in_a_session(self):
        with Session(require_hits=True) as session:
            session.dead_host(DB)
            self.skipTest("no server")

    def test_before_finally(self):
        fault = self.session.dead_host(DB)
        try:
            self.skipTest("no server")
        finally:
            fault.heal()
"""


def test_a_skip_is_no_failure_in_unittest(pytester):
    result = run_script(f"{UNITTEST}\nunittest.main()")
    assert (result.returncode, result.stderr.splitlines()[-1]) == (0, "OK (skipped=3)")

    with_fixture = "class WithFixture(unittest.TestCase):\n    @pytest.fixture(autouse=True)\n"
    with_fixture += "    def inject(self, playdead): playdead.dead_host(DB)\n"
    with_fixture += "    def test_skip(self): self.skipTest('no server')"
    pytester.makepyfile(PRELUDE + UNITTEST + with_fixture)
    pytester.runpytest_subprocess().assert_outcomes(skipped=4)
