"""A folder of examples/services, prepared for a run as root.

PostgreSQL refuses to run as root, and other users may not be able to enter this clone. So the folder and the programs
are mounted in a temporary directory, which needs a private mount namespace.
"""

import argparse
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from etcd_tables.mounts import directory_with_playdead, mounted

from .catalog import EXAMPLES, INSTALLED, PROGRAMS, Service

DEFAULT_LIMIT = 15


@dataclass(frozen=True)
class Example:
    directory: Path
    environment: dict[str, str]
    has_watch: bool
    # From the arguments of drill.sh.
    is_privileged: bool
    has_tls: bool
    has_auth: bool
    limit: int
    recovery_limit: int
    always: str | None
    when_alone: str | None
    setup: str | None

    @property
    def user(self) -> str:
        return "root" if self.is_privileged else "nobody"


def seconds(text: str) -> int:
    return int(text.removesuffix("s"))


def read_example(directory: Path, environment: dict[str, str], has_watch: bool) -> Example:
    """Runs drill.sh with `echo` as its playdead."""
    with directory_with_playdead("/bin/echo") as stub:
        command = subprocess.check_output(["./drill.sh"], cwd=directory, env={**environment, "PATH": stub}, text=True)

    parser = argparse.ArgumentParser("drill.sh", allow_abbrev=False)
    parser.add_argument("--privileged", dest="is_privileged", action="store_true")
    parser.add_argument("--etcd-tls", dest="has_tls", action="store_true")
    parser.add_argument("--etcd-auth", dest="has_auth", action="store_true")
    parser.add_argument("--max-gap", dest="limit", type=seconds, default=DEFAULT_LIMIT)
    parser.add_argument("--recover-within", dest="recovery_limit", type=seconds)
    parser.add_argument("--always")
    parser.add_argument("--when-alone")
    parser.add_argument("--setup")
    args, _ = parser.parse_known_args(command.split())
    args.recovery_limit = args.recovery_limit or args.limit
    return Example(directory, environment, has_watch, **vars(args))


@contextmanager
def prepared(service: Service, playdead: str) -> Iterator[Example]:
    with (
        mounted(EXAMPLES / service.program) as directory,
        mounted(INSTALLED) as tools,
        directory_with_playdead(playdead) as first,
    ):
        environment = {
            "PATH": f"{first}:{tools / 'bin'}:/usr/sbin:/usr/bin:/sbin:/bin",
            "TMPDIR": os.environ["TMPDIR"],
            "FIXED": "1" if service.variant == "fixed" else "",
        }
        yield read_example(directory, environment, PROGRAMS[service.program].has_watch)
