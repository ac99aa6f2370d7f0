"""One run, as root on the lab's agent. Adds its observations to the results in RECORDS.

python3 -m etcd_clients.measure PLAYDEAD RECORDS RUN drill|real LIBRARIES OPERATIONS
"""

import os
import signal
import subprocess
import sys
from pathlib import Path

from . import catalog, drills, real, results, sequence
from .cluster import Writer


def measure(playdead: str, records: Path, run: str, mode: str, programs: list[catalog.Program]) -> None:
    directory = records / f"run-{run}"
    directory.mkdir()
    observed = results.load(records)
    writer = Writer()
    writer.start()

    if mode == "real":
        observed.rounds += real.run_all(playdead, programs, directory)
    else:
        observed.rounds += drills.drill_all(playdead, programs, directory)
    observed.counts += sequence.count_all(playdead, programs, writer, directory / "flap", is_real=mode == "real")
    results.save(observed, records)


def give_to_owner(records: str) -> None:
    subprocess.run(["chown", "-hR", f"--reference={records}", records], check=True)


def abandon(records: str) -> None:
    """Exits without waiting for the threads, which would start more drills. Removing the lab ends the programs."""
    try:
        give_to_owner(records)
    finally:
        os._exit(130)


def main() -> None:
    playdead, records, run, mode, libraries, operations = sys.argv[1:]
    signal.signal(signal.SIGINT, lambda _signal, _frame: abandon(records))
    try:
        measure(playdead, Path(records), run, mode, catalog.programs(libraries.split(","), operations.split(",")))
    finally:
        give_to_owner(records)


if __name__ == "__main__":
    main()
