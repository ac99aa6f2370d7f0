#!/usr/bin/env python3
"""Queries PostgreSQL five times a second, and reconnects after an error.

The client sets statement_timeout, but the server enforces that, so it does not help when the server is gone.
tcp_user_timeout and keepalives would detect a dead host but not a hung server, whose kernel still acknowledges
packets. --fixed covers both with a deadline in the client, and a connect timeout.
"""

import argparse
import sys
import time
from contextlib import nullcontext

import psycopg

from deadline import deadline


def query_until_error(conninfo: str, fixed: bool) -> None:
    # 2 s is the smallest connect timeout that libpq supports.
    connect_timeout = 2 if fixed else None
    with psycopg.connect(
        conninfo, autocommit=True, options="-c statement_timeout=1s", connect_timeout=connect_timeout
    ) as connection:
        while True:
            with deadline(connection.fileno(), 1.5) if fixed else nullcontext():
                row = connection.execute("SELECT now()::text").fetchone()
            print(row, flush=True)
            time.sleep(0.2)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("conninfo", help="for example, postgresql://user@db1/database")
    parser.add_argument("--fixed", action="store_true", help="enforce timeouts in the client")
    args = parser.parse_args()

    while True:
        try:
            query_until_error(args.conninfo, args.fixed)
        except (psycopg.Error, TimeoutError) as error:
            print(" ".join(str(error).split()), file=sys.stderr)
        time.sleep(0.2)


if __name__ == "__main__":
    main()
