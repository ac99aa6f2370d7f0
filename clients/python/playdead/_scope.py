"""Scopes: the program that a fault is limited to."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from typing import Literal, NamedTuple, Union

from ._errors import Error

__tracebackhide__ = True

Scope = Union[Literal["process", "namespace"], str]
"""One of "process" (the calling process), "pid:N", "unit:NAME" (a systemd unit) and "namespace" (every program)."""


class Contact(NamedTuple):
    """A destination to which the program of a scoped fault has sent packets."""

    endpoint: str
    """Address and port, such as "127.0.0.1:6379" or "[::1]:6379"."""
    proto: Literal["tcp", "udp"]


def check_scope(scope: object, option: str = "scope") -> None:
    if not isinstance(scope, str) or not re.fullmatch(r"process|namespace|pid:[0-9]+|unit:.+", scope):
        raise Error(f"invalid {option} {scope!r}; use process, pid:N, unit:NAME or namespace")


def scope_field(scope: Scope | None) -> str | None:
    """Returns the scope as the session expects it, or None for the whole namespace."""
    if scope is None or scope == "namespace":
        return None
    check_scope(scope)
    return f"process:{os.getpid()}" if scope == "process" else scope


def selects_target(command: Sequence[str]) -> bool:
    """Whether a session command has a target, as in `playdead session --netns client`."""
    return any(re.match(r"--(netns|container|pod|pid|node)(=|$)", os.fsdecode(word)) for word in command)


def runs_in_own_namespace(command: Sequence[str]) -> bool:
    """Whether a session command is `PROGRAM session`, with or without sudo. Any other wrapper may run it elsewhere."""
    words = [word for word in map(os.fsdecode, command) if not word.startswith("-")]
    if words and os.path.basename(words[0]) == "sudo":
        del words[0]
    return words[1:] == ["session"]
