"""Measures the services, as root in private namespaces. Adds their rows to the results in RECORDS.

python3 -m etcd_services.measure PLAYDEAD PROGRAMS ROUNDS JOBS RECORDS
"""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from etcd_tables.command import INTERRUPTED, give_to_owner
from etcd_tables.lab import in_lab
from etcd_tables.prepare import python_module, run_isolated

from . import drills, results
from .catalog import MAX_RUNS, Service, services
from .example import prepared
from .real import can_confirm
from .results import Run


def run_real(playdead: str, service: Service, name: str, directory: Path) -> None:
    """Each round gets a new lab, so that no process, key or address of an earlier one is left."""
    arguments = [playdead, service.program, service.variant, name, str(directory)]
    try:
        run_isolated(*in_lab(playdead), *python_module("etcd_services.real"), *arguments)
    except subprocess.CalledProcessError as error:
        if error.returncode == INTERRUPTED:
            raise KeyboardInterrupt from error
        print(f"{service.name}, {name}: the real failure gave no result", file=sys.stderr)


def confirm(playdead: str, service: Service, name: str, directory: Path) -> None:
    """A failure can depend on the member that a request happens to reach."""
    for _ in range(MAX_RUNS):
        run_real(playdead, service, name, directory)
        if results.load_row(directory)[name].is_confirmed:
            return


def measure(playdead: str, service: Service, rounds: list[str], records: Path) -> None:
    directory = records / service.name
    directory.mkdir()
    with prepared(service, playdead) as example:
        row = drills.measure_row(example, rounds, directory)

    to_confirm = [name for name, cell in row.items() if can_confirm(name, cell, example)]
    for name in to_confirm:
        row[name].real = Run("untested", "no result")
    results.save_row(row, directory)
    for name in to_confirm:
        confirm(playdead, service, name, directory)
    print(f"{service.name}: done", file=sys.stderr)


def main() -> None:
    playdead, programs, rounds, jobs, directory = sys.argv[1:]
    records = Path(directory)
    try:
        with ThreadPoolExecutor(int(jobs)) as pool:
            selected = services(programs.split(","))
            list(pool.map(lambda service: measure(playdead, service, rounds.split(","), records), selected))
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)
    finally:
        give_to_owner(records)


if __name__ == "__main__":
    main()
