"""Starts the session process, and keeps forked children from holding its pipes open.

A session heals its faults at EOF, which comes only when every copy of the pipe is closed.
A child that C code forks without Python's fork hooks keeps its copy, so EOF does not heal the parent's faults.
"""

from __future__ import annotations

import errno
import os
import subprocess
import threading
from collections.abc import Sequence
from typing import IO, Any
from weakref import WeakKeyDictionary

from ._errors import MissingProgramError

__tracebackhide__ = True

_processes: WeakKeyDictionary[subprocess.Popen[str], list[Any]] = WeakKeyDictionary()
# Keeps other threads from forking while a session has pipes that are not yet in `_processes`.
_fork_lock = threading.RLock()


def start(command: Sequence[str], stderr: IO[str]) -> subprocess.Popen[str]:
    with _fork_lock:
        try:
            # In a session of its own, so that Ctrl-C reaches only the tests, which then heal.
            process = subprocess.Popen(
                command,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=stderr,
                env=_environment(),
                text=True,
                start_new_session=True,
            )
        except FileNotFoundError as error:
            stderr.close()
            raise MissingProgramError(errno.ENOENT, _describe_missing(error.filename), error.filename) from None
        _processes[process] = [process.stdin, process.stdout, stderr]
    return process


def _environment() -> dict[str, str]:
    """Tells a root session that its client is root too, also under `sudo pytest`."""
    if os.geteuid() != 0:
        return dict(os.environ)
    hidden = ("SUDO_UID", "DOAS_USER", "PKEXEC_UID")
    return {**{name: value for name, value in os.environ.items() if name not in hidden}, "PLAYDEAD_TRUST_CLIENT": "1"}


def _describe_missing(filename: str) -> str:
    program = os.fsdecode(filename)
    if os.sep in program:
        return f"cannot start the playdead session: {program} does not exist"
    advice = "the Python package does not include the binary, so install it" if program == "playdead" else "install it"
    return f"cannot start the playdead session: {program} is not on PATH; {advice} or add its directory to PATH"


def _close_in_child() -> None:
    global _fork_lock
    _fork_lock = threading.RLock()
    for process, files in _processes.items():
        for file in files:
            # Closing the buffers could flush a request, or wait for a thread that the child does not have.
            file.buffer.raw.close()
        # The session is not a child of this process. Without a return code, Popen would warn that it still runs.
        process.returncode = 0
    _processes.clear()


# pytest imports this package on every platform. The lambdas look the lock up again, because each child replaces it.
if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=lambda: _fork_lock.acquire(),
        after_in_parent=lambda: _fork_lock.release(),
        after_in_child=_close_in_child,
    )
