"""What the pytest plugin knows about the running tests. This module must not import pytest."""

from __future__ import annotations

import os
import sys
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from . import Session


class Run:
    """One pytest run."""

    def __init__(self) -> None:
        self.test_pid: int | None = None
        """The process that is running a test. A child that the test has forked never reaches the plugin's hooks."""
        self.is_tearing_down = False
        self.is_test_skipped = False
        self.skips: list[bool] = []
        """For each test that has reached its teardown, whether it was skipped or an expected failure."""
        self.session: Session | None = None
        """The session of the test's `playdead` fixture."""

    def has_only_skipped_since(self, first_test: int) -> bool:
        skips = self.skips[first_test:]
        return bool(skips) and all(skips)


runs: list[Run] = []
"""The innermost run is last. A test can call `pytest.main`."""


def run_in_test() -> Run | None:
    """Returns the run whose test is being set up, called or torn down in this process."""
    if runs and runs[-1].test_pid == os.getpid():
        return runs[-1]
    return None


def is_skip(error: BaseException | None) -> bool:
    """Whether the exception skips a test, or ends it as an expected failure."""
    unittest = sys.modules.get("unittest")
    if unittest is not None and isinstance(error, unittest.SkipTest):
        return True
    pytest = sys.modules.get("pytest")
    return pytest is not None and isinstance(error, (pytest.skip.Exception, pytest.xfail.Exception))
