"""What a run has observed. Each service has its own file, because the services are measured at the same time."""

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path

from .catalog import PROGRAMS, Service, services


@dataclass(frozen=True)
class Run:
    """One round of one drill, or its real counterpart."""

    # passed, failed or untested
    result: str
    summary: str = ""
    # The failover, longest gap or recovery of a round that has passed.
    seconds: float | None = None


@dataclass
class Cell:
    runs: list[Run] = field(default_factory=list)
    # Only for a round that has failed, and only if the lab has a real counterpart.
    real: Run | None = None

    def count(self, result: str) -> int:
        return sum(run.result == result for run in self.runs)

    @property
    def doubt(self) -> str | None:
        """A round that varies cannot be contradicted by one real run."""
        if self.count("untested") == len(self.runs):
            return "untested"
        if self.real and self.real.result != "failed" and self.count("passed") == 0:
            return "not confirmed by the real failure"
        return None


# The cells of one service, by their rounds.
Row = dict[str, Cell]


@dataclass
class Results:
    versions: dict[str, str] = field(default_factory=dict)
    rows: dict[Service, Row] = field(default_factory=dict)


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
