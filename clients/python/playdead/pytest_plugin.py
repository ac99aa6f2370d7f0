"""The pytest fixtures `playdead` and `playdead_session`, and the ini option `playdead_scope`."""

from __future__ import annotations

from collections.abc import Generator, Iterator
from typing import Any

import pytest

from playdead import Error, Session
from playdead._scope import check_scope


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("playdead_scope", "default scope of playdead's faults: process, pid:N, unit:NAME or namespace")


def pytest_configure(config: pytest.Config) -> None:
    try:
        check_scope(config.getini("playdead_scope") or "namespace", "playdead_scope")
    except (Error, TypeError) as error:  # pytest raises TypeError for a TOML value that is not a string.
        raise pytest.UsageError(str(error)) from None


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
    with Session(require_hits=True) as session:
        yield session


@pytest.fixture
def playdead(playdead_session: Session) -> Iterator[Session]:
    """Makes faults. Those that a test leaves are healed at its end."""
    yield playdead_session
    playdead_session.heal()
