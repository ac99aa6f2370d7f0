"""Fails a program that exits while its session still has an untested fault."""

from __future__ import annotations

import ctypes
import sys
from typing import TYPE_CHECKING

from ._errors import Error
from ._verdict import give_all

if TYPE_CHECKING:
    from . import Session

__tracebackhide__ = True

EXIT_UNTESTED = 3


def judge_at_exit(session: Session) -> None:
    """Gives the remaining verdicts of a session that no `with` has closed. Its faults end as they do at any exit."""
    if session._is_inherited():
        return
    try:
        give_all([*session._deferred, *(fault._verdict for fault in session._faults)], None)
    except (AssertionError, Error) as failure:
        print(f"playdead: {failure}", file=sys.stderr, flush=True)
        if not _is_failing():
            _set_exit_code(EXIT_UNTESTED)


def _is_failing() -> bool:
    """Whether an exception ends the program. pytest sets `last_value` for an expected failure too."""
    return hasattr(sys, "last_value") and "pytest" not in sys.modules


def _set_exit_code(code: int) -> None:
    """An exit handler cannot set the code, and `os._exit` would skip the other handlers and lose buffered output.

    The handlers of the C library run after Python has finished all of that.
    """
    libc = ctypes.CDLL(None)
    libc["__cxa_atexit"](libc["_exit"], ctypes.c_void_p(code), None)
