"""What a run has observed."""

import json
import threading
from dataclasses import asdict, dataclass, field
from pathlib import Path

from etcd_tables.records import write_json

from .catalog import MAX_RUNS, PROGRAMS, ROUNDS, Service, services

# By drill's codes. The others all mean that the service did not work while a member was down.
CAUSES = {"exited": "exit", "check-failed": "check", "not-recovered": "recovery", "late-damage": "recovery"}

SAVING = threading.Lock()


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
    # The runs under the real failure.
    real: list[Run] = field(default_factory=list)

    def count(self, result: str) -> int:
        return sum(run.result == result for run in self.runs)

    def is_confirmed_by(self, real: Run) -> bool:
        causes = {run.cause for run in self.runs if run.cause}
        if not causes:
            return real.result == "passed"
        # A real run reports a failed check, even if the service does not fail over either.
        return real.cause in causes or (real.cause == "check" and "failover" in causes)

    @property
    def has_agreeing_run(self) -> bool:
        return any(self.is_confirmed_by(run) for run in self.real)

    @property
    def is_confirmed(self) -> bool:
        """One real failure confirms a failure, but refutes a pass however many real runs agree with it."""
        return self.has_agreeing_run and not self.fails_only_for_real

    @property
    def is_varying_pass(self) -> bool:
        return self.has_agreeing_run and self.fails_only_for_real

    @property
    def is_untested(self) -> bool:
        return self.count("untested") == len(self.runs)

    @property
    def fails_only_for_real(self) -> bool:
        return not self.count("failed") and any(run.result == "failed" for run in self.real)

    @property
    def needs_drill(self) -> bool:
        has_always_passed = 0 < self.count("passed") == len(self.runs)
        return (self.fails_only_for_real or not has_always_passed) and len(self.runs) < MAX_RUNS

    @property
    def needs_real(self) -> bool:
        """A result can depend on the member that a request happens to reach."""
        return not self.has_agreeing_run and len(self.real) < MAX_RUNS

    def to_resume(self) -> "Cell":
        """Keeps every verdict, so that resuming cannot replace an unwelcome one. A pause is the machine's fault."""
        if self.is_untested:
            return Cell()
        runs = [run for run in self.runs if run.code != "paused"]
        return Cell(runs, [run for run in self.real if run.result != "untested"])

    def doubt(self, is_compared: bool) -> str | None:
        if self.is_untested:
            return "untested"
        if self.needs_drill or (is_compared and self.needs_real):
            return "unfinished"
        # A real failure that passes does not contradict a round that sometimes passes too.
        have_both_passed = self.count("passed") > 0 and any(run.result == "passed" for run in self.real)
        if is_compared and not self.is_confirmed and not have_both_passed:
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


def save_cells(cells: Row, directory: Path) -> None:
    """Keeps the service's other cells, which other threads measure."""
    with SAVING:
        row = load_row(directory) | cells
        write_json(directory / "results.json", {name: asdict(row[name]) for name in ROUNDS if name in row})


def load_row(directory: Path) -> Row:
    path = directory / "results.json"
    if not path.exists():
        return {}
    row = {}
    for name, cell in json.loads(path.read_text()).items():
        row[name] = Cell([Run(**run) for run in cell["runs"]], [Run(**run) for run in cell["real"]])
    return row


def load(records: Path) -> Results:
    results = Results(json.loads((records / "versions.json").read_text()))
    for service in services(list(PROGRAMS)):
        if row := load_row(records / service.name):
            results.rows[service] = row
    return results
