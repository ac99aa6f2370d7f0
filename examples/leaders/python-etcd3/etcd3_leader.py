"""Runs a job under python-etcd3's lock, and exits when the lock is lost. Set FIXED=1 to add a local timer."""

import os
import signal
import time
from contextlib import suppress
from http.server import HTTPServer, SimpleHTTPRequestHandler
from threading import Thread

import etcd3  # type: ignore[import-not-found]
import grpc  # type: ignore[import-untyped]

TTL = 10
IS_FIXED = bool(os.environ.get("FIXED"))
# The library takes one endpoint, so each copy gets its own, as if its host ran a member.
ENDPOINT = os.environ["ETCD_ENDPOINTS"].split(",")[0 if os.environ["PLAYDEAD_COPY"] == "copy1" else 1]


def start_job() -> None:
    Thread(target=HTTPServer(("127.0.0.1", 8000), SimpleHTTPRequestHandler).serve_forever, daemon=True).start()


def lead_as_documented(lock: etcd3.Lock) -> None:
    start_job()
    while lock.is_acquired():
        lock.refresh()
        time.sleep(1)


def lead_with_timer(lock: etcd3.Lock) -> None:
    """SIGALRM ends the process before the lease can expire."""
    signal.alarm(TTL - 3)
    start_job()
    while True:
        with suppress(etcd3.Etcd3Exception, grpc.RpcError):
            if lock.refresh()[0].TTL <= 0:
                return
            signal.alarm(TTL - 3)
        time.sleep(1)


host, port = ENDPOINT.rsplit(":", 1)
client = etcd3.client(host, int(port), timeout=1 if IS_FIXED else None)
job_lock = client.lock("job", ttl=TTL)
# `with job_lock:` would give up after 10 s, and run the job without the lock.
job_lock.acquire(timeout=None)
if IS_FIXED:
    lead_with_timer(job_lock)
else:
    lead_as_documented(job_lock)
