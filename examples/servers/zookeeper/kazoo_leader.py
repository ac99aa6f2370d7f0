"""Runs a job under kazoo's Election. Set FIXED=1 to exit as soon as the connection is suspended."""

import os
from pathlib import Path
from threading import Event

from kazoo.client import KazooClient, KazooState  # type: ignore[import-not-found]

SESSION_TIMEOUT = 10


def run_job() -> None:
    """Stands in for a job that runs until the process exits. is-leader.sh reads the file."""
    Path(os.environ["PLAYDEAD_WORK"], "leader.pid").write_text(f"{os.getpid()}\n")
    Event().wait()


def exit_unless_connected(state: str) -> None:
    """SUSPENDED comes before the session can expire. LOST comes too late: only the server can report it."""
    if state != KazooState.CONNECTED:
        # Listeners run in kazoo's thread, where sys.exit() would not stop the job.
        os._exit(1)


client = KazooClient("server:2181", timeout=SESSION_TIMEOUT)
if os.environ.get("FIXED"):
    client.add_listener(exit_unless_connected)
client.start()
client.Election("/job", os.environ["PLAYDEAD_COPY"]).run(run_job)
