"""Gives the verdict on a fault, exactly once, however the fault ends.

Two verdicts are deferred until the test function returns or the session closes:

- A pending one. The fault has closed a connection, and counts as tested only if the program reads the close.
- An untested one whose block has raised. The block's exception must propagate, but the caller may catch it.

A close after the heal, even one by the garbage collector, hides that the program has read the connection. A verdict
therefore keeps the calling frames, and so their local variables, alive until it is given.
"""

from __future__ import annotations

import sys
import warnings
from collections.abc import Sequence
from types import FrameType
from typing import TYPE_CHECKING, Any, Callable

from ._errors import Error
from ._runner import Run, is_skip, run_in_test

if TYPE_CHECKING:
    from . import Session

__tracebackhide__ = True

Outcome = dict[str, Any]
"""The reply to `outcome` in docs/json.md."""
Step = Callable[["BaseException | None"], None]
"""Takes the exception that is propagating, if any."""


class Verdict:
    """The verdict on one fault. Each `error` parameter is the exception that is propagating, if any."""

    def __init__(self, session: Session, key: str, require_hits: bool) -> None:
        self._session = session
        self._key = key
        self._require_hits = bool(require_hits)
        self._healed: Outcome | None = None
        self._has_ended = False
        self._is_given = False
        self._frames = _calling_frames() if require_hits else []
        self._run = run_in_test()
        self._first_test = len(self._run.skips) if self._run else 0

    @property
    def is_pending(self) -> bool:
        return self._healed is not None and self._healed.get("pending", False)

    def outcome(self) -> Outcome:
        """Returns the final outcome, or else the outcome so far."""
        if self._healed is None or self.is_pending:
            return self._request(heal=False)
        return self._healed

    def end(self, error: BaseException | None) -> None:
        """Heals the fault, and gives or defers the verdict. Later calls do nothing."""
        if self._has_ended:
            return
        self._has_ended = True

        run = run_in_test()
        self._healed = self._request(heal=True, later=self._require_hits)
        if not self._must_defer(self._healed, error):
            self.give(error)
            return

        if error is not None:
            attach_note(error, describe_problems(self._healed))
        if self.is_pending:
            self._frames += _calling_frames()
        else:
            self._frames = []
        self._session._deferred.append(self)
        if run is not None and not run.is_tearing_down:
            due_after_test.setdefault(run, []).append(self)

    def give(self, error: BaseException | None) -> None:
        """Gives the verdict on the healed fault. Later calls do nothing."""
        if self._is_given:
            return
        self._is_given = True
        if self in self._session._deferred:
            self._session._deferred.remove(self)

        if self.is_pending:
            self._healed = self._request(heal=True, later=True)
        self._frames = []
        if self._is_skipped(error):
            return

        outcome = check_ending(self.outcome())
        if outcome["verdict"] == "untested" and error is not None:
            attach_note(error, describe_problems(outcome))
        elif outcome["fails"]:
            raise AssertionError(f"{describe_problems(outcome)} ({self._advice()})")
        elif outcome["verdict"] not in ("tested", "untested"):
            warnings.warn(describe_problems(outcome), stacklevel=_depth_of_caller())

    def _advice(self) -> str:
        if self._require_hits and not self._session._is_strict:
            return "pass require_hits=False to allow that"
        return "the session is strict"

    def _must_defer(self, outcome: Outcome, error: BaseException | None) -> bool:
        if outcome["verdict"] != "untested" or not outcome["fails"] or self._is_skipped(error):
            return False
        if error is not None:
            # A caller that catches AssertionError would also have caught the verdict.
            return not isinstance(error, AssertionError)
        # The teardown of the next fixture may close the connection.
        run = run_in_test()
        return self.is_pending and not (run is not None and run.is_tearing_down)

    def _is_skipped(self, error: BaseException | None) -> bool:
        """A fixture's fault can span several tests, and any of them that ran to its end needs the verdict."""
        return is_skip(error) or (self._run is not None and self._run.has_only_skipped_since(self._first_test))

    def _request(self, heal: bool, later: bool = False) -> Outcome:
        outcome: Outcome = self._session.request("outcome", key=self._key, heal=heal, later=later)
        return outcome


def check_ending(outcome: Outcome) -> Outcome:
    """Raises Error for the endings that `require_hits=False` does not allow."""
    if outcome["verdict"] == "lost":
        raise Error(describe_problems(outcome))
    if outcome["packets"] is None and any(end["cause"] in ("removed", "replaced") for end in outcome["early_ends"]):
        raise Error(f"{outcome['name']} was removed by another process")
    return outcome


def describe_problems(outcome: Outcome) -> str:
    return "; ".join(outcome["problems"])


def attach_note(error: BaseException, text: str) -> None:
    # `add_note` needs Python 3.11, and fails on a frozen dataclass.
    notes = vars(error).setdefault("__notes__", [])
    note = f"playdead: {text}"
    if note in notes:
        return
    notes.append(note)
    if sys.version_info < (3, 11):  # Its tracebacks omit notes.
        print(note, file=sys.stderr)


def aborting_error() -> BaseException | None:
    """Returns the exception that a `finally` clause must not replace, such as a skip or Ctrl-C.

    Any other exception may have been caught, because an `except` clause looks the same from here.
    """
    error = sys.exc_info()[1]
    if isinstance(error, Exception) and not is_skip(error):
        return None
    return error


def unless_success(error: BaseException | None) -> BaseException | None:
    """Returns None for `sys.exit(0)`, which would hide a note."""
    if isinstance(error, SystemExit) and error.code in (0, None):
        return None
    return error


def unwind(steps: Sequence[Step], error: BaseException | None) -> None:
    """Runs all steps, the last one first, as nested `with` blocks end. pytest would print the source of ExitStack."""
    failure = None
    for step in reversed(steps):
        try:
            step(error if failure is None else failure)
        except BaseException as raised:  # noqa: BLE001 - raised again below
            if failure is not None:
                raised.__context__ = failure
            failure = raised
    if failure is not None:
        raise failure


due_after_test: dict[Run, list[Verdict]] = {}
"""The verdicts that are due when the test function of each run returns."""


def give_all(verdicts: Sequence[Verdict], error: BaseException | None) -> None:
    unwind([verdict.give for verdict in verdicts], error)


def _calling_frames() -> list[FrameType]:
    """Omits this function's own frame, which would form a cycle with the list."""
    frames = []
    frame = sys._getframe().f_back
    while frame is not None:
        frames.append(frame)
        frame = frame.f_back
    return frames


def _depth_of_caller() -> int:
    """Returns the `stacklevel` at which the calling function's warning points outside this package."""
    depth = 1
    while sys._getframe(depth).f_globals.get("__package__") == __package__:
        depth += 1
    return depth
