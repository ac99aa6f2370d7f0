"""Fails a program that exits while its session still has an untested fault."""

from __future__ import annotations

import os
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
        try:
            print(f"playdead: {failure}", file=sys.stderr, flush=True)
            sys.stdout.flush()
        finally:
            # An exit handler cannot change the exit code in any other way.
            os._exit(EXIT_UNTESTED)
