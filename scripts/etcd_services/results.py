"""What a run has observed. Each service has its own file, because the services are measured at the same time."""

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path

from .catalog import PROGRAMS, Service, services

# By drill's codes. The others all mean that the service did not work while a member was down.
CAUSES = {"exited": "exit", "check-failed": "check", "not-recovered": "recovery"}


@dataclass(frozen=True)
class Run:
    """One round of one drill, or its real counterpart."""

    # passed, failed or untested
    result: str
    # For a round that has passed, this contains "{}" in place of `seconds`.
    summary: str = ""
    seconds: float | None = None
    code: str = ""

    @property
    def cause(self) -> str | None:
        return CAUSES.get(self.code, "failover") if self.result == "failed" else None


@dataclass
class Cell:
    runs: list[Run] = field(default_factory=list)
    # Only for a round that has failed, and only if the lab has a real counterpart.
    real: Run | None = None

    def count(self, result: str) -> int:
        return sum(run.result == result for run in self.runs)

    @property
    def has_same_real_cause(self) -> bool:
        return self.real is not None and any(run.cause and run.cause == self.real.cause for run in self.runs)

    @property
    def is_confirmed(self) -> bool:
        """A real run ends at a failed check, before it could show that the service does not fail over."""
        is_cut_short = self.real is not None and self.real.cause == "check"
        return self.has_same_real_cause or (is_cut_short and any(run.cause == "failover" for run in self.runs))

    @property
    def doubt(self) -> str | None:
        """A real failure that passes does not contradict a round that sometimes passes too."""
        if self.count("untested") == len(self.runs):
            return "untested"
        if self.real and not self.is_confirmed and self.count("passed") == 0:
            return "not confirmed by the real failure"
        return None


# The cells of one service, by their rounds.
Row = dict[str, Cell]


@dataclass
class Results:
    versions: dict[str, str] = field(default_factory=dict)
    rows: dict[Service, Row] = field(default_factory=dict)

    def __bool__(self) -> bool:
        return bool(self.rows)


def save_versions(versions: dict[str, str], records: Path) -> None:
    (records / "versions.json").write_text(json.dumps(versions))


def save_row(row: Row, directory: Path) -> None:
    (directory / "results.json").write_text(json.dumps({name: asdict(cell) for name, cell in row.items()}))


def load_row(directory: Path) -> Row:
    row = {}
    for name, cell in json.loads((directory / "results.json").read_text()).items():
        row[name] = Cell([Run(**run) for run in cell["runs"]], cell["real"] and Run(**cell["real"]))
    return row


def load(records: Path) -> Results:
    results = Results(json.loads((records / "versions.json").read_text()))
    for service in services(list(PROGRAMS)):
        if (records / service.name / "results.json").exists():
            results.rows[service] = load_row(records / service.name)
    return results
