"""Measures what the results in RECORDS lack, as root in private namespaces, and saves each run as soon as it ends.

python3 -m etcd_services.measure PLAYDEAD PROGRAMS ROUNDS JOBS RECORDS
"""

import itertools
import json
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from etcd_tables.command import IS_INTERRUPTED, run_tasks
from etcd_tables.lab import in_lab
from etcd_tables.prepare import python_module, run_isolated

from . import drills, results
from .catalog import ROUND_GROUPS, Service, services
from .example import prepared
from .real import is_compared
from .results import Cell, Row, Run


@dataclass(frozen=True)
class Batch:
    """Rounds of one service that share their drills."""

    playdead: str
    service: Service
    rounds: list[str]
    directory: Path

    def unused_record(self, prefix: str) -> Path:
        paths = (self.directory / f"{prefix}-{number}" for number in itertools.count(1))
        return next(path for path in paths if not path.with_suffix(".log").exists())

    def run_drill(self, rounds: list[str]) -> dict[str, Run]:
        with prepared(self.service, self.playdead) as example:
            return drills.drill(example, rounds, self.unused_record(f"drill-{self.rounds[0]}"))

    def run_real(self, name: str) -> Run:
        """Each round gets a new lab, so that no process, key or address of an earlier one is left."""
        record = self.unused_record(f"real-{name}")
        arguments = [self.playdead, self.service.program, self.service.variant, name, str(record)]
        try:
            run_isolated(*in_lab(self.playdead), *python_module("etcd_services.real"), *arguments)
        except subprocess.CalledProcessError:
            return Run("untested", "no result")
        return Run(**json.loads(record.with_suffix(".json").read_text()))

    def add_next_run(self, row: Row) -> bool:
        """Returns False if no run is missing."""
        if missing := [name for name, cell in row.items() if cell.needs_drill]:
            for name, run in self.run_drill(missing).items():
                row[name].runs.append(run)
            return True

        for name, cell in row.items():
            if is_compared(self.service, name, cell) and cell.needs_real:
                cell.real.append(self.run_real(name))
                return True
        return False

    def measure(self) -> None:
        self.directory.mkdir(exist_ok=True)
        saved = results.load_row(self.directory)
        row = {name: saved.get(name, Cell()).to_resume() for name in self.rounds}
        while not IS_INTERRUPTED.is_set():
            results.save_cells(row, self.directory)
            if not self.add_next_run(row):
                print(f"{self.service.name}: finished {', '.join(self.rounds)}", file=sys.stderr)
                return


def batches(playdead: str, programs: list[str], rounds: list[str], records: Path) -> list[Batch]:
    """Neighbours in the list are different services, so that the heaviest one does not run beside itself."""
    found = []
    for group in ROUND_GROUPS:
        if selected := [name for name in group if name in rounds]:
            found += [Batch(playdead, service, selected, records / service.name) for service in services(programs)]
    return found


def main() -> None:
    playdead, programs, rounds, jobs, directory = sys.argv[1:]
    records = Path(directory)
    work = batches(playdead, programs.split(","), rounds.split(","), records)
    run_tasks((batch.measure for batch in work), int(jobs), records)


if __name__ == "__main__":
    main()
