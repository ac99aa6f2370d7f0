"""Records which events each watcher receives under a flap."""

import re
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from etcd_tables.lab import wait_until

from .catalog import CONTROL_WATCHER, Program
from .flaps import ProxyFlap, SimulatedFlap
from .process import Running
from .results import Count
from .writer import Writer

FIRST_PROXY_PORT = 23790
START_TIMEOUT = 60
# Longer than the 30 s for which Node's etcd3 can back off.
CATCH_UP_TIMEOUT = 40


def received_values(watcher: Running) -> list[int]:
    values = []
    for line in list(watcher.lines):
        # etcdctl prints the value on a line of its own.
        if found := re.fullmatch(r"(?:received )?([0-9]+)(?: through .*)?", line.text):
            values.append(int(found[1]))
    return values


def count_events(program: Program, flap: SimulatedFlap | ProxyFlap, writer: Writer, records: Path) -> Count:
    watcher = Running(program, flap.endpoints)
    started = time.monotonic()
    try:
        if not wait_until(lambda: bool(received_values(watcher)), START_TIMEOUT):
            return Count(program)
        first = received_values(watcher)[0]
        closed_connections = flap.run(watcher.process.pid)

        written = [value for value in writer.acknowledged if value >= first]
        wait_until(lambda: max(received_values(watcher)) >= written[-1], CATCH_UP_TIMEOUT)
        return Count(program, closed_connections, written, received_values(watcher))
    finally:
        watcher.stop()
        watcher.save_output(records, started)


def count_all(playdead: str, programs: list[Program], writer: Writer, records: Path, is_real: bool) -> list[Count]:
    watchers = [program for program in programs if program.operation == "watch"]
    if not watchers:
        return []
    watchers.append(CONTROL_WATCHER)

    records.mkdir()
    counts = []
    with ThreadPoolExecutor(len(watchers)) as pool:
        for port, program in enumerate(watchers, FIRST_PROXY_PORT):
            flap = ProxyFlap(port) if is_real else SimulatedFlap(playdead, records / f"{program.name}.log")
            counts.append(pool.submit(count_events, program, flap, writer, records))
    return [count.result() for count in counts]
