"""A deadline for a blocking database call, which the PostgreSQL examples use with --fixed."""

import os
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress


@contextmanager
def deadline(fileno: int, seconds: float) -> Iterator[None]:
    """Shuts the socket down if the block takes too long. Cancelling the query would need a working server."""
    expired = threading.Event()
    with socket.socket(fileno=os.dup(fileno)) as duplicate:

        def expire() -> None:
            expired.set()
            with suppress(OSError):
                duplicate.shutdown(socket.SHUT_RDWR)

        timer = threading.Timer(seconds, expire)
        timer.start()
        try:
            yield
        finally:
            timer.cancel()
            timer.join()
            if expired.is_set():
                raise TimeoutError(f"no response within {seconds} s")
