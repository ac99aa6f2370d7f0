"""What a run has observed. Each run of a round has its own file, so that a measurement can resume at any point."""

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path

from etcd_tables.records import write_json

from .catalog import METHODS, PROGRAMS, Service, rounds_of, services

# All but the first prove nothing, but are due to the program, so another run would not help.
NOT_FAILED = ("ok", "step-down-unseen", "not-affected", "no-connection")


@dataclass(frozen=True)
class Run:
    # One of NOT_FAILED, or drill's code for the rule that was broken. No other run is saved.
    code: str
    both_led: float = 0

    @property
    def has_failed(self) -> bool:
        return self.code not in NOT_FAILED


@dataclass(frozen=True)
class Cell:
    drill: list[Run]
    real: list[Run]

    @property
    def has_failed(self) -> bool:
        return any(run.has_failed for run in self.drill + self.real)

    def doubt(self) -> str | None:
        if not self.drill:
            return "untested"
        if {run.code for run in self.drill if run.has_failed} - {run.code for run in self.real}:
            return "not confirmed by the real failure"
        return None


@dataclass
class Results:
    versions: dict[str, str]
    # The cells of each service, by their rounds.
    rows: dict[Service, dict[str, Cell]] = field(default_factory=dict)

    def __bool__(self) -> bool:
        return bool(self.rows)

    def of_server(self, server: str) -> "Results":
        return Results(self.versions, {service: row for service, row in self.rows.items() if service.server == server})


def save_run(run: Run, record: Path) -> None:
    write_json(record.with_suffix(".json"), asdict(run))


def load_runs(directory: Path, method: str) -> list[Run]:
    return [Run(**json.loads(path.read_text())) for path in sorted(directory.glob(f"{method}-*.json"))]


def load(records: Path) -> Results:
    results = Results(json.loads((records / "versions.json").read_text()))
    for service in services(list(PROGRAMS)):
        for name in rounds_of(service.server):
            directory = records / service.name / name
            if directory.exists():
                runs = {method: load_runs(directory, method) for method in METHODS}
                results.rows.setdefault(service, {})[name] = Cell(**runs)
    return results
