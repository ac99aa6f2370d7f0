"""An example, prepared for a run as root."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from etcd_tables.mounts import directory_with_playdead, mounted
from etcd_tables.prepare import ROOT

from .catalog import PROGRAMS, Service, folder_of

INSTALLER = "election_table/install"
TOOLS = ROOT / "target/tools/services"


@dataclass(frozen=True)
class Example:
    directory: Path
    environment: dict[str, str]
    user: str
    ttl: int


def installed_directory(program: str) -> Path:
    return ROOT / "target/elections" / program


@contextmanager
def prepared(service: Service, playdead: str) -> Iterator[Example]:
    with (
        mounted(ROOT / folder_of(service.program)) as directory,
        mounted(installed_directory(service.program)) as library,
        mounted(TOOLS) as tools,
        directory_with_playdead(playdead) as first,
    ):
        environment = {
            "PATH": f"{first}:{library}/bin:{tools}/bin:/usr/sbin:/usr/bin:/sbin:/bin",
            "TMPDIR": os.environ["TMPDIR"],
            "CLIENT": service.program,
            "TTL": str(service.ttl),
            "FIXED": "1" if service.is_fixed else "",
            # Patroni's defaults. Its example has shorter ones, to save time.
            "TIMEOUTS": "ttl: 30, loop_wait: 10, retry_timeout: 10",
        }
        yield Example(directory, environment, PROGRAMS[service.program].user, service.ttl)
