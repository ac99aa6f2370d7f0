"""The lab that `in-lab` has started, and the failures of its members that need none of playdead's rules."""

import json
import subprocess
import time
import urllib.request
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

from .prepare import ETCD, ROOT

ADDRESSES = {"etcd1": "10.77.0.11", "etcd2": "10.77.0.12", "etcd3": "10.77.0.13"}
ELECTION_TIMEOUT = 30


def in_lab(playdead: str) -> list[str]:
    """The prefix of a command that uses a `Lab`."""
    return [str(ROOT / "scripts/etcd_tables/in-lab"), playdead, str(ETCD)]


def wait_until(condition: Callable[[], bool], timeout: float) -> bool:
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.2)
    return True


def endpoint_of(member: str) -> str:
    return f"{ADDRESSES[member]}:2379"


def others(member: str) -> list[str]:
    return [other for other in ADDRESSES if other != member]


def call(member: str, path: str, request: dict[str, str], timeout: float = 5) -> Any:
    """Uses the member's HTTP gateway."""
    url = f"http://{endpoint_of(member)}/v3/{path}"
    with urllib.request.urlopen(url, json.dumps(request).encode(), timeout=timeout) as response:
        return json.load(response)


def member_id(member: str) -> int:
    return int(call(member, "maintenance/status", {})["header"]["member_id"])


def leader_id(member: str) -> int | None:
    """The leader that this member knows."""
    return int(call(member, "maintenance/status", {}).get("leader", 0)) or None


def knows_leader_among(member: str, candidates: list[str]) -> bool:
    return leader_id(member) in [member_id(candidate) for candidate in candidates]


def answers(member: str) -> bool:
    try:
        call(member, "maintenance/status", {}, timeout=1)
    except OSError:
        return False
    return True


@dataclass(frozen=True)
class Lab:
    playdead: str

    def run(self, *arguments: str) -> str:
        return subprocess.run([self.playdead, *arguments], stdout=subprocess.PIPE, text=True, check=True).stdout

    def act(self, action: str, nodes: str) -> None:
        self.run("lab", action, nodes)

    def execute(self, node: str, *command: str) -> str:
        return self.run("lab", "exec", node, "--", *command)

    def wait_for_quorum(self) -> None:
        """Waits until every member has a quorum."""
        self.run("quorum", f"--wait={ELECTION_TIMEOUT}s")

    def wait_for_new_leader(self, old: str) -> None:
        for other in others(old):
            if not wait_until(partial(knows_leader_among, other, others(old)), ELECTION_TIMEOUT):
                raise RuntimeError(f"{other} has no leader besides {old}")

    def make_leader(self, member: str) -> None:
        self.wait_for_quorum()
        wanted = member_id(member)
        for other in others(member):
            if leader_id(other) == member_id(other):
                call(other, "maintenance/transfer-leadership", {"targetID": str(wanted)})
        if not wait_until(lambda: leader_id(member) == wanted, ELECTION_TIMEOUT):
            raise RuntimeError(f"{member} did not become the leader")

    def make_follower(self, member: str) -> None:
        """An election would extend every lease, and interrupt the clients of the other members."""
        self.make_leader(others(member)[-1])

    def change_blackholes(self, member: str, action: str) -> None:
        """Adds or deletes routes that discard the packets between a member and the other members."""
        for other in others(member):
            self.execute(member, "ip", "route", action, "blackhole", ADDRESSES[other])
            self.execute(other, "ip", "route", action, "blackhole", ADDRESSES[member])


@dataclass(frozen=True)
class Failure:
    """Each function takes the lab and the node that fails."""

    begin: Callable[[Lab, str], object]
    end: Callable[[Lab, str], object]


KILL = Failure(lambda lab, node: lab.act("kill", node), lambda lab, node: lab.act("start", node))
PAUSE = Failure(lambda lab, node: lab.act("pause", node), lambda lab, node: lab.act("resume", node))
UNPLUG = Failure(lambda lab, node: lab.act("unplug", node), lambda lab, node: lab.act("plug", node))
BLACKHOLE = Failure(
    lambda lab, node: lab.change_blackholes(node, "add"), lambda lab, node: lab.change_blackholes(node, "delete")
)
