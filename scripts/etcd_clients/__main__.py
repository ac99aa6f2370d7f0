"""The command line."""

import argparse

from etcd_tables import evidence, prepare
from etcd_tables.command import FILTER_HELP, Command, positive_number
from etcd_tables.lab import in_lab
from etcd_tables.markdown import UNTESTED

from . import page, results
from .catalog import INSTALLED, LIBRARIES, OPERATIONS
from .verdict import judge_count, judge_idle, judge_round

DESCRIPTION = """\
Measures what the client libraries in examples/etcd do when an etcd member
fails, and prints the results as tables. Without --library, --operation or
--real, a run that exits with 0 also replaces the tables in
docs/evidence/etcd-clients.md.

Installs what is missing, builds playdead, and calls sudo when needed. Each run
starts a new lab in private namespaces."""
EXIT_CODES = """\
exit codes:
  0  every round has a verdict, even if clients failed
  1  error
  2  usage error
  3  a round was untested"""
COMMAND = Command("etcd-clients", DESCRIPTION, EXIT_CODES)


def parse_arguments() -> argparse.Namespace:
    add = COMMAND.add_argument
    add("--library", action="append", choices=LIBRARIES, metavar="NAME", help=FILTER_HELP)
    add("--operation", action="append", choices=OPERATIONS, metavar="NAME", help=FILTER_HELP)
    add("--runs", type=positive_number, metavar="N", help="measure N times, and mark the cells that vary [default: 1]")
    add("--real", action="store_true", help="really kill, stop, unplug and power-cycle a member instead of drilling")
    return COMMAND.parse_with_common_options(results.load)


def install(libraries: list[str], playdead: str, commit: str) -> dict[str, str]:
    """Returns the versions of everything that will run."""
    prepare.run_script("provision", "deb:socat", "deb:python3-venv", "deb:ca-certificates")
    versions = {}
    for library in libraries:
        prepare.run_script("etcd_clients/install", library)
        versions[library] = (INSTALLED / library / "versions").read_text().strip()
    return versions | prepare.install_lab(playdead, commit)


def measure(args: argparse.Namespace) -> results.Results:
    libraries = [name for name in LIBRARIES if name in (args.library or LIBRARIES)]
    operations = [name for name in OPERATIONS if name in (args.operation or OPERATIONS)]
    records = COMMAND.create_records(args.out or INSTALLED / "records")
    commit = evidence.measured_commit(args.playdead)
    playdead = args.playdead or prepare.build_playdead()
    results.save(results.Results(install(libraries, playdead, commit)), records)

    python = [*in_lab(playdead), *prepare.python_module("etcd_clients.measure")]
    selection = ["real" if args.real else "drill", ",".join(libraries), ",".join(operations)]
    runs = args.runs or 1
    for run in range(1, runs + 1):
        COMMAND.say(f"run {run} of {runs}; the records are in {records}")
        prepare.run_isolated(*python, playdead, str(records), str(run), *selection)
    return results.load(records)


def report(observed: results.Results) -> int:
    text = page.render(observed)
    print(text)

    untested = [f"{one.program.name}, {one.failure}" for one in observed.rounds if judge_round(one) == UNTESTED]
    untested += [f"{count.program.name}, flap" for count in observed.counts if judge_count(count) == UNTESTED]
    untested += [f"{one.program.name}, idle" for one in observed.idles if judge_idle(one) == UNTESTED]
    if untested:
        COMMAND.say(f"untested: {'; '.join(untested)}")
        return 3

    if page.covers_every_program(observed) and not page.is_real(observed):
        evidence.publish("etcd-clients.md", "scripts/etcd-clients", text)
    return 0


def main() -> int:
    args = parse_arguments()
    return report(args.saved or measure(args))


if __name__ == "__main__":
    COMMAND.run(main)
