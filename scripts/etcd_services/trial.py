"""A running service, and the rules by which a real failure judges it.

This judge sees only the service's checks and its exit. It shares no code with drill, so that it cannot share drill's
mistakes. Deadlines are times of the monotonic clock.
"""

import math
import os
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from typing import TextIO

from .cluster import SPARE_ENDPOINT, Cluster
from .example import Example
from .results import Run

START_TIMEOUT = 90
STOP_TIMEOUT = 10
# A member's failure lasts this much longer than the limit. Every third request of a client may go to that member.
MARGIN = 15
CHECK_INTERVAL = 1
POLL_INTERVAL = 0.1
LONG_WAIT = 4
USUAL_REQUESTS = 3
RECOVERY_REQUESTS = 5

Process = subprocess.Popen[bytes]


class NotPassedError(Exception):
    """Ends a round with this result."""

    def __init__(self, result: str, summary: str, code: str = "") -> None:
        self.run = Run(result, summary, code=code)


@contextmanager
def repeating(action: Callable[[], object]) -> Iterator[None]:
    """Repeats the action in the background. Its error replaces that of the block."""
    is_done = threading.Event()

    def repeat() -> None:
        while not is_done.is_set():
            action()

    with ThreadPoolExecutor(1) as pool:
        future = pool.submit(repeat)
        try:
            yield
        finally:
            is_done.set()
            future.result()


def stop(process: Process) -> None:
    """SIGKILL alone would leave PostgreSQL's shared memory behind."""
    for number in (signal.SIGTERM, signal.SIGKILL):
        with suppress(ProcessLookupError, subprocess.TimeoutExpired):
            os.killpg(process.pid, number)
            process.wait(STOP_TIMEOUT)


class Trial:
    def __init__(self, example: Example, cluster: Cluster, work: str, log: TextIO) -> None:
        self.example = example
        self.cluster = cluster
        self.work = work
        self.log = log
        self.check_endpoints = [SPARE_ENDPOINT]
        self.long_wait: float = LONG_WAIT
        self.may_exit = False
        self.has_worked = False
        if example.setup and self.start_check(example.setup).wait(START_TIMEOUT) != 0:
            raise NotPassedError("untested", "--setup failed")
        self.start_service()

    def note(self, text: str) -> None:
        print(f"{time.strftime('%T')} trial: {text}", file=self.log, flush=True)

    def spawn(self, script: str, variables: dict[str, str]) -> Process:
        return subprocess.Popen(
            [script],
            cwd=self.example.directory,
            env={**self.example.environment, **variables, "PLAYDEAD_WORK": self.work},
            user=self.example.user,
            stdin=subprocess.DEVNULL,
            stdout=self.log,
            stderr=self.log,
            start_new_session=True,
        )

    def start_service(self) -> None:
        self.note("starting the service")
        self.service = self.spawn("./start.sh", self.cluster.service_variables())

    def stop_service(self) -> None:
        """The next run must not wait for its own lock."""
        stop(self.service)
        self.cluster.revoke_leases()

    def supervise(self) -> None:
        if self.service.poll() is None:
            return
        if not self.has_worked:
            raise NotPassedError("untested", "the service exited before the failure")
        if not self.may_exit:
            raise NotPassedError("failed", "exited", "exited")
        stop(self.service)
        time.sleep(CHECK_INTERVAL)
        self.start_service()

    def start_check(self, script: str = "./works.sh") -> Process:
        return self.spawn(script, self.cluster.variables(self.check_endpoints))

    def finish_check(self, check: Process, deadline: float) -> int | None:
        """Returns its exit code, or None if it was stopped at the deadline."""
        try:
            self.supervise()
            while (exit_code := check.poll()) is None and time.monotonic() < deadline:
                time.sleep(POLL_INTERVAL)
                self.supervise()
        finally:
            stop(check)
        self.note(f"{check.args!r}: {'timed out' if exit_code is None else f'exit {exit_code}'}")
        return exit_code

    def time_request(self, deadline: float = math.inf) -> float:
        """Returns infinity if the request fails."""
        time.sleep(CHECK_INTERVAL)
        start = time.monotonic()
        exit_code = self.finish_check(self.start_check(), min(deadline, start + self.example.limit))
        return time.monotonic() - start if exit_code == 0 else math.inf

    def warm_up(self) -> float:
        """Returns how long the service took to start."""
        start = time.monotonic()
        while self.time_request() == math.inf:
            if time.monotonic() > start + START_TIMEOUT:
                raise NotPassedError("untested", "the service did not start")
        start_duration = time.monotonic() - start

        usual_duration = max(self.time_request() for _ in range(USUAL_REQUESTS))
        if usual_duration == math.inf:
            raise NotPassedError("untested", "the service had an error before the failure")
        self.long_wait = max(LONG_WAIT, self.example.limit / 4, 3 * usual_duration)
        self.has_worked = True
        return start_duration

    def require_check(self, script: str | None) -> None:
        """The examples' checks exit with 1 for a violation, and with 2 if they cannot read etcd."""
        if not script:
            return
        exit_code = self.finish_check(self.start_check(script), time.monotonic() + self.example.limit)
        if exit_code == 1:
            raise NotPassedError("failed", f"{script} failed", "check-failed")
        if exit_code != 0:
            raise NotPassedError("untested", f"{script} gave no result")

    def require_always(self) -> None:
        self.require_check(self.example.always)
        time.sleep(CHECK_INTERVAL)

    def require_failover(self, deadline: float) -> None:
        """Like drill, this allows errors until the deadline, and one long wait."""
        long_waits = 0
        while time.monotonic() < deadline + MARGIN:
            duration = self.time_request()
            if duration > self.long_wait:
                long_waits += 1
                if time.monotonic() > deadline and (duration == math.inf or long_waits > 1):
                    raise NotPassedError("failed", "did not work again in time", "gap")

    def require_short_gaps(self) -> None:
        last_success = time.monotonic()
        end = last_success + self.example.limit + MARGIN
        while time.monotonic() < end:
            duration = self.time_request()
            if time.monotonic() > last_success + self.example.limit:
                raise NotPassedError("failed", "did not work again in time", "gap")
            if duration < math.inf:
                last_success = time.monotonic()

    def require_catch_up(self, pending: Process, deadline: float) -> None:
        exit_code = self.finish_check(pending, deadline)
        if exit_code is None:
            raise NotPassedError("failed", "did not catch up in time", "not-recovered")
        if exit_code != 0 and self.example.has_watch:
            raise NotPassedError("untested", "the request did not wait for the missed write")

    def require_recovery(self, pending: Process | None = None, start_duration: float = 0) -> None:
        """Within the limit, the pending request must end, and a series without an error or a long wait must begin."""
        self.note("the failure has ended")
        deadline = time.monotonic() + self.example.recovery_limit + start_duration
        if pending:
            self.require_catch_up(pending, deadline)
        while not all(self.time_request() <= self.long_wait for _ in range(RECOVERY_REQUESTS)):
            if time.monotonic() > deadline:
                raise NotPassedError("failed", "did not recover in time", "not-recovered")
