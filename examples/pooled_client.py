#!/usr/bin/env python3
"""Queries PostgreSQL from eight threads that share SQLAlchemy's default pool of five connections.

The client sets only a connect timeout. When the pooled connections are lost without a reset, each one blocks the next
thread that takes it. The other threads open new connections and succeed, so the output looks healthy although most
threads never return. --fixed gives each query a deadline. SQLAlchemy then also replaces the idle connections.
"""

import argparse
import sys
import threading
import time
from contextlib import nullcontext

from sqlalchemy import create_engine, text
from sqlalchemy.engine import Engine
from sqlalchemy.exc import SQLAlchemyError

from deadline import deadline

WORKERS = 8
POOL_SIZE = 5
INTERVAL = 0.2


def query(engine: Engine, fixed: bool) -> object:
    with engine.connect() as connection, deadline(connection.connection.fileno(), 1.5) if fixed else nullcontext():
        return connection.scalar(text("SELECT now()"))


def work(worker: int, engine: Engine, fixed: bool) -> None:
    while True:
        try:
            stream, message = sys.stdout, str(query(engine, fixed))
        except (SQLAlchemyError, TimeoutError) as error:
            stream, message = sys.stderr, " ".join(str(error).split())
        # A single write keeps the lines of different threads apart.
        print(f"worker {worker}: {message}\n", end="", file=stream, flush=True)
        time.sleep(INTERVAL)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("url", help="for example, postgresql://user@db1/database")
    parser.add_argument("--fixed", action="store_true", help="give each query a deadline")
    args = parser.parse_args()

    # Without autocommit, returning a connection to the pool sends a ROLLBACK, which would need a deadline too.
    engine = create_engine(
        args.url, pool_size=POOL_SIZE, isolation_level="AUTOCOMMIT", connect_args={"connect_timeout": 2}
    )
    # Fills the pool, as a burst of load does. Most of these connections are idle at any time.
    for connection in [engine.connect() for _ in range(POOL_SIZE)]:
        connection.close()

    for worker in range(WORKERS):
        threading.Thread(target=work, args=(worker, engine, args.fixed), daemon=True).start()
        time.sleep(INTERVAL / WORKERS)
    threading.Event().wait()


if __name__ == "__main__":
    main()
