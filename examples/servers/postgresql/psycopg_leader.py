"""Takes a PostgreSQL advisory lock, never checks it again, and writes a row each second.

Set FIXED=1 to add idle_session_timeout, a ping and a local timer, and to make the winner wait until the old leader's
timer has fired. After an error on the lock's connection, the process exits, and its supervisor restarts it.
"""

import os
import signal
import time
from contextlib import suppress
from pathlib import Path

import psycopg
from psycopg.rows import TupleRow

IS_FIXED = bool(os.environ.get("FIXED"))
DATABASE = f"host={os.environ['PLAYDEAD_SERVER']} user=postgres"
TTL = 10
STEP_DOWN_AFTER = TTL - 3


def announce_leadership() -> None:
    """Tells is-leader.sh that this process writes rows from now until it exits."""
    Path(os.environ["PLAYDEAD_WORK"], "leader.pid").write_text(f"{os.getpid()}\n")


def write_row() -> None:
    """The job has its own connections, as it would with a pool."""
    with suppress(psycopg.OperationalError), psycopg.connect(DATABASE) as connection:
        connection.execute("INSERT INTO jobs VALUES (%s, now())", [os.environ["PLAYDEAD_COPY"]])


def try_lock(session: psycopg.Connection[TupleRow]) -> bool:
    return session.execute("SELECT pg_try_advisory_lock(1)").fetchone() == (True,)


def lead_without_checks() -> None:
    session = psycopg.connect(DATABASE, autocommit=True)
    while not try_lock(session):
        time.sleep(1)

    announce_leadership()
    while True:
        write_row()
        time.sleep(1)


def ping(session: psycopg.Connection[TupleRow]) -> None:
    """Checks the session and restarts the timer, whose SIGALRM ends the process before the session can expire."""
    # The reply can be late, so the timer counts from the request.
    deadline = time.monotonic() + STEP_DOWN_AFTER
    session.execute("SELECT 1")
    signal.setitimer(signal.ITIMER_REAL, deadline - time.monotonic())


def lead_with_timer() -> None:
    # A standby needs the timer too, or it would wait forever on a silent connection.
    signal.setitimer(signal.ITIMER_REAL, STEP_DOWN_AFTER)
    # With this timeout, PostgreSQL releases the lock of a silent leader.
    session = psycopg.connect(DATABASE, autocommit=True, options=f"-c idle_session_timeout={TTL}s")
    while not try_lock(session):
        time.sleep(1)
        ping(session)

    # A restart makes PostgreSQL forget the lock, so the old leader may work until its timer fires.
    for _ in range(STEP_DOWN_AFTER):
        time.sleep(1)
        ping(session)

    announce_leadership()
    while True:
        write_row()
        time.sleep(1)
        ping(session)


if IS_FIXED:
    lead_with_timer()
else:
    lead_without_checks()
