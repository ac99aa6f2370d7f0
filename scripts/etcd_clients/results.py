"""What a run has observed. It holds no wording, so that saved results can be rendered again."""

import json
import re
from dataclasses import asdict, dataclass, field
from pathlib import Path

from .catalog import ERROR_PATTERN, LOST_LEASE, SUCCESS_PATTERN, Program


@dataclass(frozen=True)
class Line:
    time: float
    text: str


@dataclass
class Timeline:
    """A program's output, in seconds since the start of the failure, which lasts for at least `DOWN`."""

    end: float
    successes: list[float] = field(default_factory=list)
    errors: list[float] = field(default_factory=list)
    has_lost_lease: bool = False


@dataclass
class Round:
    """One program under one failure. Without a timeline, it is untested."""

    program: Program
    failure: str
    timeline: Timeline | None = None
    # Why drill failed the round, or why it is untested.
    objections: list[str] = field(default_factory=list)
    has_stuck_connection: bool = False


@dataclass
class Count:
    """One watcher under the flap. Without closed connections, it is untested."""

    program: Program
    closed_connections: int = 0
    # The values that were written while it watched, and those that it printed.
    written: list[int] = field(default_factory=list)
    received: list[int] = field(default_factory=list)


@dataclass
class Idle:
    """One program that had nothing to do. Without connections, it is untested."""

    program: Program
    connections: int = 0
    closed_connections: int = 0
    has_missed_event: bool = False


@dataclass
class Results:
    versions: dict[str, str] = field(default_factory=dict)
    rounds: list[Round] = field(default_factory=list)
    counts: list[Count] = field(default_factory=list)
    idles: list[Idle] = field(default_factory=list)

    def __bool__(self) -> bool:
        return bool(self.rounds)


def read_timeline(lines: list[Line], failed: float, end: float) -> Timeline:
    """The timeline begins with the last success before the failure."""
    timeline = Timeline(end - failed)
    for line in lines:
        time = round(line.time - failed, 3)
        if re.match(SUCCESS_PATTERN, line.text):
            if time <= 0:
                timeline.successes.clear()
            timeline.successes.append(time)
        elif re.match(ERROR_PATTERN, line.text) and time > 0:
            timeline.errors.append(time)
            # drill restarts the program, whose successes are then those of another lease.
            if line.text == LOST_LEASE:
                timeline.has_lost_lease = True
                break
    return timeline


def save(results: Results, records: Path) -> None:
    (records / "results.json").write_text(json.dumps(asdict(results)))


def load(records: Path) -> Results:
    saved = json.loads((records / "results.json").read_text())
    results = Results(saved["versions"])
    for fields in saved["rounds"]:
        fields["program"] = Program(**fields["program"])
        if fields["timeline"] is not None:
            fields["timeline"] = Timeline(**fields["timeline"])
        results.rounds.append(Round(**fields))
    for fields in saved["counts"]:
        fields["program"] = Program(**fields["program"])
        results.counts.append(Count(**fields))
    for fields in saved["idles"]:
        fields["program"] = Program(**fields["program"])
        results.idles.append(Idle(**fields))
    return results
