"""Runs a job under a tooz lock on etcd. Set FIXED=1 to replace tooz's heartbeat thread with a local timer.

The etcd driver cannot report a lost lock: it does not implement `is_still_owner`, and `acquired` never asks etcd.
"""

import os
import signal
import time
from contextlib import suppress
from http.server import HTTPServer, SimpleHTTPRequestHandler
from threading import Thread

from etcd3gw.exceptions import Etcd3Exception
from tooz import coordination  # type: ignore[import-not-found]

TTL = 10
# The library takes one endpoint, so each copy gets its own, as if its host ran a member.
ENDPOINT = os.environ["ETCD_ENDPOINTS"].split(",")[0 if os.environ["PLAYDEAD_COPY"] == "copy1" else 1]
URL = f"etcd3+http://{ENDPOINT}?lock_timeout={TTL}&membership_timeout={TTL}"
NAME = os.environ["PLAYDEAD_COPY"].encode()


def start_job() -> None:
    Thread(target=HTTPServer(("127.0.0.1", 8000), SimpleHTTPRequestHandler).serve_forever, daemon=True).start()


def lead_as_documented() -> None:
    coordinator = coordination.get_coordinator(URL, NAME)
    coordinator.start(start_heart=True)
    with coordinator.get_lock(b"job"):
        start_job()
        signal.pause()


def lead_with_timer() -> None:
    """SIGALRM ends the process before the lease can expire."""
    coordinator = coordination.get_coordinator(f"{URL}&timeout=1", NAME)
    coordinator.start()
    lock = coordinator.get_lock(b"job")
    lock.acquire()
    signal.alarm(TTL - 3)
    start_job()
    while True:
        with suppress(Etcd3Exception):
            # The public lock.heartbeat() returns True even if the lease has expired.
            if lock._lease.refresh() <= 0:
                return
            signal.alarm(TTL - 3)
        time.sleep(1)


if os.environ.get("FIXED"):
    lead_with_timer()
else:
    lead_as_documented()
