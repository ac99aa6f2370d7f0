"""Turns observations into a verdict and a few words. A pass needs both drill's verdict and the program's own output."""

from dataclasses import dataclass
from itertools import pairwise

from etcd_tables.markdown import UNTESTED, Result, Verdict

from .catalog import DOWN, FAILOVER_LIMIT
from .results import Count, Idle, Round, Timeline

# The end of the failure's first half. An error that first appears later only reports that a lease has run out.
FIRST_HALF = DOWN / 2
LONG_WAIT = 4
LONGEST_RENEWAL_INTERVAL = 5


@dataclass(frozen=True)
class Gap:
    """A time without a success."""

    start: float
    end: float

    @property
    def length(self) -> float:
        return self.end - self.start


def gaps_of(timeline: Timeline) -> list[Gap]:
    return [Gap(start, end) for start, end in pairwise([*timeline.successes, timeline.end])]


def keeps_waiting(timeline: Timeline, operation: str) -> bool:
    """One long wait is a failover. A member without a quorum holds each call for 7 s, which is within the limit."""
    long = LONG_WAIT + (LONGEST_RENEWAL_INTERVAL if operation == "lease" else 0)
    waits = [gap for gap in gaps_of(timeline) if gap.length > long and gap.start < DOWN]
    return len(waits) > 1 and waits[-1].end > FAILOVER_LIMIT


def describe_outage(timeline: Timeline, gap: Gap) -> str:
    """For a program that was not working when the member returned."""
    errors = [time for time in timeline.errors if gap.start < time < DOWN]
    if not errors or errors[0] > FIRST_HALF:
        words = "hangs"
    elif errors[-1] > FIRST_HALF:
        words = "errors, stays pinned"
    else:
        words = "error, then hangs"

    if timeline.has_lost_lease:
        return f"{words}, loses the lease"
    if gap.end == timeline.end:
        return f"{words}, never recovers"
    return words


def judge_round(measured: Round) -> Verdict:
    timeline = measured.timeline
    if timeline is None or not timeline.successes or timeline.successes[0] > 0:
        return UNTESTED

    gap = max(gaps_of(timeline), key=lambda gap: gap.length)
    if gap.length > FAILOVER_LIMIT and gap.end < DOWN:
        return Verdict(Result.FAILED, "fails over too late, in {} s", gap.length)
    if gap.length > FAILOVER_LIMIT or timeline.has_lost_lease:
        return Verdict(Result.FAILED, describe_outage(timeline, gap))

    # Between its successes, a program may keep sending calls to the failed member.
    errors = [time for time in timeline.errors if time < DOWN]
    time = max([gap.length, *errors])
    if time > FAILOVER_LIMIT:
        return Verdict(Result.FAILED, "some calls keep failing")
    if keeps_waiting(timeline, measured.program.operation):
        return Verdict(Result.FAILED, "some calls keep waiting")
    if measured.has_stuck_connection:
        return Verdict(Result.FAILED, "fails over in {} s, but a connection stays stuck", time)
    if measured.objections:
        return Verdict(Result.FAILED, "fails over in {} s, but drill fails it", time)
    return Verdict(Result.PASSED, "fails over in {} s", time)


def judge_count(count: Count) -> Verdict:
    if count.closed_connections == 0 or not count.written or not count.received:
        return UNTESTED

    # A watch delivers in order, so an event is lost, not late, once a later one has arrived.
    newest = max(count.received)
    lost = [value for value in count.written if value < newest and value not in count.received]
    duplicates = len(count.received) - len(set(count.received))
    if lost and duplicates:
        return Verdict(Result.FAILED, "loses {} events, and repeats others", len(lost))
    if lost:
        return Verdict(Result.FAILED, "loses {} events", len(lost))
    if duplicates:
        return Verdict(Result.FAILED, "repeats {} events", duplicates)
    if newest < count.written[-1]:
        return Verdict(Result.FAILED, "stops, and never gets the last {} events", count.written[-1] - newest)
    return Verdict(Result.PASSED, "each event once")


def judge_idle(idle: Idle) -> Verdict:
    if idle.connections == 0:
        return UNTESTED
    if idle.closed_connections:
        return Verdict(Result.FAILED, "loses a connection")
    if idle.has_missed_event:
        return Verdict(Result.FAILED, "misses the next event")
    return Verdict(Result.PASSED, "stays connected")
