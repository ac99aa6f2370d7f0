#!/usr/bin/env python3
"""Serves /orders from PostgreSQL with Flask and SQLAlchemy. It prints nothing per request, so drill it with --request.

The service has no timeouts, so a request waits as long as the database is silent. If its connection is lost without a
reset, the request never ends, while later ones succeed on new connections. --fixed limits each wait (for the pool, for
a new connection and for the query) and answers 503. The query needs a deadline in the client, because neither TCP
settings nor statement_timeout detect a hung server.
"""

import argparse
import logging
from contextlib import nullcontext

from flask import Flask
from flask.typing import ResponseReturnValue
from sqlalchemy import create_engine, text
from sqlalchemy.exc import SQLAlchemyError

from deadline import deadline

# The rows are in the query, so that any database will do.
ORDERS = text("SELECT item FROM (VALUES ('tea'), ('rice')) AS orders (item)")


def create_app(url: str, fixed: bool) -> Flask:
    app = Flask(__name__)
    # 2 s is the smallest connect timeout that libpq supports.
    timeouts = {"pool_timeout": 0.5, "connect_args": {"connect_timeout": 2}} if fixed else {}
    # Without autocommit, returning a connection to the pool sends a ROLLBACK, which would need a deadline too.
    engine = create_engine(url, isolation_level="AUTOCOMMIT", **timeouts)

    @app.get("/orders")
    def orders() -> ResponseReturnValue:
        try:
            with (
                engine.connect() as connection,
                deadline(connection.connection.fileno(), 1) if fixed else nullcontext(),
            ):
                return {"orders": list(connection.scalars(ORDERS))}
        except (SQLAlchemyError, TimeoutError):
            return {"error": "the database is unavailable"}, 503

    return app


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("url", help="for example, postgresql://user@db1/database")
    parser.add_argument("--port", type=int, default=8000, help="port to listen on, on localhost (default: 8000)")
    parser.add_argument("--fixed", action="store_true", help="limit every wait for the database")
    args = parser.parse_args()

    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    create_app(args.url, args.fixed).run(port=args.port)


if __name__ == "__main__":
    main()
