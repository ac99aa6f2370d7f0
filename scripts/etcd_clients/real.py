"""Runs the programs under real failures. These affect every client of the member, so all programs run at once."""

import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from . import cluster
from .catalog import (
    DOWN,
    ENDPOINTS,
    FAILING_ENDPOINT,
    REAL_FAILURES,
    RECOVERY_TIMEOUT,
    STUCK_LIMIT,
    SUCCESS_PATTERN,
    Program,
)
from .process import Running, wait_until
from .results import Round, read_timeline

MEMBER = "etcd1"
# A program that chooses among three members misses this one in 0.03% of the rounds.
MAX_STARTS = 20
START_TIMEOUT = 60
POWER_OFF = 1


def lab(playdead: str, *arguments: str) -> str:
    return subprocess.run([playdead, "lab", *arguments], stdout=subprocess.PIPE, text=True, check=True).stdout


def members_used(client: Running) -> list[str]:
    """Each success names its member, by endpoint or by ID."""
    return [line.text.split()[-1] for line in list(client.lines) if re.match(SUCCESS_PATTERN, line.text)]


def start_on_member(program: Program, member_names: set[str]) -> Running | None:
    for _ in range(MAX_STARTS):
        client = Running(program, ENDPOINTS)
        if uses_member(client, member_names):
            return client
        client.stop()
    return None


def uses_member(client: Running, member_names: set[str]) -> bool:
    if not wait_until(lambda: bool(members_used(client)), START_TIMEOUT):
        return False
    # Requests may go to each member in turn.
    return wait_until(lambda: not member_names.isdisjoint(members_used(client)), timeout=2)


def member_sockets(playdead: str) -> str:
    return lab(playdead, "exec", MEMBER, "--", "ss", "--no-header", "--tcp", "--numeric", "src", FAILING_ENDPOINT)


def set_orphan_retries(playdead: str, retries: int) -> None:
    lab(playdead, "exec", MEMBER, "--", "sysctl", "--write", f"net.ipv4.tcp_orphan_retries={retries}")


def cycle_power(playdead: str) -> None:
    """Restarts the member without its connections, and tells no client."""
    # The kernel would otherwise keep retransmitting each FIN until the link is back.
    set_orphan_retries(playdead, 1)
    lab(playdead, "unplug", MEMBER)
    lab(playdead, "kill", MEMBER)
    time.sleep(POWER_OFF)
    if not wait_until(lambda: not member_sockets(playdead), timeout=10):
        raise RuntimeError(f"{MEMBER} still has connections after its power cut")

    set_orphan_retries(playdead, 0)
    lab(playdead, "plug", MEMBER)
    lab(playdead, "start", MEMBER)


def begin_failure(playdead: str, failure: str) -> None:
    actions = {"kill -9": "kill", "SIGSTOP": "pause", "link down": "unplug", "power cycle": "pause"}
    lab(playdead, actions[failure], MEMBER)


def end_failure(playdead: str, failure: str) -> None:
    actions = {"kill -9": "start", "SIGSTOP": "resume", "link down": "plug"}
    if failure == "power cycle":
        cycle_power(playdead)
    else:
        lab(playdead, actions[failure], MEMBER)


def processes_in_handshake() -> set[int]:
    """Returns the processes that have waited too long for the first reply on a connection to the member."""
    command = ["ss", "--no-header", "--oneline", "--tcp", "--numeric", "--info", "--processes"]
    sockets = subprocess.check_output([*command, "state", "established", "dst", FAILING_ENDPOINT], text=True)
    pids = set()
    for socket in sockets.splitlines():
        owner = re.search(r"pid=([0-9]+)", socket)
        silence_ms = re.search(r"lastrcv:([0-9]+)", socket)
        # tonic may open a connection that it does not use yet. etcd sends nothing until the client has.
        is_unanswered = "bytes_sent:" in socket and "bytes_received:" not in socket
        if owner and silence_ms and is_unanswered and int(silence_ms[1]) > STUCK_LIMIT * 1000:
            pids.add(int(owner[1]))
    return pids


def start_all(programs: list[Program]) -> list[Running]:
    member_names = {FAILING_ENDPOINT, f"{cluster.member_id(FAILING_ENDPOINT):x}"}
    with ThreadPoolExecutor(len(programs)) as pool:
        starts = [pool.submit(start_on_member, program, member_names) for program in programs]
    clients = [start.result() for start in starts]
    return [client for client in clients if client is not None]


def run_failure(playdead: str, programs: list[Program], failure: str, records: Path) -> list[Round]:
    cluster.make_failing_member_a_follower()
    clients = start_all(programs)
    try:
        failed = time.monotonic()
        begin_failure(playdead, failure)
        time.sleep(DOWN)
        end_failure(playdead, failure)
        time.sleep(RECOVERY_TIMEOUT)
        end = time.monotonic()
        stuck_pids = processes_in_handshake()
    finally:
        for client in clients:
            client.stop()

    records.mkdir()
    rounds = {program: Round(program, failure, objections=[f"it never used {MEMBER}"]) for program in programs}
    for client in clients:
        client.save_output(records, failed)
        # After an error, the program may have left the member before it failed.
        if any(line.time < failed and not re.match(SUCCESS_PATTERN, line.text) for line in client.lines):
            rounds[client.program].objections = ["it reported an error before the failure"]
        else:
            timeline = read_timeline(client.lines, failed, end)
            is_stuck = client.process.pid in stuck_pids
            rounds[client.program] = Round(client.program, failure, timeline, has_stuck_connection=is_stuck)
    return list(rounds.values())


def run_all(playdead: str, programs: list[Program], records: Path) -> list[Round]:
    rounds = []
    for failure in REAL_FAILURES:
        rounds += run_failure(playdead, programs, failure, records / re.sub(r"\W+", "-", failure))
        print(f"{failure}: done", file=sys.stderr)
    return rounds
