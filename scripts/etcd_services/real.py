"""Repeats a round that has failed, without drill and without playdead's rules. Run it under `in-lab`.

    python3 -m etcd_services.real PLAYDEAD PROGRAM VARIANT ROUND RECORDS

This judge sees only the service's checks and its exit. It does not know which member the service uses, so each member
fails in turn.
"""

import math
import os
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TextIO

from etcd_tables.command import INTERRUPTED
from etcd_tables.lab import ADDRESSES, BLACKHOLE, KILL, PAUSE, UNPLUG, Failure, Lab, endpoint_of, others

from . import results
from .catalog import CLUSTER_ROUNDS, Service
from .example import Example, prepared
from .results import Cell, Run

START_TIMEOUT = 90
STOP_TIMEOUT = 10
# The failure lasts this much longer than the limit. Every third request of a client may go to the failed member.
MARGIN = 15
CHECK_INTERVAL = 0.5
LONG_WAIT = 4
USUAL_REQUESTS = 3
RECOVERY_REQUESTS = 5


@dataclass(frozen=True)
class Counterpart:
    title: str
    failure: Failure
    # Without it, each member fails in turn.
    node: str | None = None
    is_leader: bool = False


# all-restart is real already. The flaps have none: a member needs longer to restart than they allow.
COUNTERPARTS = {
    "dead-process": Counterpart("`kill -9`", KILL),
    "hung-process": Counterpart("SIGSTOP", PAUSE),
    "dead-host": Counterpart("Link down", UNPLUG),
    "no-quorum": Counterpart("Blackhole routes to its peers", BLACKHOLE),
    "election": Counterpart("The leader's link down", UNPLUG, is_leader=True),
    "all-refused": Counterpart("`kill -9` of all members", KILL, node="all"),
    "all-silent": Counterpart("The service's link down", UNPLUG, node="agent"),
}


def can_confirm(name: str, cell: Cell, example: Example) -> bool:
    """A real outage of all members cuts --always off from etcd too, so only --when-alone can take its place."""
    causes = {run.cause for run in cell.runs if run.cause}
    if name in CLUSTER_ROUNDS and not example.when_alone:
        causes.discard("check")
    return name in COUNTERPARTS and bool(causes)


class Trial:
    """A running service, and its checks."""

    def __init__(self, example: Example, work: str, log: TextIO) -> None:
        self.example = example
        self.work = work
        self.log = log
        self.members = list(ADDRESSES)
        self.usual_duration = 0.0
        if example.setup and not self.passes(example.setup):
            sys.exit(f"{example.setup} failed; see {log.name}")
        self.service = self.start("./start.sh")

    def start(self, script: str) -> subprocess.Popen[bytes]:
        endpoints = ",".join(endpoint_of(member) for member in self.members)
        variables = {"PLAYDEAD_WORK": self.work, "ETCD_ENDPOINTS": endpoints, "ETCDCTL_ENDPOINTS": endpoints}
        return subprocess.Popen(
            [script],
            cwd=self.example.directory,
            env={**self.example.environment, **variables},
            user=self.example.user,
            stdin=subprocess.DEVNULL,
            stdout=self.log,
            stderr=self.log,
            start_new_session=True,
        )

    def passes(self, script: str) -> bool:
        check = self.start(script)
        try:
            has_passed = check.wait(self.example.limit) == 0
        except subprocess.TimeoutExpired:
            stop(check)
            has_passed = False
        print(f"{time.strftime('%T')} {script}: {'ok' if has_passed else 'failed'}", file=self.log, flush=True)
        time.sleep(CHECK_INTERVAL)
        return has_passed

    def works(self) -> bool:
        return self.passes("./works.sh")

    def works_within(self, timeout: float) -> bool:
        deadline = time.monotonic() + timeout
        while time.monotonic() < deadline:
            if self.works():
                return True
        return False

    def time_request(self) -> float:
        """A request that fails takes for ever."""
        start = time.monotonic()
        return time.monotonic() - start if self.works() else math.inf

    @property
    def long_wait(self) -> float:
        return max(LONG_WAIT, 3 * self.usual_duration)

    def recovers(self) -> bool:
        """Whether a series of requests without an error or a long wait begins within the limit."""
        limit = time.monotonic() + self.example.limit
        while time.monotonic() < limit:
            if all(self.time_request() <= self.long_wait for _ in range(RECOVERY_REQUESTS)):
                return True
        return False

    def failover_problem(self) -> Run | None:
        """Like drill, this allows errors until the limit, and one long wait after it."""
        limit = time.monotonic() + self.example.limit
        long_waits = 0
        while time.monotonic() < limit + MARGIN:
            if self.example.always and not self.passes(self.example.always):
                return Run("failed", "--always failed", code="check-failed")
            duration = self.time_request()
            if duration > self.long_wait:
                long_waits += 1
                if time.monotonic() > limit and (duration == math.inf or long_waits > 1):
                    return Run("failed", "did not work again in time", code="gap")
        return None

    def problem_when_alone(self) -> Run | None:
        time.sleep(self.example.limit)
        script = self.example.when_alone
        if script and not self.passes(script):
            return Run("failed", "--when-alone failed", code="check-failed")
        return None


def stop(process: subprocess.Popen[bytes]) -> None:
    """Removing the lab kills what is left. SIGKILL alone would leave PostgreSQL's shared memory behind."""
    with suppress(ProcessLookupError, subprocess.TimeoutExpired):
        os.killpg(process.pid, signal.SIGTERM)
        process.wait(STOP_TIMEOUT)


def run_turn(lab: Lab, trial: Trial, counterpart: Counterpart, node: str) -> Run | None:
    """Returns what went wrong."""
    is_member = node in ADDRESSES
    if counterpart.is_leader:
        lab.make_leader(node)
    elif is_member:
        lab.make_follower(node)

    trial.members = others(node)
    counterpart.failure.begin(lab, node)
    if counterpart.is_leader:
        lab.wait_for_new_leader(node)
    problem = trial.failover_problem() if is_member else trial.problem_when_alone()
    counterpart.failure.end(lab, node)
    if trial.service.poll() is not None:
        return Run("failed", "exited", code="exited")
    if problem is None and not trial.recovers():
        return Run("failed", "did not recover in time", code="not-recovered")
    return problem


def run_turns(lab: Lab, trial: Trial, counterpart: Counterpart) -> Run:
    if not trial.works_within(START_TIMEOUT):
        return Run("untested", "the service did not start")
    trial.usual_duration = max(trial.time_request() for _ in range(USUAL_REQUESTS))
    if trial.usual_duration == math.inf:
        return Run("untested", "the service had an error before the failure")

    for node in [counterpart.node] if counterpart.node else ADDRESSES:
        if problem := run_turn(lab, trial, counterpart, node):
            return problem
    return Run("passed")


def run_round(lab: Lab, example: Example, counterpart: Counterpart, log: TextIO) -> Run:
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as work:
        os.chmod(work, 0o777)
        trial = Trial(example, work, log)
        try:
            return run_turns(lab, trial, counterpart)
        finally:
            stop(trial.service)


def main() -> None:
    playdead, program, variant, name, directory = sys.argv[1:]
    records = Path(directory)
    with prepared(Service(program, variant), playdead) as example, open(records / f"real-{name}.log", "w") as log:
        run = run_round(Lab(playdead), example, COUNTERPARTS[name], log)
    row = results.load_row(records)
    row[name].real = run
    results.save_row(row, records)


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)
