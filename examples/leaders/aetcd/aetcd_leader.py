"""Runs a job under aetcd's lock, and exits when the lock is lost. Set FIXED=1 to add a local timer."""

import asyncio
import os
import signal
from contextlib import suppress
from http.server import HTTPServer, SimpleHTTPRequestHandler
from threading import Thread

import aetcd  # type: ignore[import-not-found]

TTL = 10
IS_FIXED = bool(os.environ.get("FIXED"))
# The library takes one endpoint, so each copy gets its own, as if its host ran a member.
ENDPOINT = os.environ["ETCD_ENDPOINTS"].split(",")[0 if os.environ["PLAYDEAD_COPY"] == "copy1" else 1]


def start_job() -> None:
    Thread(target=HTTPServer(("127.0.0.1", 8000), SimpleHTTPRequestHandler).serve_forever, daemon=True).start()


async def lead_as_documented(lock: aetcd.Lock) -> None:
    start_job()
    while await lock.is_acquired():
        await lock.refresh()
        await asyncio.sleep(1)


async def lead_with_timer(lock: aetcd.Lock) -> None:
    """SIGALRM ends the process before the lease can expire."""
    signal.alarm(TTL - 3)
    start_job()
    while True:
        with suppress(aetcd.ClientError):
            if (await lock.refresh()).TTL <= 0:
                return
            signal.alarm(TTL - 3)
        await asyncio.sleep(1)


async def main() -> None:
    host, port = ENDPOINT.rsplit(":", 1)
    async with aetcd.Client(host, int(port), timeout=1 if IS_FIXED else None) as client:
        lock = client.lock(b"job", ttl=TTL)
        # `async with lock:` would give up after 10 s, and run the job without the lock.
        await lock.acquire(timeout=None)
        if IS_FIXED:
            await lead_with_timer(lock)
        else:
            await lead_as_documented(lock)


asyncio.run(main())
