"""The parts of both command lines that are the same. A command runs as the user, and measures as root."""

import argparse
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NoReturn

INTERRUPTED = 130
# Ctrl-C also ends the runs that are in progress, so a task must check this before it saves a result or starts a run.
IS_INTERRUPTED = threading.Event()
FILTER_HELP = "test only this %(dest)s; can be repeated [possible values: %(choices)s]"


class Command(argparse.ArgumentParser):
    def __init__(self, name: str, description: str, exit_codes: str) -> None:
        formatter = argparse.RawDescriptionHelpFormatter
        super().__init__(f"scripts/{name}", description=description, epilog=exit_codes, formatter_class=formatter)
        self.name = name

    def say(self, message: str) -> None:
        print(f"{self.name}: {message}", file=sys.stderr)

    def error(self, message: str) -> NoReturn:
        self.say(f"{message}; see --help")
        sys.exit(2)

    def parse_with_common_options(self, load: Callable[[Path], object]) -> argparse.Namespace:
        """`load` reads the directory of --from. The result is in `saved`, and must be false if it is empty."""
        add = self.add_argument
        add("--out", type=Path, metavar="DIR", help=f"save the records under DIR [default: target/{self.name}/records]")
        add("--playdead", type=executable, metavar="BINARY", help="use this playdead instead of building it")
        add("--from", dest="saved", type=Path, metavar="DIR", help="render earlier records instead of measuring")
        args = self.parse_args()
        if args.saved and any(value for name, value in vars(args).items() if name != "saved"):
            self.error("--from cannot be used with other options")
        if args.saved:
            records = args.saved
            args.saved = self.read_records(load, records)
            if not args.saved:
                self.error(f"{records} has no finished run")
        return args

    def parse_with_resume(self, load: Callable[[Path], object]) -> argparse.Namespace:
        """Adds --resume to the common options."""

        def records_directory(text: str) -> Path:
            self.read_records(load, Path(text))
            return Path(text).resolve()

        add = self.add_argument
        add("--resume", type=records_directory, metavar="DIR", help="measure only what the records in DIR lack")
        args = self.parse_with_common_options(load)
        if args.resume and args.out:
            self.error("--resume cannot be used with --out")
        return args

    def read_records(self, load: Callable[[Path], object], records: Path) -> object:
        try:
            return load(records)
        except (OSError, ValueError, KeyError, TypeError):
            self.error(f"{records} has no readable results")

    def create_records(self, parent: Path) -> Path:
        try:
            parent.mkdir(parents=True, exist_ok=True)
            return Path(tempfile.mkdtemp(prefix=time.strftime("%Y%m%d-%H%M%S-"), dir=parent)).resolve()
        except OSError:
            self.say(f"cannot write to {parent}; choose another directory with --out")
            sys.exit(2)

    def run(self, main: Callable[[], int]) -> NoReturn:
        try:
            sys.exit(main())
        except subprocess.CalledProcessError as error:
            self.say(f"{error.cmd[0]} failed with exit code {error.returncode}")
        except (OSError, ValueError) as error:
            self.say(str(error))
        except KeyboardInterrupt:
            sys.exit(INTERRUPTED)
        sys.exit(1)


def positive_number(text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f'"{text}" is not a positive number')
    return int(text)


def executable(text: str) -> str:
    if not os.path.isfile(text) or not os.access(text, os.X_OK):
        raise argparse.ArgumentTypeError(f"{text} is not an executable file")
    return os.path.abspath(text)


def give_to_owner(records: Path) -> None:
    """Gives the files that root has written to the directory's owner."""
    subprocess.run(["chown", "-hR", f"--reference={records}", records], check=True)


def run_tasks(tasks: Iterable[Callable[[], None]], jobs: int, records: Path) -> None:
    """Runs `jobs` tasks at a time. After Ctrl-C, it waits for them and exits."""
    signal.signal(signal.SIGINT, lambda *_: IS_INTERRUPTED.set())
    try:
        with ThreadPoolExecutor(jobs) as pool:
            list(pool.map(lambda task: task(), tasks))
    finally:
        give_to_owner(records)
    if IS_INTERRUPTED.is_set():
        sys.exit(INTERRUPTED)
