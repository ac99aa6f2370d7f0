"""The command line."""

import argparse

from etcd_tables import evidence, prepare
from etcd_tables.command import FILTER_HELP, Command, positive_number
from etcd_tables.prepare import ROOT
from etcd_tables.records import save_versions

from . import page, results
from .catalog import PROGRAMS, ROUNDS

DEFAULT_JOBS = 6
DEFAULT_RUNS = 2
DESCRIPTION = """\
Runs two copies of each program in examples/leaders through six rounds of
`playdead drill --etcd --leads`, and through the same rounds with real failures.
Prints the results as a table. If the records cover every program and round, a
run that exits with 0 also replaces the tables in docs/evidence/etcd-leaders.md.

Installs what is missing, builds a release binary of playdead, and calls sudo
when needed. A full run takes over an hour. With --resume, it continues an
interrupted run, or adds --runs for some programs or rounds."""
EXIT_CODES = """\
exit codes:
  0  every round has a result, even if programs failed
  1  error
  2  usage error
  3  a round has no result, or the real failure did not confirm a failure"""
COMMAND = Command("etcd-leaders", DESCRIPTION, EXIT_CODES)


def parse_arguments() -> argparse.Namespace:
    add = COMMAND.add_argument
    add("--program", action="append", choices=PROGRAMS, metavar="NAME", help=FILTER_HELP)
    add("--round", action="append", choices=ROUNDS, metavar="NAME", help=FILTER_HELP)
    add("--runs", type=positive_number, metavar="N", help=f"N drills and N real runs a round [default: {DEFAULT_RUNS}]")
    add("--jobs", type=positive_number, metavar="N", help=f"run N rounds at the same time [default: {DEFAULT_JOBS}]")
    return COMMAND.parse_with_resume(results.load)


def measure(args: argparse.Namespace) -> results.Results:
    programs = [name for name in PROGRAMS if name in (args.program or PROGRAMS)]
    rounds = [name for name in ROUNDS if name in (args.round or ROUNDS)]
    records = args.resume or COMMAND.create_records(args.out or ROOT / "target/etcd-leaders/records")
    commit = evidence.measured_commit(args.playdead)
    # A debug build would take the CPU time that the programs need.
    playdead = args.playdead or prepare.build_playdead(["--release"])
    save_versions(prepare.install_programs("etcd_leaders/install", programs, playdead, commit), records)

    COMMAND.say(f"the records are in {records}; to continue later, pass that to --resume with the same filters")
    counts = [str(args.runs or DEFAULT_RUNS), str(args.jobs or DEFAULT_JOBS)]
    arguments = [playdead, ",".join(programs), ",".join(rounds), *counts, str(records)]
    prepare.run_isolated(*prepare.python_module("etcd_leaders.measure"), *arguments)
    return results.load(records)


def report(observed: results.Results) -> int:
    table = page.render_results(observed)
    details = page.render_details(observed)
    print(f"{table}\n\n{details}")

    exit_code = 0
    for service, row in observed.rows.items():
        for name, cell in row.items():
            if doubt := cell.doubt():
                COMMAND.say(f"{service.name}, {name}: {doubt}")
                exit_code = 3

    if exit_code == 0 and page.is_complete(observed):
        evidence.publish("etcd-leaders.md", "scripts/etcd-leaders (results)", table)
        evidence.publish("etcd-leaders.md", "scripts/etcd-leaders", details)
    return exit_code


def main() -> int:
    args = parse_arguments()
    return report(args.saved or measure(args))


if __name__ == "__main__":
    COMMAND.run(main)
