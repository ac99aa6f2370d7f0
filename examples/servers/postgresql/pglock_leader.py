"""Takes an advisory lock with django-pglock, and writes a row each second on the same connection.

Set FIXED=1 to add idle_session_timeout and a local timer, and to make the winner wait until the old leader's timer has
fired. After an error, the process exits, and its supervisor restarts it.
"""

import os
import signal
import time
from pathlib import Path

import django  # type: ignore[import-not-found]
import pglock  # type: ignore[import-not-found]
from django.conf import settings  # type: ignore[import-not-found]
from django.db import connection  # type: ignore[import-not-found]

IS_FIXED = bool(os.environ.get("FIXED"))
TTL = 10
STEP_DOWN_AFTER = TTL - 3
WRITE_ROW = "INSERT INTO jobs VALUES (inet_client_addr(), now())"


def announce_leadership() -> None:
    """Tells is-leader.sh that this process writes rows from now until it exits."""
    Path(os.environ["PLAYDEAD_WORK"], "leader.pid").write_text(f"{os.getpid()}\n")


def lead_as_documented() -> None:
    with pglock.advisory("job"):
        announce_leadership()
        while True:
            connection.cursor().execute(WRITE_ROW)
            time.sleep(1)


def execute_and_wait(statement: str) -> None:
    """Also restarts the timer, whose SIGALRM ends the process before the session can expire."""
    # The reply can be late, so the timer counts from the request.
    deadline = time.monotonic() + STEP_DOWN_AFTER
    connection.cursor().execute(statement)
    signal.setitimer(signal.ITIMER_REAL, deadline - time.monotonic())
    time.sleep(1)


def lead_with_timer() -> None:
    # A standby needs the timer too, or it would wait forever on a silent connection.
    signal.setitimer(signal.ITIMER_REAL, STEP_DOWN_AFTER)
    # With this timeout, PostgreSQL releases the lock of a silent leader.
    connection.cursor().execute(f"SET idle_session_timeout = '{TTL}s'")
    while not pglock.advisory("job", timeout=0).acquire():
        execute_and_wait("SELECT 1")

    # A restart makes PostgreSQL forget the lock, so the old leader may work until its timer fires.
    for _ in range(STEP_DOWN_AFTER):
        execute_and_wait("SELECT 1")

    announce_leadership()
    while True:
        execute_and_wait(WRITE_ROW)


DATABASE = {"ENGINE": "django.db.backends.postgresql", "HOST": "server", "USER": "postgres", "NAME": "postgres"}
settings.configure(DATABASES={"default": DATABASE}, INSTALLED_APPS=["pgactivity", "pglock"])
django.setup()
if IS_FIXED:
    lead_with_timer()
else:
    lead_as_documented()
