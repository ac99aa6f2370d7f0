"""The command line."""

import argparse

from etcd_tables import evidence, prepare
from etcd_tables.command import FILTER_HELP, Command, positive_number
from etcd_tables.prepare import ROOT
from etcd_tables.records import save_versions

from . import page, results
from .catalog import PROGRAMS, ROUNDS, SERVERS, rounds_of
from .example import INSTALLER

DEFAULT_JOBS = 6
DEFAULT_RUNS = 3
DESCRIPTION = """\
Runs two copies of each program in examples/leaders and examples/servers through
the rounds of `playdead drill --leads`, and repeats each failed round with the
real failure. Prints a table for each server. If the records cover all of a
server's programs and rounds, and confirm every failure, its table replaces the
one in docs/evidence/elections.md.

Installs what is missing, builds a release binary of playdead, and calls sudo
when needed. A full run takes hours. With --resume, it continues an interrupted
run, or adds --runs for some programs or rounds."""
EXIT_CODES = """\
exit codes:
  0  every round has a result, even if programs failed
  1  error
  2  usage error
  3  a round has no result, or the real failure did not confirm a failure"""
COMMAND = Command("election-table", DESCRIPTION, EXIT_CODES)


def selected_programs(args: argparse.Namespace) -> list[str]:
    selected = []
    for name, program in PROGRAMS.items():
        has_round = set(args.round or ROUNDS) & set(rounds_of(program.server))
        if name in (args.program or PROGRAMS) and program.server in (args.server or SERVERS) and has_round:
            selected.append(name)
    return selected


def parse_arguments() -> argparse.Namespace:
    add = COMMAND.add_argument
    add("--server", action="append", choices=SERVERS, metavar="NAME", help=FILTER_HELP)
    add("--program", action="append", choices=PROGRAMS, metavar="NAME", help=FILTER_HELP)
    add("--round", action="append", choices=ROUNDS, metavar="NAME", help=FILTER_HELP)
    add("--runs", type=positive_number, metavar="N", help=f"N drills and N real runs a round [default: {DEFAULT_RUNS}]")
    add("--all-real", action="store_true", help="also repeat the rounds that pass with the real failure")
    add("--jobs", type=positive_number, metavar="N", help=f"run N rounds at the same time [default: {DEFAULT_JOBS}]")
    args = COMMAND.parse_with_resume(results.load)
    if not selected_programs(args):
        COMMAND.error("no program matches all of --server, --program and --round")
    return args


def measure(args: argparse.Namespace) -> results.Results:
    programs = selected_programs(args)
    rounds = [name for name in ROUNDS if name in (args.round or ROUNDS)]
    records = args.resume or COMMAND.create_records(args.out or ROOT / "target/election-table/records")
    commit = evidence.measured_commit(args.playdead)
    # A debug build would take the CPU time that the programs need.
    playdead = args.playdead or prepare.build_playdead(["--release"])
    servers = sorted({PROGRAMS[name].server for name in programs})
    save_versions(prepare.install_programs(INSTALLER, servers + programs, playdead, commit), records)

    COMMAND.say(f"the records are in {records}; to continue later, pass that to --resume with the same filters")
    counts = [str(args.runs or DEFAULT_RUNS), str(args.jobs or DEFAULT_JOBS)]
    real = "all" if args.all_real else "failures"
    arguments = [playdead, ",".join(programs), ",".join(rounds), *counts, real, str(records)]
    prepare.run_isolated(*prepare.python_module("election_table.measure"), *arguments)
    return results.load(records)


def report_server(server: str, observed: results.Results) -> bool:
    """Returns whether every cell is certain."""
    text = page.render(server, observed)
    print(f"## {server}\n\n{text}\n")

    is_certain = True
    for service, row in observed.rows.items():
        for name, cell in row.items():
            if doubt := cell.doubt():
                COMMAND.say(f"{service.name}, {name}: {doubt}")
                is_certain = False

    if is_certain and page.is_complete(server, observed):
        evidence.publish("elections.md", f"scripts/election-table --server {server}", text)
    return is_certain


def report(observed: results.Results) -> int:
    exit_code = 0
    for server in SERVERS:
        of_server = observed.of_server(server)
        if of_server and not report_server(server, of_server):
            exit_code = 3
    return exit_code


def main() -> int:
    args = parse_arguments()
    return report(args.saved or measure(args))


if __name__ == "__main__":
    COMMAND.run(main)
