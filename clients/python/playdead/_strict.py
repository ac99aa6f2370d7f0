"""The strict switch. sudo, ssh and docker drop the variable, so the session is told by a request."""

from __future__ import annotations

import os
from collections.abc import Sequence

from ._errors import Error

__tracebackhide__ = True


def is_strict(command: Sequence[str]) -> bool:
    """Whether the environment or the session command turns the switch on."""
    value = os.environ.get("PLAYDEAD_STRICT", "")
    if value.lower() in ("1", "true", "yes", "on"):
        return True
    if value.lower() not in ("", "0", "false", "no", "off"):
        raise Error(f'invalid PLAYDEAD_STRICT "{value}"; use 1 or 0')
    return "--strict" in command
