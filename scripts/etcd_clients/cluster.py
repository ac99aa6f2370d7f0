"""Talks to the lab's members through their HTTP gateway. No fault applies to this process."""

import base64
import json
import threading
import time
import urllib.request
from typing import Any

from .catalog import ENDPOINTS, FAILING_ENDPOINT

WRITE_INTERVAL = 0.25


def call(endpoint: str, path: str, request: dict[str, str]) -> Any:
    with urllib.request.urlopen(f"http://{endpoint}/v3/{path}", json.dumps(request).encode(), timeout=5) as response:
        return json.load(response)


def member_id(endpoint: str) -> int:
    return int(call(endpoint, "maintenance/status", {})["header"]["member_id"])


def make_failing_member_a_follower() -> None:
    """An election would extend every lease, and interrupt the clients of the other members."""
    status = call(FAILING_ENDPOINT, "maintenance/status", {})
    if status.get("leader") == status["header"]["member_id"]:
        call(FAILING_ENDPOINT, "maintenance/transfer-leadership", {"targetID": str(member_id(ENDPOINTS[-1]))})


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


class Writer(threading.Thread):
    """Writes increasing numbers to the key that the watchers watch, through a member that never fails."""

    def __init__(self) -> None:
        super().__init__(daemon=True)
        self.acknowledged: list[int] = []

    def run(self) -> None:
        value = 0
        while True:
            # A failed write may still have happened, so its value is never used again.
            value += 1
            try:
                call(ENDPOINTS[-1], "kv/put", {"key": encode("counter"), "value": encode(str(value))})
            except OSError:
                pass
            else:
                self.acknowledged.append(value)
            time.sleep(WRITE_INTERVAL)
