"""The minimum version of the playdead binary. The Go client and the Ansible module have the same one."""

from __future__ import annotations

import re
from typing import Any

from ._errors import Error

__tracebackhide__ = True

MINIMUM_VERSION = "0.8.0"
EXIT_USAGE = 2


def check_version(reply: dict[str, Any]) -> None:
    """Raises Error unless the reply to a `capabilities` request has at least the minimum version."""
    if "error" in reply and reply.get("code") != EXIT_USAGE:
        raise Error(reply["error"])
    version = reply.get("ok", {}).get("version", "")
    if _numbers(version) < _numbers(MINIMUM_VERSION):
        binary = f"playdead {version}" if version else "the playdead binary"
        raise Error(f"{binary} is too old for this Python package; install playdead {MINIMUM_VERSION} or later")


def _numbers(version: str) -> list[int]:
    """Ignores a suffix such as "-rc1". Returns an empty list for text that is not a version."""
    match = re.match(r"(\d+)\.(\d+)\.(\d+)", version)
    return [int(number) for number in match.groups()] if match else []
