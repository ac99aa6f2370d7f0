"""One run, as root on the lab's agent. Adds its observations to the results in RECORDS.

python3 -m etcd_clients.measure PLAYDEAD RECORDS RUN drill|real LIBRARIES OPERATIONS
"""

import os
import signal
import sys
from pathlib import Path

from etcd_tables.command import INTERRUPTED, give_to_owner
from etcd_tables.lab import Lab

from . import catalog, drills, idle, results, sequence, together
from .writer import Writer


def measure(playdead: str, records: Path, run: str, is_real: bool, libraries: list[str], operations: list[str]) -> None:
    programs = catalog.programs(libraries, operations)
    directory = records / f"run-{run}"
    directory.mkdir()
    observed = results.load(records)
    writer = Writer()

    if is_real:
        writer.start()
        observed.rounds += together.run_all(Lab(playdead), programs, catalog.REAL_FAILURES, directory)
    else:
        observed.idles += idle.observe_all(libraries, writer, directory / "idle")
        writer.start()
        observed.rounds += together.run_all(Lab(playdead), programs, catalog.CLUSTER_FAILURES, directory)
        observed.rounds += drills.drill_all(playdead, programs, directory)
    observed.counts += sequence.count_all(playdead, programs, writer, directory / "flap", is_real)
    results.save(observed, records)


def exit_on_interrupt(records: Path) -> None:
    """Exits without waiting for the threads, which would start more drills. Removing the lab ends the programs."""

    def abandon(_signal: int, _frame: object) -> None:
        try:
            give_to_owner(records)
        finally:
            os._exit(INTERRUPTED)

    signal.signal(signal.SIGINT, abandon)


def main() -> None:
    playdead, directory, run, mode, libraries, operations = sys.argv[1:]
    records = Path(directory)
    exit_on_interrupt(records)
    try:
        measure(playdead, records, run, mode == "real", libraries.split(","), operations.split(","))
    finally:
        give_to_owner(records)


if __name__ == "__main__":
    main()
