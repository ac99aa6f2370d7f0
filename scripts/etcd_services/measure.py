"""Measures one service, as root in private namespaces.

python3 -m etcd_services.measure PLAYDEAD PROGRAM VARIANT ROUNDS RECORDS
"""

import subprocess
import sys
from pathlib import Path

from etcd_tables.command import exit_on_interrupt, give_to_owner
from etcd_tables.lab import in_lab
from etcd_tables.prepare import python_module

from . import drills, results
from .catalog import Service
from .example import prepared
from .real import can_confirm


def measure(playdead: str, service: Service, rounds: list[str], records: Path) -> None:
    with prepared(service, playdead) as example:
        row = drills.measure_row(example, rounds, records)
    results.save_row(row, records)

    # Each round gets a new lab, so that no process, key or address of an earlier one is left.
    for name, cell in row.items():
        if can_confirm(name, cell):
            arguments = [playdead, service.program, service.variant, name, str(records)]
            subprocess.run([*in_lab(playdead), *python_module("etcd_services.real"), *arguments], check=True)


def main() -> None:
    playdead, program, variant, rounds, directory = sys.argv[1:]
    records = Path(directory)
    exit_on_interrupt(records)
    try:
        measure(playdead, Service(program, variant), rounds.split(","), records)
    finally:
        give_to_owner(records)


if __name__ == "__main__":
    main()
