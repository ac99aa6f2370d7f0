"""The two selections that no filterset can express: the gate, and the tests that have not passed."""

import subprocess
from pathlib import Path

from nextest import Nextest, Result

GATE_DRILLS = Path(".config/gate-drills.txt")
GATE_PARTS = 8
SECONDS_PER_DAY = 24 * 60 * 60
UNPASSED = Path("target/nextest/unpassed.txt")
"""scripts/test creates this file, so that root does not own it."""


class SelectionError(Exception):
    pass


def read_tests(path: Path) -> set[str]:
    return {line for line in path.read_text().splitlines() if line and not line.startswith("#")}


def partition_of_head() -> str:
    """Depends only on the day of the commit, in UTC. With a hash, a test keeps its part when others are added."""
    git = ["git", "-c", f"safe.directory={Path.cwd()}", "log", "-1", "--no-show-signature", "--format=%ct"]
    commit = subprocess.run(git, stdout=subprocess.PIPE, check=False)
    if commit.returncode != 0:
        raise SelectionError("--gate needs a git clone, because the day of HEAD's commit selects its tests")

    day = int(commit.stdout) // SECONDS_PER_DAY
    return f"hash:{day % GATE_PARTS + 1}/{GATE_PARTS}"


def select_gate(nextest: Nextest, slow_tier: str, partition: str) -> set[str]:
    drills = read_tests(GATE_DRILLS)
    missing = drills - nextest.list_tests("--filterset", slow_tier)
    if missing:
        raise SelectionError(f"{GATE_DRILLS} names a test that is not in the slow tier: {min(missing)}")
    return drills | nextest.list_tests("--filterset", slow_tier, "--partition", partition)


def drop_removed_tests(nextest: Nextest) -> None:
    """Stops the run, because a test that was only renamed would otherwise seem fixed."""
    existing = nextest.list_tests()
    # Without privileges, only some binaries are built.
    binaries = {test.split()[0] for test in existing}
    recorded = read_tests(UNPASSED)
    removed = {test for test in recorded - existing if test.split()[0] in binaries}
    if removed:
        write_unpassed(recorded - removed)
        names = ", ".join(sorted(removed))
        raise SelectionError(f"dropped tests that no longer exist; run any renamed one by its new name: {names}")


def select_unpassed(nextest: Nextest, filterset: str) -> set[str]:
    drop_removed_tests(nextest)
    tests = read_tests(UNPASSED) & nextest.list_tests("--filterset", filterset)
    if not tests:
        raise SelectionError(f"no test to run: {UNPASSED} has no failure that this run can include")
    return tests


def write_unpassed(tests: set[str]) -> None:
    UNPASSED.write_text("".join(f"{test}\n" for test in sorted(tests)))


def record_start(tests: set[str]) -> None:
    """The tests that an interrupt keeps from starting have no result, so they go on record first."""
    write_unpassed(read_tests(UNPASSED) | tests)


def record_results(results: list[Result]) -> None:
    """In a stress run, a test can both pass and fail."""
    passed = {result.test for result in results if not result.has_failed}
    failed = {result.test for result in results if result.has_failed}
    write_unpassed((read_tests(UNPASSED) - passed) | failed)
