"""Measures the runs that RECORDS lacks, as root in private namespaces.

    python3 -m election_table.measure PLAYDEAD PROGRAMS ROUNDS RUNS JOBS failures|all RECORDS

A round has the same number of drills whatever their results. Only a run that gave no result is repeated. Real runs
follow for the rounds that a drill failed, or for all.
"""

import itertools
import subprocess
import sys
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from etcd_tables.command import IS_INTERRUPTED, run_tasks
from etcd_tables.lab import in_lab
from etcd_tables.prepare import python_module, run_isolated
from etcd_tables.records import read_turns

from .catalog import ETCD, METHODS, Service, rounds_of, services
from .example import prepared
from .results import NOT_FAILED, Run, load_runs, save_run

MAX_ATTEMPTS = 3
VERDICT_EXIT_CODES = (0, 3)


def read_verdict(record: Path) -> Run | None:
    """A round ends with its first turn that does not pass."""
    turns = read_turns(record)
    if not turns:
        return None
    last = turns[-1]
    if last["result"] != "failed" and last["code"] not in NOT_FAILED:
        return None
    return Run(last["code"], last["both_led_ms"] / 1000)


@dataclass(frozen=True)
class Task:
    """One run of one round."""

    playdead: str
    service: Service
    round: str
    method: str
    directory: Path

    def create_log(self) -> Path:
        for number in itertools.count(1):
            log = self.directory / f"{self.method}-{number}.log"
            with suppress(FileExistsError):
                log.touch(exist_ok=False)
                break
        return log

    def run_drill(self, record: Path) -> None:
        with prepared(self.service, self.playdead) as example, open(f"{record}.log", "w") as log:
            command = ["./drill.sh", "--jobs=1", f"--kinds={self.round}", f"--out={record}"]
            if example.user != "root":
                command.append(f"--user={example.user}")
            drill = subprocess.run(
                command, cwd=example.directory, env=example.environment, stdout=log, stderr=log, check=False
            )
        # An interrupted drill may lack its later turns.
        if drill.returncode in VERDICT_EXIT_CODES and (run := read_verdict(record)):
            save_run(run, record)

    def run_real(self, record: Path) -> None:
        arguments = [self.playdead, self.service.name, self.round, str(record)]
        prefix = in_lab(self.playdead) if self.service.server == ETCD else []
        with suppress(subprocess.CalledProcessError):
            run_isolated(*prefix, *python_module("election_table.real"), *arguments)

    def measure(self) -> None:
        for _ in range(MAX_ATTEMPTS):
            if IS_INTERRUPTED.is_set():
                return
            record = self.create_log().with_suffix("")
            if self.method == "drill":
                self.run_drill(record)
            else:
                self.run_real(record)
            if record.with_suffix(".json").exists():
                print(f"{self.service.name}: finished {self.round} ({self.method})", file=sys.stderr)
                return


@dataclass(frozen=True)
class Measurement:
    playdead: str
    programs: list[str]
    rounds: list[str]
    runs: int
    is_all_real: bool
    records: Path

    def is_wanted(self, method: str, directory: Path) -> bool:
        return method == "drill" or self.is_all_real or any(run.has_failed for run in load_runs(directory, "drill"))

    def missing_tasks(self, method: str) -> list[Task]:
        """Neighbours in the list are different services, so that the heaviest one does not run beside itself."""
        tasks = []
        for number, name, service in itertools.product(range(self.runs), self.rounds, services(self.programs)):
            if name not in rounds_of(service.server):
                continue
            directory = self.records / service.name / name
            directory.mkdir(parents=True, exist_ok=True)
            if self.is_wanted(method, directory) and number >= len(load_runs(directory, method)):
                tasks.append(Task(self.playdead, service, name, method, directory))
        return tasks


def main() -> None:
    playdead, programs, rounds, runs, jobs, real, directory = sys.argv[1:]
    records = Path(directory)
    measurement = Measurement(playdead, programs.split(","), rounds.split(","), int(runs), real == "all", records)
    for method in METHODS:
        run_tasks((task.measure for task in measurement.missing_tasks(method)), int(jobs), records)


if __name__ == "__main__":
    main()
