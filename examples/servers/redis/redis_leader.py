"""Runs a job under redis-py's Lock, and exits when a renewal fails.

Set FIXED=1 to add short timeouts and a local timer, and to make the winner wait until the old leader's timer has fired.
"""

import os
import signal
import time
from contextlib import suppress
from pathlib import Path

import redis
from redis.lock import Lock

IS_FIXED = bool(os.environ.get("FIXED"))
TTL = int(os.environ["TTL"])
RENEWAL_INTERVAL = TTL / 10
STEP_DOWN_AFTER = TTL * 0.7


def start_job() -> None:
    """Stands in for a job that runs in a thread until the process exits. is-leader.sh reads the file."""
    Path(os.environ["PLAYDEAD_WORK"], "leader.pid").write_text(f"{os.getpid()}\n")


def lead_with_defaults(lock: Lock) -> None:
    start_job()
    while True:
        time.sleep(RENEWAL_INTERVAL)
        lock.reacquire()


def renew(lock: Lock) -> None:
    """Renews the lock and restarts the timer, whose SIGALRM ends the process before the lock can expire."""
    # The reply can be late, so the timer counts from the request.
    deadline = time.monotonic() + STEP_DOWN_AFTER
    lock.reacquire()
    signal.setitimer(signal.ITIMER_REAL, deadline - time.monotonic())


def lead_with_timer(lock: Lock) -> None:
    # A restart makes Redis forget the lock, so the old leader may work until its timer fires.
    start_at = time.monotonic() + STEP_DOWN_AFTER
    while time.monotonic() < start_at:
        time.sleep(RENEWAL_INTERVAL)
        renew(lock)

    start_job()
    while True:
        time.sleep(RENEWAL_INTERVAL)
        with suppress(redis.ConnectionError, redis.TimeoutError):
            renew(lock)


host = os.environ["PLAYDEAD_SERVER"]
client = redis.Redis(host, socket_timeout=TTL / 5, socket_connect_timeout=TTL / 5) if IS_FIXED else redis.Redis(host)
job_lock = client.lock("job", timeout=TTL)
job_lock.acquire()
if IS_FIXED:
    lead_with_timer(job_lock)
else:
    lead_with_defaults(job_lock)
