"""When a copy led, according to its checks. It shares no code with drill, so that it cannot share drill's mistakes."""

import itertools
from dataclasses import dataclass


@dataclass(frozen=True)
class Check:
    start: float
    end: float
    leads: bool


@dataclass(frozen=True)
class Term:
    start: float
    end: float


def terms_of(checks: list[Check]) -> list[Term]:
    """A check may have got its answer at any time while it ran, so a term excludes its first and its last check."""
    terms = []
    for leads, group in itertools.groupby(checks, key=lambda check: check.leads):
        series = list(group)
        if leads and series[0].end < series[-1].start:
            terms.append(Term(series[0].end, series[-1].start))
    return terms


def longest_pause(checks: list[Check]) -> float:
    """Returns the longest time for which no check ran."""
    return max((later.start - earlier.end for earlier, later in itertools.pairwise(checks)), default=0)


def time_inside(checks: list[Check], terms: list[Term]) -> float:
    """Returns the duration of the successful checks that lie wholly inside a term."""
    total = 0.0
    for check, term in itertools.product(checks, terms):
        if check.leads and term.start <= check.start and check.end <= term.end:
            total += check.end - check.start
    return total


def overlap(first: list[Check], second: list[Check]) -> float:
    """Returns for how many seconds both copies led. One check proves an overlap that is too short for a term."""
    total = 0.0
    for one, other in itertools.product(terms_of(first), terms_of(second)):
        total += max(0, min(one.end, other.end) - max(one.start, other.start))
    return total or time_inside(first, terms_of(second)) + time_inside(second, terms_of(first))
