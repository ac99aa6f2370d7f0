"""A folder of examples/leaders, prepared for a run as root."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from etcd_tables.mounts import directory_with_playdead, mounted
from etcd_tables.prepare import ROOT

from .catalog import PROGRAMS, Service


@dataclass(frozen=True)
class Example:
    directory: Path
    environment: dict[str, str]
    user: str
    ttl: int


@contextmanager
def prepared(service: Service, playdead: str) -> Iterator[Example]:
    library = ROOT / "target/etcd-leaders" / service.program / "bin"
    with (
        mounted(ROOT / "examples/leaders" / service.program) as directory,
        mounted(ROOT / "target/tools/services") as tools,
        directory_with_playdead(playdead) as first,
    ):
        environment = {
            "PATH": f"{first}:{library}:{tools / 'bin'}:/usr/sbin:/usr/bin:/sbin:/bin",
            "TMPDIR": os.environ["TMPDIR"],
            "FIXED": "1" if service.is_fixed else "",
            # Patroni's defaults. Its example has shorter ones, to save time.
            "TIMEOUTS": "ttl: 30, loop_wait: 10, retry_timeout: 10",
        }
        yield Example(directory, environment, PROGRAMS[service.program].user, service.ttl)
