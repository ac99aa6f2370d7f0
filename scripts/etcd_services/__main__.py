"""The command line."""

import argparse

from etcd_tables import evidence, prepare
from etcd_tables.command import FILTER_HELP, Command, positive_number
from etcd_tables.prepare import ROOT
from etcd_tables.records import save_versions

from . import page, results
from .catalog import PROGRAMS, ROUNDS
from .real import is_compared

DEFAULT_JOBS = 4
DESCRIPTION = """\
Runs every round of `playdead drill --etcd`, including restore, on the programs
in examples/services, and prints the results as tables. Without --program or
--round, a run that exits with 0 also replaces the tables in
docs/evidence/etcd-services.md.

A round that does not pass runs three times. If a simulated round fails, or
passes with the program's defaults, it also runs under the real failure, up to
three times until the results agree.

Installs what is missing, builds a release binary of playdead, and calls sudo
when needed. A full run takes hours; continue an interrupted one with --resume."""
EXIT_CODES = """\
exit codes:
  0  every round has a verdict, even if programs failed
  1  error
  2  usage error
  3  a round is untested or unfinished, or the real failure did not confirm it"""
COMMAND = Command("etcd-services", DESCRIPTION, EXIT_CODES)


def parse_arguments() -> argparse.Namespace:
    add = COMMAND.add_argument
    add("--program", action="append", choices=PROGRAMS, metavar="NAME", help=FILTER_HELP)
    add("--round", action="append", choices=ROUNDS, metavar="NAME", help=FILTER_HELP)
    add("--jobs", type=positive_number, metavar="N", help=f"run N drills at the same time [default: {DEFAULT_JOBS}]")
    return COMMAND.parse_with_resume(results.load)


def measure(args: argparse.Namespace) -> results.Results:
    programs = [name for name in PROGRAMS if name in (args.program or PROGRAMS)]
    rounds = [name for name in ROUNDS if name in (args.round or ROUNDS)]
    records = args.resume or COMMAND.create_records(args.out or ROOT / "target/etcd-services/records")
    commit = evidence.measured_commit(args.playdead)
    # A debug build would take the CPU time that the services need.
    playdead = args.playdead or prepare.build_playdead(["--release"])
    save_versions(prepare.install_programs("etcd_services/install", programs, playdead, commit), records)

    COMMAND.say(f"the records are in {records}; to continue later, pass that to --resume with the same filters")
    arguments = [playdead, ",".join(programs), ",".join(rounds), str(args.jobs or DEFAULT_JOBS), str(records)]
    prepare.run_isolated(*prepare.python_module("etcd_services.measure"), *arguments)
    return results.load(records)


def report(observed: results.Results) -> int:
    failures = page.render_failures(observed)
    details = page.render_details(observed)
    print(f"{failures}\n\n{details}")

    exit_code = 0
    for service, row in observed.rows.items():
        for name, cell in row.items():
            if doubt := cell.doubt(is_compared(service, name, cell)):
                COMMAND.say(f"{service.name}, {name}: {doubt}")
                exit_code = 3

    if exit_code == 0 and page.is_complete(observed):
        evidence.publish("etcd-services.md", "scripts/etcd-services (failures)", failures)
        evidence.publish("etcd-services.md", "scripts/etcd-services", details)
    return exit_code


def main() -> int:
    args = parse_arguments()
    return report(args.saved or measure(args))


if __name__ == "__main__":
    COMMAND.run(main)
