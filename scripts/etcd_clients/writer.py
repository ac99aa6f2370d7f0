"""Writes to the key that the watchers watch. No fault applies to this process."""

import base64
import threading
import time

from etcd_tables.lab import call, others

from .catalog import FAILING_MEMBER

WRITE_INTERVAL = 0.25
# A write that an election has dropped gets no reply, and waiting for one would look like a gap in each watch.
WRITE_TIMEOUT = 1


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


class Writer(threading.Thread):
    """Writes increasing numbers, through a member that never fails."""

    def __init__(self) -> None:
        super().__init__(daemon=True)
        self.value = 0
        self.acknowledged: list[int] = []

    def write(self) -> None:
        # A failed write may still have happened, so its value is never used again.
        self.value += 1
        request = {"key": encode("counter"), "value": encode(str(self.value))}
        try:
            call(others(FAILING_MEMBER)[-1], "kv/put", request, WRITE_TIMEOUT)
        except OSError:
            return
        self.acknowledged.append(self.value)

    def run(self) -> None:
        while True:
            self.write()
            time.sleep(WRITE_INTERVAL)
