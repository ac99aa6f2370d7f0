"""The command line. It runs as the user, and starts each run as root in private namespaces."""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import NoReturn

from . import page, prepare, results
from .catalog import INSTALLED, LIBRARIES, OPERATIONS, ROOT
from .verdict import UNTESTED, judge_count, judge_round

PAGE = ROOT / "docs/etcd-clients.md"
DESCRIPTION = """\
Measures what the client libraries in examples/etcd do when an etcd member
fails, and prints the results as tables. Without --library or --operation, it
also replaces the tables in docs/etcd-clients.md.

Installs what is missing, builds playdead, and calls sudo when needed. Each run
starts a new lab in private namespaces. A full run takes about 11 minutes, or
half as long with --real."""
FILTER_HELP = "test only this %(dest)s; can be repeated [possible values: %(choices)s]"
EPILOG = """\
exit codes:
  0  every round has a verdict, even if clients failed
  1  error
  2  usage error
  3  a round was untested"""


def say(message: str) -> None:
    print(f"etcd-clients: {message}", file=sys.stderr)


class Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        say(f"{message}; see --help")
        sys.exit(2)


def positive_number(text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f'"{text}" is not a positive number')
    return int(text)


def executable(text: str) -> str:
    if not os.path.isfile(text) or not os.access(text, os.X_OK):
        raise argparse.ArgumentTypeError(f"{text} is not an executable file")
    return os.path.abspath(text)


def saved_results(text: str) -> results.Results:
    try:
        saved = results.load(Path(text))
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise argparse.ArgumentTypeError(f"{text} has no readable results.json") from error
    if not saved.rounds:
        raise argparse.ArgumentTypeError(f"{text} has no finished run")
    return saved


def parse_arguments() -> argparse.Namespace:
    parser = Parser("scripts/etcd-clients", description=DESCRIPTION, epilog=EPILOG)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    add = parser.add_argument
    add("--library", action="append", choices=LIBRARIES, metavar="NAME", help=FILTER_HELP)
    add("--operation", action="append", choices=OPERATIONS, metavar="NAME", help=FILTER_HELP)
    add("--runs", type=positive_number, metavar="N", help="measure N times, and mark the cells that vary [default: 1]")
    add("--real", action="store_true", help="really kill, stop, unplug and power-cycle a member instead of drilling")
    add("--out", type=Path, metavar="DIR", help="save the records under DIR [default: target/etcd-clients/records]")
    add("--playdead", type=executable, metavar="BINARY", help="use this playdead instead of building it")
    add("--from", dest="saved", type=saved_results, metavar="DIR", help="render earlier records instead of measuring")
    args = parser.parse_args()
    if args.saved and any([args.library, args.operation, args.runs, args.real, args.out, args.playdead]):
        parser.error("--from cannot be used with other options")
    return args


def create_records(parent: Path) -> Path:
    try:
        parent.mkdir(parents=True, exist_ok=True)
        return Path(tempfile.mkdtemp(prefix=time.strftime("%Y%m%d-%H%M%S-"), dir=parent)).resolve()
    except OSError:
        say(f"cannot write to {parent}; choose another directory with --out")
        sys.exit(2)


def measure(args: argparse.Namespace) -> results.Results:
    libraries = [name for name in LIBRARIES if name in (args.library or LIBRARIES)]
    operations = [name for name in OPERATIONS if name in (args.operation or OPERATIONS)]
    records = create_records(args.out or INSTALLED / "records")
    playdead = args.playdead or prepare.build_playdead()
    results.save(results.Results(prepare.install(libraries, playdead)), records)

    in_lab = [str(ROOT / "scripts/etcd_clients/in-lab"), playdead]
    python = ["env", f"PYTHONPATH={ROOT / 'scripts'}", sys.executable, "-B", "-m", "etcd_clients.measure"]
    selection = ["real" if args.real else "drill", ",".join(libraries), ",".join(operations)]
    runs = args.runs or 1
    for run in range(1, runs + 1):
        say(f"run {run} of {runs}; the records are in {records}")
        prepare.run_script("isolate", *in_lab, *python, playdead, str(records), str(run), *selection)
    return results.load(records)


def report(observed: results.Results) -> int:
    print(page.render(observed))
    if page.covers_every_program(observed):
        PAGE.write_text(page.update(PAGE.read_text(), observed))
        say(f"updated {PAGE.relative_to(ROOT)}")

    untested = [f"{one.program.name}, {one.failure}" for one in observed.rounds if judge_round(one) == UNTESTED]
    untested += [f"{count.program.name}, flap" for count in observed.counts if judge_count(count) == UNTESTED]
    if untested:
        say(f"untested: {'; '.join(untested)}")
        return 3
    return 0


def main() -> int:
    args = parse_arguments()
    try:
        return report(args.saved or measure(args))
    except subprocess.CalledProcessError as error:
        say(f"{error.cmd[0]} failed with exit code {error.returncode}")
    except (OSError, ValueError) as error:
        say(str(error))
    except KeyboardInterrupt:
        return 130
    return 1


if __name__ == "__main__":
    sys.exit(main())
