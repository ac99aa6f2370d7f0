"""A program written against the Python client of a590abc7. scripts/check-upgrade runs it with that client."""

import os
import runpy
import socket
from pathlib import Path

import playdead

PEER = ("10.0.0.2", 80)

# This client sends other requests for the same programs.
raises = runpy.run_path(str(Path(os.environ["RELEASE"]).parent / "f8d0fa19/client.py"))["raises"]


def leave_raw_fault_untested():
    with playdead.Session(COMMAND) as session:
        session.request("inject", kind="dead-host", peers=["10.0.0.9"])


# The command drops the variable, as sudo does, so only the request `strict` reaches the session.
COMMAND = ["env", "-u", "PLAYDEAD_STRICT", "playdead", "session"]
os.environ["PLAYDEAD_STRICT"] = "1"

with playdead.Session(COMMAND) as session:
    with session.dead_process(PEER):
        assert raises(ConnectionRefusedError, lambda: socket.create_connection(PEER, timeout=30))
    assert raises(AssertionError, session.dead_host("10.0.0.9", require_hits=False).heal), "strict needs hits"

assert raises(AssertionError, leave_raw_fault_untested), "the session must judge its faults at EOF"
