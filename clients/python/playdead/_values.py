"""Converts peers and durations to the syntax of the command line."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from datetime import timedelta
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from numbers import Real
from typing import Any, Union

from ._errors import Error

__tracebackhide__ = True

Duration = Union[str, float, timedelta]
"""A number is in seconds. A string is written as on the command line: "500ms", "30s", "1m30s"."""

Host = Union[str, IPv4Address, IPv6Address, IPv4Network, IPv6Network]
Peer = Union[Host, tuple[Host, Union[int, str]], tuple[str, int, int, int]]
"""A string as on the command line, an address, a network, `(host, port)` or the address of an IPv6 socket."""
Peers = Union[Peer, Iterable[Peer]]

_HOST_TYPES = (str, IPv4Address, IPv6Address, IPv4Network, IPv6Network)


def has_port(value: object) -> bool:
    """Whether the value is `(host, port)` or an IPv6 socket address, and not a tuple of several peers."""
    if not isinstance(value, tuple) or len(value) not in (2, 4) or isinstance(value[0], int):
        return False
    return all(isinstance(item, (int, str)) and re.fullmatch(r"\d+(-\d+)?", str(item)) for item in value[1:])


def flatten(value: object) -> list[Any]:
    """Returns the items of nested iterables. A network or a `(host, port)` is one item."""
    if isinstance(value, (*_HOST_TYPES, bytes, Mapping)) or has_port(value) or not isinstance(value, Iterable):
        return [value]
    return [item for element in value for item in flatten(element)]


def flatten_peers(peers: tuple[object, ...]) -> list[Any]:
    """Flattens positional arguments. An empty list is an error, because a request without peers has a wider meaning."""
    items = flatten(list(peers))
    if peers and not items:
        raise Error("the list of peers is empty")
    return items


def peer_text(peer: Any) -> str:
    host, port = peer[:2] if has_port(peer) else (peer, None)
    if not isinstance(host, _HOST_TYPES):
        raise Error(f"a peer must be a string, an IP address or network, or (host, port); got {type(host).__name__}")
    text = str(host)
    if port is None:
        return text
    return f"[{text}]:{port}" if ":" in text and not text.startswith("[") else f"{text}:{port}"


def duration_text(duration: object) -> str:
    if isinstance(duration, str):
        return duration
    if isinstance(duration, Real) and not isinstance(duration, bool):
        try:
            duration = timedelta(seconds=float(duration))
        except (ValueError, OverflowError):
            raise Error(f"invalid duration {duration}: expected a number of seconds up to one year") from None
    if not isinstance(duration, timedelta):
        raise Error(f'invalid duration {duration!r}: expected seconds, a timedelta or a string such as "500ms"')
    microseconds = duration // timedelta(microseconds=1)
    return f"{microseconds}us" if microseconds % 1000 else f"{microseconds // 1000}ms"
