"""Builds session requests. Fields have their Python names, such as `for_`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, TypedDict

from ._errors import Error
from ._targets import target_of
from ._values import Duration, duration_text

__tracebackhide__ = True


class Flapping(TypedDict, total=False):
    """Give both `up` and `down` to turn a fault on and off until it is healed. Each cycle starts with `down`."""

    up: Duration
    """Time that the peer is healthy in each cycle."""
    down: Duration
    """Time that the fault is active in each cycle."""
    cycles: int
    """Stop after this many cycles."""
    jitter: int
    """Randomly vary `up` and `down` by up to this percentage (0 to 90)."""
    jitter_seed: int
    """The same seed repeats the variation of `jitter`."""


_FLAP_FIELDS = {"up": "up", "down": "down", "cycles": "count", "jitter": "jitter", "jitter_seed": "seed"}


def nest_flapping(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Moves the options of `Flapping` into the `flap` field."""
    rest = {name: value for name, value in fields.items() if name not in _FLAP_FIELDS}
    flap = {field: fields[name] for name, field in _FLAP_FIELDS.items() if fields.get(name) is not None}
    if not flap:
        return rest
    if "up" not in flap or "down" not in flap:
        raise Error("a flapping fault needs both up and down")
    return {**rest, "flap": {**flap, "up": duration_text(flap["up"]), "down": duration_text(flap["down"])}}


def encode(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the fields as the session expects them."""
    given = {name.rstrip("_").replace("_", "-"): value for name, value in fields.items() if value is not None}
    durations: dict[str, str] = {name: duration_text(given[name]) for name in ("for", "wait", "timeout") if name in given}
    return {**given, **durations, **target_of(given)}
