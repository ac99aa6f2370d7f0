"""A folder of examples/services, prepared for a run as root.

PostgreSQL refuses to run as root, and other users may not be able to enter this clone. So the folder and the programs
are mounted in a temporary directory, which needs a private mount namespace.
"""

import os
import re
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from .catalog import EXAMPLES, INSTALLED, Service

DEFAULT_LIMIT = 15


@dataclass(frozen=True)
class Example:
    directory: Path
    environment: dict[str, str]
    # What drill.sh passes to playdead.
    arguments: str

    @property
    def is_privileged(self) -> bool:
        return "--privileged" in self.arguments

    @property
    def user(self) -> str:
        return "root" if self.is_privileged else "nobody"

    @property
    def limit(self) -> int:
        found = re.search(r"--max-gap ([0-9]+)s", self.arguments)
        return int(found[1]) if found else DEFAULT_LIMIT

    def check(self, option: str) -> str | None:
        """The script of --request, --always or --when-alone."""
        found = re.search(rf"{option} (\S+)", self.arguments)
        return found[1] if found else None


@contextmanager
def mounted(source: Path) -> Iterator[Path]:
    target = Path(tempfile.mkdtemp())
    subprocess.run(["mount", "--bind", "-o", "ro", source, target], check=True)
    try:
        yield target
    finally:
        subprocess.run(["umount", "--lazy", target], check=True)
        target.rmdir()


@contextmanager
def directory_with_playdead(binary: str) -> Iterator[str]:
    with tempfile.TemporaryDirectory() as directory:
        Path(directory).chmod(0o755)
        Path(directory, "playdead").symlink_to(binary)
        yield directory


def read_arguments(directory: Path, environment: dict[str, str]) -> str:
    """Runs drill.sh with `echo` as its playdead."""
    with directory_with_playdead("/bin/echo") as stub:
        return subprocess.check_output(["./drill.sh"], cwd=directory, env={**environment, "PATH": stub}, text=True)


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
        yield Example(directory, environment, read_arguments(directory, environment))
