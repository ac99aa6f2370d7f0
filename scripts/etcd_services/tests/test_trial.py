"""The judge of the real failures, on a simulated clock."""

import itertools
from types import SimpleNamespace

import pytest
from etcd_services import trial
from etcd_services.trial import NotPassedError, Trial

# The duration and the exit code of a check.
OK = (0.1, 0)
ERROR = (0.1, 1)
OTHER_ERROR = (0.1, 2)
SLOW = (7, 0)
HANG = (1000, 0)


class Scripted(Trial):
    strftime = staticmethod(str)

    def __init__(self, first, repeated):
        self.example = SimpleNamespace(limit=15, recovery_limit=15, has_watch=True)
        self.log = None
        self.long_wait = 4
        self.checks = itertools.chain(first, itertools.cycle(repeated))
        self.now = 0

    def monotonic(self):
        return self.now

    def sleep(self, duration):
        self.now += duration

    def start_check(self, _script=""):
        return next(self.checks)

    def finish_check(self, check, deadline):
        duration, exit_code = check
        self.now = min(self.now + duration, deadline)
        return exit_code if self.now < deadline else None


RULES = {
    "failover": lambda one: one.require_failover(15),
    "gaps": Trial.require_short_gaps,
    "recovery": lambda one: one.require_recovery(one.start_check()),
    "check": lambda one: one.require_check("./always.sh"),
}


@pytest.mark.parametrize(
    ("rule", "first", "repeated", "expected"),
    [
        ("failover", [ERROR, SLOW], [OK], "passed"),
        ("failover", [HANG], [OK], "failed"),
        ("failover", [], [OK, OK, ERROR], "failed"),
        ("failover", [], [OK, OK, SLOW], "failed"),
        ("gaps", [], [ERROR, SLOW], "passed"),
        ("gaps", [OK, *[ERROR] * 14], [OK], "failed"),
        ("recovery", [SLOW, ERROR], [OK], "passed"),
        ("recovery", [HANG], [OK], "failed"),
        ("recovery", [ERROR], [OK], "untested"),
        ("recovery", [OK], [OK, OK, ERROR], "failed"),
        ("check", [], [OK], "passed"),
        ("check", [], [ERROR], "failed"),
        ("check", [], [OTHER_ERROR], "untested"),
        ("check", [], [HANG], "untested"),
    ],
)
def test_each_rule(monkeypatch, rule, first, repeated, expected):
    scripted = Scripted(first, repeated)
    monkeypatch.setattr(trial, "time", scripted)
    try:
        RULES[rule](scripted)
        result = "passed"
    except NotPassedError as error:
        result = error.run.result
    assert result == expected
