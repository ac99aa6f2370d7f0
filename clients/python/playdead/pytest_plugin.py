"""The pytest fixtures `playdead` and `playdead_session`, and the ini option `playdead_scope`."""

from __future__ import annotations

import os
from collections.abc import Generator, Iterator
from functools import partial
from typing import Any

import pytest

from playdead import Error, Session
from playdead._runner import Run, run_in_test, runs
from playdead._scope import check_scope
from playdead._verdict import Step, attach_note, due_after_test, give_all, unwind

__tracebackhide__ = True


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("playdead_scope", "default scope of playdead's faults: process, pid:N, unit:NAME or namespace")


def pytest_configure(config: pytest.Config) -> None:
    try:
        check_scope(config.getini("playdead_scope") or "namespace", "playdead_scope")
    except (Error, TypeError) as error:  # pytest raises TypeError for a TOML value that is not a string.
        raise pytest.UsageError(str(error)) from None
    runs.append(Run())
    config.add_cleanup(runs.pop)
    config.pluginmanager.register(_AfterTestFunction())


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_setup() -> Generator[None, Any, None]:
    run = runs[-1]
    run.test_pid = os.getpid()
    run.is_tearing_down = False
    run.session = None
    setup = yield
    if setup.excinfo is not None:
        _finish_aborted_test(setup.excinfo[1])


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_call() -> Generator[None, Any, None]:
    call = yield
    if call.excinfo is not None:
        _finish_aborted_test(call.excinfo[1])


class _AfterTestFunction:
    """A second plugin, because a plugin has one function per hook and an old-style wrapper must not raise."""

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_call(self) -> None:
        _finish_test(None)


@pytest.hookimpl(hookwrapper=True, tryfirst=True)
def pytest_runtest_makereport() -> Generator[None, Any, None]:
    """Only the report shows an `xfail` mark or a skip in a `unittest.TestCase`. Those of subtests come earlier."""
    result = yield
    if result.excinfo is None:
        runs[-1].is_test_skipped = result.get_result().skipped


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_teardown() -> Generator[None, Any, None]:
    run = runs[-1]
    run.skips.append(run.is_test_skipped)
    run.is_tearing_down = True
    yield
    run.test_pid = None


def _finish_test(error: BaseException | None) -> None:
    """Gives the verdicts before any fixture is torn down, because a teardown may use or close a connection."""
    run = runs[-1]
    steps: list[Step] = [partial(give_all, due_after_test.setdefault(run, []))]
    if run.session is not None:
        # An open `with` block belongs to a fixture, which ends it.
        steps += [fault._end for fault in run.session._faults if not fault._is_in_with]
    try:
        unwind(steps, error)
    finally:
        due_after_test.pop(run, None)


def _finish_aborted_test(error: BaseException) -> None:
    try:
        _finish_test(error)
    except Exception as problem:
        attach_note(error, str(problem))


@pytest.hookimpl(hookwrapper=True)
def pytest_fixture_setup(request: pytest.FixtureRequest) -> Generator[None, Any, None]:
    """Applies `playdead_scope`. Unlike the fixtures below, a hook also runs for a fixture that overrides them."""
    setup = yield
    if request.fixturename in ("playdead", "playdead_session") and setup.excinfo is None:
        session = setup.get_result()
        if isinstance(session, Session):
            session._suite_scope = request.config.getini("playdead_scope") or None


@pytest.fixture(scope="session")
def playdead_session() -> Iterator[Session]:
    """One `playdead session` process for all tests. Override this fixture to start it with other options."""
    with Session() as session:
        yield session


@pytest.fixture
def playdead(playdead_session: Session) -> Iterator[Session]:
    """Makes faults. Those that a test leaves are healed and judged when its function returns."""
    run = run_in_test()
    if run is not None:  # A conftest.py can import the fixtures without the hooks.
        run.session = playdead_session
    yield playdead_session
    playdead_session.heal()
