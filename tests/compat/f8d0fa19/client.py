"""A program written against the Python client of f8d0fa19. scripts/check-upgrade runs it with that client."""

import os
import runpy
import socket
from pathlib import Path

import playdead

PEER = ("10.0.0.2", 80)

# This client sends other requests for the same programs.
raises = runpy.run_path(str(Path(os.environ["RELEASE"]).parent / "2cadd90/client.py"))["raises"]


def close_idle_connection(is_read_later):
    with socket.create_connection(PEER) as idle, playdead.Session(require_hits=True) as session:
        with session.dead_process(PEER):
            pass
        if is_read_later:
            assert idle.recv(1) == b""


def catch_error_under_untested_fault():
    with playdead.Session(require_hits=True) as session:
        try:
            with session.dead_host("10.0.0.9"):
                raise KeyError
        except KeyError:
            pass


close_idle_connection(is_read_later=True)
assert raises(AssertionError, lambda: close_idle_connection(is_read_later=False)), "an unread close is no hit"
assert raises(AssertionError, catch_error_under_untested_fault), "a caught exception must not hide the verdict"

with playdead.Session(require_hits=True) as session:
    assert raises(AssertionError, session.dead_host("10.0.0.9").heal), "heal() must give the verdict"
    session.dead_host("10.0.0.9", require_hits=False).heal()
