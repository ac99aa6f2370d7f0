"""Runs all programs at once under the failures that affect every client of the member: the real and the cluster's."""

import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from etcd_tables.lab import (
    BLACKHOLE,
    KILL,
    PAUSE,
    UNPLUG,
    Failure,
    Lab,
    answers,
    leader_id,
    member_id,
    others,
    wait_until,
)

from .catalog import (
    DOWN,
    ENDPOINTS,
    FAILING_ENDPOINT,
    FAILING_MEMBER,
    RECOVERY_TIMEOUT,
    STUCK_LIMIT,
    SUCCESS_PATTERN,
    Program,
)
from .process import Running
from .results import Round, read_timeline

# A program that chooses among three members misses this one in 0.03% of the rounds.
MAX_STARTS = 20
START_TIMEOUT = 60
POWER_OFF = 1
FAULT_NAME = "etcd-clients"


def members_used(client: Running) -> list[str]:
    """Each success names its member, by endpoint or by ID."""
    return [line.text.split()[-1] for line in client.successes()]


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


def cycle_power(lab: Lab, member: str) -> None:
    """Restarts the member without its connections, and tells no client."""
    # The kernel would otherwise keep retransmitting each FIN until the link is back.
    lab.execute(member, "sysctl", "--write", "net.ipv4.tcp_orphan_retries=1")
    lab.act("unplug", member)
    lab.act("kill", member)
    time.sleep(POWER_OFF)
    list_sockets = ["ss", "--no-header", "--tcp", "--numeric", "src", FAILING_ENDPOINT]
    if not wait_until(lambda: not lab.execute(member, *list_sockets), timeout=10):
        raise RuntimeError(f"{member} still has connections after its power cut")

    lab.execute(member, "sysctl", "--write", "net.ipv4.tcp_orphan_retries=0")
    lab.act("plug", member)
    lab.act("start", member)


def isolate(lab: Lab, member: str) -> None:
    lab.run("partition", member, ",".join(others(member)), f"--name={FAULT_NAME}")


def make_dead_host(lab: Lab, member: str) -> None:
    lab.run("dead-host", member, f"--node={member}", f"--name={FAULT_NAME}")


def heal(lab: Lab, _member: str) -> None:
    lab.run("heal", "--no-require-hits", FAULT_NAME)


FAILURES = {
    "no-quorum": Failure(isolate, heal),
    "election": Failure(make_dead_host, heal),
    "kill -9": KILL,
    "SIGSTOP": PAUSE,
    "link down": UNPLUG,
    "power cycle": Failure(PAUSE.begin, cycle_power),
    "peers blackholed": BLACKHOLE,
    "leader's link down": UNPLUG,
}
FAILURES_OF_LEADER = ["election", "leader's link down"]
FAILURES_OF_QUORUM = ["no-quorum", "peers blackholed"]


def confirm_failure(failure: str) -> None:
    """Otherwise every program would pass a failure that had no effect."""
    if failure in FAILURES_OF_QUORUM:
        has_failed = leader_id(FAILING_MEMBER) is None
    else:
        has_failed = not answers(FAILING_MEMBER)
    if not has_failed:
        raise RuntimeError(f"{FAILING_MEMBER} still works under {failure}")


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
    member_names = {FAILING_ENDPOINT, f"{member_id(FAILING_MEMBER):x}"}
    with ThreadPoolExecutor(len(programs)) as pool:
        starts = [pool.submit(start_on_member, program, member_names) for program in programs]
    clients = [start.result() for start in starts]
    return [client for client in clients if client is not None]


def run_failure(lab: Lab, programs: list[Program], failure: str, records: Path) -> list[Round]:
    if failure in FAILURES_OF_LEADER:
        lab.make_leader(FAILING_MEMBER)
    else:
        lab.make_follower(FAILING_MEMBER)

    clients = start_all(programs)
    try:
        failed = time.monotonic()
        FAILURES[failure].begin(lab, FAILING_MEMBER)
        time.sleep(DOWN)
        confirm_failure(failure)
        FAILURES[failure].end(lab, FAILING_MEMBER)
        time.sleep(RECOVERY_TIMEOUT)
        end = time.monotonic()
        stuck_pids = processes_in_handshake()
    finally:
        for client in clients:
            client.stop()

    records.mkdir()
    rounds = {program: Round(program, failure, objections=["it never used the member"]) for program in programs}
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


def run_all(lab: Lab, programs: list[Program], failures: list[str], records: Path) -> list[Round]:
    rounds = []
    for failure in failures:
        rounds += run_failure(lab, programs, failure, records / re.sub(r"\W+", "-", failure))
        print(f"{failure}: done", file=sys.stderr)
    return rounds
