"""What becomes of faults when a pytest run fails, is interrupted or is killed."""

import re
import signal
import sys
import time
from pathlib import Path

import pytest

from conftest import PEER

README = Path(__file__).parent.parent / "README.md"


def test_the_example_of_the_readme_passes(pytester):
    [example] = re.findall(r"```python\n(.*?)```", README.read_text(), re.DOTALL)
    pytester.makepyfile(example)
    pytester.runpytest_subprocess().assert_outcomes(passed=1)


def test_a_failed_assertion_heals_and_a_fault_without_hits_fails(pytester, playdead, link):
    pytester.makepyfile(
        f"""
        def test_assertion(playdead):
            with playdead.dead_host("{PEER}", netns="{link.client}"):
                assert "the client" == "fails over"

        def test_healed(playdead):
            assert playdead.status("{link.client}") == []

        def test_mistyped_port(playdead):
            with playdead.dead_process("{PEER}:8080", netns="{link.client}"):
                pass

        def test_switched_off(playdead):
            with playdead.dead_process("{PEER}:8080", netns="{link.client}", require_hits=False):
                pass

        def test_without_with(playdead):
            playdead.dead_process("{PEER}:8080", netns="{link.client}")
        """
    )
    result = pytester.runpytest_subprocess()
    result.assert_outcomes(failed=3, passed=2)
    result.stdout.fnmatch_lines(
        ["E*'the client' == 'fails over'*", "E*matched no packet*check the peer's address and port*"]
    )
    assert playdead.status(link.client) == []


@pytest.mark.parametrize("end", [signal.SIGINT, signal.SIGKILL])
def test_an_interrupted_or_killed_run_heals(pytester, playdead, link, end):
    pytester.makepyfile(
        f"""
        import time

        def test_sleep(playdead):
            with playdead.dead_host("{PEER}", netns="{link.client}"):
                time.sleep(60)
        """
    )
    run = pytester.popen([sys.executable, "-m", "pytest"])
    wait_until(lambda: playdead.status(link.client))
    run.send_signal(end)
    wait_until(lambda: not playdead.status(link.client))
    with run.stdout:
        assert end == signal.SIGKILL or b"KeyboardInterrupt" in run.stdout.read()
    run.wait()


def wait_until(condition):
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.01)
