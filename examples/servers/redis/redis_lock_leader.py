"""Runs a job under python-redis-lock, whose thread renews the lock.

Set FIXED=1 to poll for the lock, to renew it under a local timer, and to make the winner wait until the old leader's
timer has fired.
"""

import os
import signal
import time
from contextlib import suppress
from pathlib import Path

import redis
import redis_lock  # type: ignore[import-not-found]

HOST = os.environ["PLAYDEAD_SERVER"]
TTL = int(os.environ["TTL"])
RENEWAL_INTERVAL = TTL / 10
STEP_DOWN_AFTER = TTL * 0.7


def start_job() -> None:
    """Stands in for a job that runs in a thread until the process exits. is-leader.sh reads the file."""
    Path(os.environ["PLAYDEAD_WORK"], "leader.pid").write_text(f"{os.getpid()}\n")


def lead_as_documented() -> None:
    # A standby blocks for a whole TTL, which is longer than redis-py's default timeout.
    client = redis.Redis(HOST, socket_timeout=TTL + 5)
    with redis_lock.Lock(client, "job", expire=TTL, auto_renewal=True):
        start_job()
        signal.pause()


def renew(lock: redis_lock.Lock) -> None:
    """Renews the lock and restarts the timer, whose SIGALRM ends the process before the lock can expire."""
    # The reply can be late, so the timer counts from the request.
    deadline = time.monotonic() + STEP_DOWN_AFTER
    lock.extend()
    signal.setitimer(signal.ITIMER_REAL, deadline - time.monotonic())


def lead_with_timer() -> None:
    client = redis.Redis(HOST, socket_timeout=TTL / 5, socket_connect_timeout=TTL / 5)
    lock = redis_lock.Lock(client, "job", expire=TTL)
    while not lock.acquire(blocking=False):
        time.sleep(RENEWAL_INTERVAL)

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


if os.environ.get("FIXED"):
    lead_with_timer()
else:
    lead_as_documented()
